package timetext

import (
	"math"
	"strings"
	"time"
)

const day = 24 * time.Hour

// unitNames maps the common names of time units to their length. An upper-case M is not accepted
// for minutes, because it often means months.
var unitNames = func() map[string]time.Duration {
	names := make(map[string]time.Duration)
	for all, unit := range map[string]time.Duration{
		"ns nano nanos nanosecond nanoseconds":                time.Nanosecond,
		"us µs μs micro micros microsecond microseconds":      time.Microsecond,
		"ms msec msecs milli millis millisecond milliseconds": time.Millisecond,
		"s sec secs second seconds":                           time.Second,
		"m min mins minute minutes":                           time.Minute,
		"h hr hrs hour hours":                                 time.Hour,
		"d day days":                                          day,
		"w wk wks week weeks":                                 7 * day,
	} {
		for name := range strings.FieldsSeq(all) {
			names[name] = unit
		}
	}
	return names
}()

// printedDuration parses numbers with units (90 s, 5 min, 1 hour and 30 minutes, 1d12h), or
// hh:mm:ss with optional leading days, as .NET, Python and SQL print durations.
func printedDuration(s string) (sum time.Duration, ok bool) {
	if days, clock, ok := strings.Cut(s, "."); ok && isDigits(days) && strings.Count(clock, ":") == 2 {
		s = days + "d " + clock // .NET
	}
	last := time.Duration(math.MaxInt64)
	for s != "" {
		if d, isClock := clockDuration(s); isClock {
			return sum + d, (last == day || last == math.MaxInt64) && sum <= math.MaxInt64-d
		}
		var number, name string
		number, s = cutRun(s, func(r rune) bool { return r >= '0' && r <= '9' || r == '.' })
		name, s = cutRun(strings.TrimLeft(s, " "), func(r rune) bool { return r > '9' })
		if name != "M" {
			name = strings.ToLower(name)
		}
		unit := unitNames[name]
		if unit == 0 || unit >= last {
			return 0, false // The unit is unknown, repeated or out of order.
		}
		part, ok := amountOf(number, unit)
		if !ok || sum > math.MaxInt64-part {
			return 0, false
		}
		sum, last = sum+part, unit
		if s == "" {
			return sum, true
		}
		s = strings.TrimLeft(strings.TrimPrefix(s, ","), " ")
		s = strings.TrimPrefix(s, "and ")
	}
	return 0, false // The text is empty or ends in a separator.
}

// cutRun splits s after its longest prefix of runes that satisfy in.
func cutRun(s string, in func(rune) bool) (run, rest string) {
	end := strings.IndexFunc(s, func(r rune) bool { return !in(r) })
	if end < 0 {
		end = len(s)
	}
	return s[:end], s[end:]
}

// goUnits are the units that package time reads.
var goUnits = map[time.Duration]string{
	time.Nanosecond: "ns", time.Microsecond: "us", time.Millisecond: "ms",
	time.Second: "s", time.Minute: "m", time.Hour: "h",
}

// amountOf returns number times unit, or false if number is invalid or the result overflows.
func amountOf(number string, unit time.Duration) (time.Duration, bool) {
	times := max(1, unit/time.Hour) // for days and weeks
	d, err := time.ParseDuration(number + goUnits[unit/times])
	return d * times, err == nil && d >= 0 && d <= math.MaxInt64/times
}

// clockDuration reads hours, minutes and seconds with colons between them.
func clockDuration(s string) (time.Duration, bool) {
	parts := strings.Split(s, ":")
	if len(parts) != 3 {
		return 0, false
	}
	seconds, fraction, _ := strings.Cut(parts[2], ".")
	if len(parts[1]) != 2 || len(seconds) != 2 || parts[1] > "59" || seconds > "59" ||
		!isDigits(parts[0]+parts[1]+seconds) || parts[0] == "" || fraction != "" && !isDigits(fraction) {
		return 0, false
	}
	d, err := time.ParseDuration(parts[0] + "h" + parts[1] + "m" + seconds + "s")
	part := secondFraction(fraction)
	return d + part, err == nil && d <= math.MaxInt64-part
}

// unitMistake describes why the unit of a duration is invalid.
func unitMistake(s string) string {
	number, name := cutRun(s, func(r rune) bool { return r >= '0' && r <= '9' || r == '.' })
	switch name = strings.TrimLeft(name, " "); {
	case number == "":
	case name == "M":
		return " could be minutes (m) or months"
	case strings.HasPrefix(strings.ToLower(name), "mo"), strings.HasPrefix(strings.ToLower(name), "y"):
		return " has years or months, whose length varies"
	}
	return " is not a duration"
}
