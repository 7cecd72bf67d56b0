package recur

import (
	"math"
	"time"
)

const (
	secondsPerDay  = 24 * 60 * 60
	secondsPerHour = 60 * 60
	// maxOffset, in seconds, exceeds the largest UTC offset that any zone has had (15 h 13 min).
	maxOffset = 26 * secondsPerHour
)

// instant is a point in time in Unix seconds.
type instant int64

// localTime is a local date and time, in seconds since 1 January 1970, 00:00 local time. Zone
// transitions repeat some values and skip others.
type localTime int64

// span is a period with a constant UTC offset. The next span may have the same offset.
type span struct {
	end    instant // exclusive; MaxInt64 if the span never ends
	offset int64   // local time minus UTC, in seconds
}

// spanAt returns the span that contains t.
func spanAt(zone *time.Location, t instant) span {
	local := time.Unix(int64(t), 0).In(zone)
	_, offset := local.Zone()
	s := span{end: math.MaxInt64, offset: int64(offset)}
	if _, end := local.ZoneBounds(); !end.IsZero() {
		s.end = instant(end.Unix())
	}
	if s.end <= t {
		// Work around golang.org/issue/81583. In years that a zone describes by rule instead of by table,
		// the last span ends after 365 days even in a leap year. No rule has a transition on the
		// remaining day, so extend the span to midnight UTC.
		s.end = t - t%secondsPerDay + secondsPerDay
	}
	return s
}

// localAt returns the local time at t, which must be in the span.
func (s span) localAt(t instant) localTime { return localTime(int64(t) + s.offset) }

// at returns the instant with local time w. The result is only valid if it is in the span.
func (s span) at(w localTime) instant { return instant(int64(w) - s.offset) }

// reached returns the latest local time at any instant up to t. It differs from the local time at t
// only after a backward transition.
func reached(zone *time.Location, t instant) localTime {
	// Offsets differ by less than 2*maxOffset, so earlier instants cannot have a later local time.
	s := spanAt(zone, t-2*maxOffset)
	latest := s.localAt(min(s.end-1, t))
	for s.end <= t {
		s = spanAt(zone, s.end)
		latest = max(latest, s.localAt(min(s.end-1, t)))
	}
	return latest
}

// AtLocal returns the instant at which the clocks of a zone show wall, a time after 1970 that is
// given as if it were in UTC. As for a cron, a time that a transition skips is the first instant
// after the gap, and a repeated time is the first of the two. Any error is an *Error.
func AtLocal(wall UnixMs, zone string) (UnixMs, error) {
	location, err := zoneOf(zone)
	if err != nil {
		return 0, err
	}
	w := localTime(wall / 1000)
	t := first(location, w)
	if spanAt(location, t).localAt(t) != w {
		return UnixMs(t) * 1000, nil
	}
	return UnixMs(t)*1000 + wall%1000, nil
}

// first returns the first instant whose local time is w or later.
func first(zone *time.Location, w localTime) instant {
	from := instant(w) - maxOffset
	for {
		s := spanAt(zone, from)
		if t := max(s.at(w), from); t < s.end {
			return t
		}
		from = s.end
	}
}
