package recur

import (
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

// This file handles the extensions L, W and #, which name a day by its place in the month. The
// library parses them, but evaluates them only inside its own scheduling.

// isDayExtension reports whether an item of the day of month is L, LW, L-n or nW. The parser
// validates the numbers.
func isDayExtension(item string) bool {
	item = strings.ToUpper(item)
	before, isBeforeLast := strings.CutPrefix(item, "L-")
	day, isNearest := strings.CutSuffix(item, "W")
	return item == "L" || item == "LW" || isBeforeLast && isNumber(before) ||
		isNearest && isNumber(day)
}

// cutWeekdayExtension splits an item such as FRI#3 or 5L into its weekday and its extension.
func cutWeekdayExtension(item string) (weekday, extension string, ok bool) {
	if weekday, nth, isNth := strings.Cut(item, "#"); isNth {
		return weekday, item[len(weekday):], isNumber(nth) && (isNumber(weekday) || isName(weekday))
	}
	weekday = strings.TrimRight(item, "Ll")
	extension = item[len(weekday):]
	return weekday, extension, len(extension) == 1 && (isNumber(weekday) || isName(weekday))
}

// withParserSpelling rewrites each item such as FRIL as FRI#L, which is the parser's spelling.
func withParserSpelling(weekdays string) string {
	if !strings.ContainsAny(weekdays, "Ll") {
		return weekdays
	}
	items := strings.Split(weekdays, ",")
	for i, item := range items {
		if weekday, extension, ok := cutWeekdayExtension(item); ok && extension[0] != '#' {
			items[i] = weekday + "#L"
		}
	}
	return strings.Join(items, ",")
}

// dayFields returns the day of month and the day of week of an expression that has fields.
func dayFields(text string) (days, weekdays string) {
	fields := strings.Fields(text)
	if len(fields) < minFields || len(fields) > maxFields {
		return "", ""
	}
	return fields[len(fields)-dayFromEnd], fields[len(fields)-1]
}

// IsExtended reports whether a valid expression uses L, W or #.
func IsExtended(text string) bool {
	if !strings.ContainsAny(text, "LlWw#") {
		return false
	}
	days, weekdays := dayFields(text)
	return strings.ContainsAny(days, "LlWw") || hasWeekdayExtension(weekdays)
}

// hasWeekdayExtension relies on the fact that no name of a weekday has an L.
func hasWeekdayExtension(weekdays string) bool { return strings.ContainsAny(weekdays, "Ll#") }

// quartzProblem returns the reason to reject the day fields of an expression, or "". It is the part
// of numberingProblem that no stored record can have.
func quartzProblem(days, weekdays string) string {
	if days != "?" || !hasWeekdayExtension(weekdays) {
		return ""
	}
	if difference := quartzDifference(weekdays); difference != "" {
		return ": " + quoted(weekdays) + " is ambiguous, because " + difference
	}
	return ""
}

// quartzDifference explains the first number in a day of week that Quartz reads as another day. It
// returns "" if there is none. Quartz has no day 0.
func quartzDifference(weekdays string) string {
	for item := range strings.SplitSeq(weekdays, ",") {
		values, _, _ := strings.Cut(item, "/")
		if weekday, _, ok := cutWeekdayExtension(values); ok {
			values = weekday
		}
		for value := range strings.SplitSeq(values, "-") {
			n, err := strconv.Atoi(value)
			if err == nil && n == 0 {
				break
			}
			if err == nil && n <= daysPerWeek {
				return "day " + value + " is " + weekdayName(n%daysPerWeek) + " in cron, but " +
					weekdayName(n-1) + " in Quartz; write the name of the day instead of its number"
			}
		}
	}
	return ""
}

// calendarMonth is a month of a certain year.
type calendarMonth struct {
	length       int
	firstWeekday time.Weekday
}

// byDay returns the days that the items of the day of month select, as a bit set in which bit 1 is
// the first day. An item selects no day in a month that is too short for it.
func (m calendarMonth) byDay(items []cron.DomConstraint) (days uint32) {
	for _, item := range items {
		day := 0
		switch item.Type {
		case cron.DomLast, cron.DomLastOffset:
			day = m.length - item.N
		case cron.DomLastWeekday:
			day = m.nearestWorkday(m.length)
		case cron.DomNearestWeekday:
			if item.N <= m.length {
				day = m.nearestWorkday(item.N)
			}
		}
		days |= m.bit(day)
	}
	return days
}

// byWeekday is like byDay, for the items of the day of week.
func (m calendarMonth) byWeekday(items []cron.DowConstraint) (days uint32) {
	for _, item := range items {
		first := 1 + (item.Weekday-int(m.firstWeekday)+daysPerWeek)%daysPerWeek
		weeks := item.N - 1
		if item.N < 0 { // the last one
			weeks = (m.length - first) / daysPerWeek
		}
		days |= m.bit(first + weeks*daysPerWeek)
	}
	return days
}

// nearestWorkday returns the day from Monday to Friday that is nearest to day within the month.
func (m calendarMonth) nearestWorkday(day int) int {
	switch weekday := (m.firstWeekday + time.Weekday(day-1)) % daysPerWeek; {
	case weekday == time.Saturday && day == 1:
		return day + 2
	case weekday == time.Saturday:
		return day - 1
	case weekday == time.Sunday && day == m.length:
		return day - 2
	case weekday == time.Sunday:
		return day + 1
	default:
		return day
	}
}

// bit returns the set of one day, which is empty if the month has no such day.
func (m calendarMonth) bit(day int) uint32 {
	if day < 1 || day > m.length {
		return 0
	}
	return 1 << day
}
