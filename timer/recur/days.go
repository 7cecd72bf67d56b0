package recur

import (
	"strconv"
	"strings"
	"time"
)

const (
	// An interval of days is stored as "@every P1D from 2026-10-20T09:00:00", with the local time of
	// the first occurrence. No cron expression has this form. The text is part of the on-disk format
	// and must not be reworded.
	daysPrefix  = "@every P"
	daysMiddle  = "D from "
	localLayout = "2006-01-02T15:04:05.999"

	// maxDays limits the interval, so that date arithmetic cannot overflow.
	maxDays = 3_650_000
)

// dayGrid is an interval of calendar days. Every occurrence has the local time of day of the first,
// whether a day has 23, 24 or 25 hours. The zero value means no interval.
type dayGrid struct {
	first localTime
	step  localTime // in seconds of local time
	ms    UnixMs
}

// EveryDays returns the text, for Parse, of an interval of n days that starts at first. Any error
// is an *Error.
func EveryDays(n int, first UnixMs, zone string) (text string, err error) {
	location, err := zoneOf(zone)
	if err != nil {
		return "", err
	}
	at := time.UnixMilli(int64(first)).In(location).Format(localLayout)
	text = daysPrefix + strconv.Itoa(n) + daysMiddle + at
	if _, ok := parseDays(text); !ok {
		return "", &Error{Reason: quoted(text) + " is not a valid interval; write 1 to " +
			strconv.Itoa(maxDays) + " days, and a first time before the year 10000"}
	}
	return text, nil
}

// parseDays parses the output of EveryDays. ok is false for any other text.
func parseDays(text string) (grid dayGrid, ok bool) {
	rest, isEvery := strings.CutPrefix(text, daysPrefix)
	number, at, hasFirst := strings.Cut(rest, daysMiddle)
	n, err := strconv.Atoi(number)
	if !isEvery || !hasFirst || err != nil || n < 1 || n > maxDays {
		return dayGrid{}, false
	}
	first, err := time.Parse(localLayout, at)
	if err != nil || text != daysPrefix+strconv.Itoa(n)+daysMiddle+first.Format(localLayout) {
		return dayGrid{}, false
	}
	return dayGrid{
		first: localTime(first.Unix()), step: localTime(n) * secondsPerDay,
		ms: UnixMs(first.Nanosecond() / int(time.Millisecond)),
	}, true
}

// next returns the first matching local time at or after from.
func (g *dayGrid) next(from localTime) localTime {
	if from <= g.first {
		return g.first
	}
	return g.first + (from-g.first+g.step-1)/g.step*g.step
}
