package recur

import (
	"strconv"
	"strings"
	"time"
)

const (
	// The text of an interval of days: "@every P1D from 2026-10-20T09:00:00". No cron looks like it,
	// and it says the first time as the clock on the wall showed it.
	// The text is part of the on-disk format and must not be reworded.
	daysPrefix = "@every P"
	daysMiddle = "D from "
	wallLayout = "2006-01-02T15:04:05.999"

	// maxDays keeps every sum within the calendar.
	maxDays = 3_650_000
)

// dayGrid is an interval of whole days by the calendar of a zone: each occurrence has the time of
// day of the first one, whether a day has 23, 24 or 25 hours. The zero value is none.
type dayGrid struct {
	first wall
	step  wall // in seconds of the wall's calendar
	ms    UnixMs
}

// EveryDays writes down an interval of n days whose first occurrence is at first, for Parse. The
// error is an *Error.
func EveryDays(n int, first UnixMs, zone string) (text string, err error) {
	location, err := zoneOf(zone)
	if err != nil {
		return "", err
	}
	at := time.UnixMilli(int64(first)).In(location).Format(wallLayout)
	text = daysPrefix + strconv.Itoa(n) + daysMiddle + at
	if _, ok := parseDays(text); !ok {
		return "", &Error{Reason: quoted(text) + " is no interval; write 1 to " +
			strconv.Itoa(maxDays) + " days, and a first time before the year 10000"}
	}
	return text, nil
}

// parseDays reads what EveryDays has written; ok is false for anything else.
func parseDays(text string) (grid dayGrid, ok bool) {
	rest, isEvery := strings.CutPrefix(text, daysPrefix)
	number, at, hasFirst := strings.Cut(rest, daysMiddle)
	n, err := strconv.Atoi(number)
	if !isEvery || !hasFirst || err != nil || n < 1 || n > maxDays {
		return dayGrid{}, false
	}
	first, err := time.Parse(wallLayout, at)
	if err != nil || text != daysPrefix+strconv.Itoa(n)+daysMiddle+first.Format(wallLayout) {
		return dayGrid{}, false
	}
	return dayGrid{
		first: wall(first.Unix()), step: wall(n) * secondsPerDay,
		ms: UnixMs(first.Nanosecond() / int(time.Millisecond)),
	}, true
}

// next returns the first time on the wall's calendar that matches, from one on.
func (g *dayGrid) next(from wall) wall {
	if from <= g.first {
		return g.first
	}
	return g.first + (from-g.first+g.step-1)/g.step*g.step
}
