package schedulemodel

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// secondsMax bounds the search for a cron's next time: a little more than a year.
const secondsMax = 370 * 86_400

// field is the set of values of one field of a cron.
type field map[int]bool

// parseField parses "*", "*/n", and lists of values and ranges. The tests use no other syntax.
func parseField(text string, from, to int) (field, error) {
	f := field{}
	for part := range strings.SplitSeq(text, ",") {
		low, high, step := from, to, 1
		span, every, stepped := strings.Cut(part, "/")
		var err error
		if stepped {
			if step, err = strconv.Atoi(every); err != nil || step < 1 {
				return nil, fmt.Errorf("step of %q: %w", part, err)
			}
		}
		if span != "*" {
			first, last, ranged := strings.Cut(span, "-")
			if low, err = strconv.Atoi(first); err != nil {
				return nil, fmt.Errorf("%q: %w", part, err)
			}
			high = low
			if ranged {
				if high, err = strconv.Atoi(last); err != nil {
					return nil, fmt.Errorf("%q: %w", part, err)
				}
			}
		}
		for v := low; v <= high; v += step {
			f[v] = true
		}
	}
	return f, nil
}

// cron is a parsed cron expression. It may restrict the day of the month or of the week, but not
// both.
type cron struct {
	second, minute, hour, day, month, weekday field
	wildcardHour                              bool // the hour field starts with "*"
	zone                                      *time.Location
}

func parseCron(text, zone string) (c cron, err error) {
	fields := strings.Fields(text)
	if len(fields) == 5 {
		fields = append([]string{"0"}, fields...)
	}
	if len(fields) != 6 {
		return c, fmt.Errorf("cron %q has %d fields", text, len(fields))
	}
	c.wildcardHour = strings.HasPrefix(fields[2], "*")
	bounds := [6][2]int{{0, 59}, {0, 59}, {0, 23}, {1, 31}, {1, 12}, {0, 6}}
	for i, into := range []*field{&c.second, &c.minute, &c.hour, &c.day, &c.month, &c.weekday} {
		*into, err = parseField(fields[i], bounds[i][0], bounds[i][1])
		if err != nil {
			return c, err
		}
	}
	c.zone, err = time.LoadLocation(zone) // an empty name means UTC
	return c, err
}

// matches reports whether the local time t matches all fields.
func (c *cron) matches(t time.Time) bool {
	return c.second[t.Second()] && c.minute[t.Minute()] && c.hour[t.Hour()] && c.onDate(t)
}

func (c *cron) onDate(t time.Time) bool {
	return c.day[t.Day()] && c.month[int(t.Month())] && c.weekday[int(t.Weekday())]
}

// wall returns the local time in zone as seconds: Unix time plus the zone's offset.
func wall(unix int64, zone *time.Location) int64 {
	_, offset := time.Unix(unix, 0).In(zone).Zone()
	return unix + int64(offset)
}

// NextCron returns the first time of a cron expression after afterMs, in Unix milliseconds.
//
// The hour field determines the behavior at daylight saving transitions. With a wildcard, the
// expression fires whenever the local time matches. With fixed hours, each matching local time
// fires once per date: at its first occurrence, or right after the gap if the clock skips it.
func NextCron(text, zone string, afterMs int64) (int64, error) {
	c, err := parseCron(text, zone)
	if err != nil {
		return 0, err
	}
	unix := floorDiv(afterMs, 1000)
	if c.wildcardHour {
		for at := unix + 1; at < unix+secondsMax; at++ {
			if c.matches(time.Unix(at, 0).In(c.zone)) {
				return at * 1000, nil
			}
		}
		return 0, fmt.Errorf("cron %q has no time within %d seconds", text, secondsMax)
	}
	// Skip the local times that have already occurred.
	reached := latestWall(unix, c.zone)
	for w := reached + 1; w < reached+secondsMax; w++ {
		local := time.Unix(w, 0).UTC()
		if !c.onDate(local) {
			w += 86_400 - floorMod(w, 86_400) - 1 // skip to midnight
			continue
		}
		if c.matches(local) {
			return firstInstant(w, c.zone) * 1000, nil
		}
	}
	return 0, fmt.Errorf("cron %q has no time within %d seconds", text, secondsMax)
}

// latestWall returns the latest local time in the three hours up to unix. No zone sets its clock
// back by more than that.
func latestWall(unix int64, zone *time.Location) int64 {
	latest := wall(unix, zone)
	for at := unix - 3*3600; at < unix; at++ {
		latest = max(latest, wall(at, zone))
	}
	return latest
}

// firstInstant returns the first Unix time at which the local time is w or later. The search starts
// 15 hours before w, which is early enough for every zone.
func firstInstant(w int64, zone *time.Location) int64 {
	const spread = 15 * 3600
	low := w - spread
	for at := low; ; at += 900 {
		if wall(at, zone) < w {
			continue
		}
		for at -= 900; wall(at, zone) < w; at++ {
		}
		return at
	}
}

// NextEvery returns the first time first + n*every, with n >= 0, that is after afterMs.
func NextEvery(first, every, afterMs int64) int64 {
	if afterMs < first {
		return first
	}
	return first + (floorDiv(afterMs-first, every)+1)*every
}

func floorDiv(a, b int64) int64 { return (a - floorMod(a, b)) / b }

func floorMod(a, b int64) int64 { return ((a % b) + b) % b }
