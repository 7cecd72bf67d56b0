package recur

import (
	"slices"
	"strconv"
	"strings"
)

// This file translates the expressions of EventBridge and Quartz. Both number the days of the week
// from 1 for Sunday, and end with a year. EventBridge has no second.

const (
	eventBridgePrefix = "cron("
	// yearFields is the number of fields of an expression with a second and a year.
	yearFields = maxFields + 1
	// These are the indexes of fields in such an expression.
	dayField, weekdayField, yearField = 3, 5, 6

	wantEventBridge = "; write six fields (minute hour day month weekday year), like " +
		"cron(30 9 ? * MON-FRI *)"
)

// Normalize returns the spelling of a producer's expression that is stored.
func Normalize(text string) string {
	if own, _ := translate(text); own != text {
		if _, err := Parse(text, ""); err == nil { // Otherwise the error should quote the input.
			return own
		}
	}
	return respell(text)
}

// respell avoids the capital H, which the parser takes for a request to hash a field, even in THU.
func respell(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "THU", "Thu"), "H", "h")
}

// HasYears reports whether a normalized expression is restricted to certain years.
func HasYears(text string) bool {
	return strings.Count(text, " ")+strings.Count(text, "\t") >= yearFields-1 &&
		len(strings.Fields(text)) == yearFields
}

// translate rewrites cron(...) or seven fields with names for the days of the week, and without a
// year that is "*". It returns any other text as it is. problem is as in splitText.
func translate(text string) (own, problem string) {
	if len(text) > maxTextBytes {
		return text, ""
	}
	n := len(eventBridgePrefix)
	if len(text) < n || !strings.EqualFold(text[:n], eventBridgePrefix) {
		if !HasYears(text) {
			return text, ""
		}
		fields := strings.Fields(text)
		if difference := quartzDifference(fields[weekdayField]); difference != "" &&
			fields[dayField] != "?" { // Quartz would require it.
			return text, ": " + quoted(fields[weekdayField]) + " is ambiguous, because " + difference
		}
		return joinTranslated(text, fields, 0)
	}
	inner, isClosed := strings.CutSuffix(text[n:], ")")
	fields := append([]string{"0"}, strings.Fields(inner)...)
	switch {
	case !isClosed:
		return text, " does not end with )" + wantEventBridge
	case len(fields) != yearFields:
		return text, " has " + strconv.Itoa(len(fields)-1) + " fields" + wantEventBridge
	}
	return joinTranslated(text, fields, 1)
}

// joinTranslated translates the seven fields of text. Without a year, the result starts at from.
func joinTranslated(text string, fields []string, from int) (own, problem string) {
	for _, i := range [...]int{dayField, weekdayField} {
		if fields[i] == "?" {
			fields[i] = "*"
		}
	}
	if fields[dayField] != "*" && fields[weekdayField] != "*" {
		return text, " has both a day of the month and a day of the week; write ? for one of them"
	}
	weekdays, ok := namedWeekdays(fields[weekdayField])
	if !ok {
		return text, ": " + quoted(fields[weekdayField]) + " is not a list of days of the week; write " +
			"names, or numbers from 1 for Sunday to 7 for Saturday"
	}
	fields[weekdayField] = weekdays
	if fields[yearField] == "*" {
		fields = fields[from:yearField]
	}
	return respell(strings.Join(fields, " ")), ""
}

// namedWeekdays rewrites a day of week of Quartz or EventBridge with names.
func namedWeekdays(field string) (named string, ok bool) {
	items := strings.Split(field, ",")
	for i, item := range items {
		items[i], ok = namedItem(item)
		if !ok {
			return "", false
		}
	}
	return strings.Join(items, ","), true
}

func namedItem(item string) (named string, ok bool) {
	if strings.EqualFold(item, "L") { // the last day of the week
		return weekdayName(daysPerWeek - 1), true
	}
	if weekday, extension, isExtended := cutWeekdayExtension(item); isExtended {
		day, ok := quartzWeekday(weekday)
		return weekdayName(day) + extension, ok
	}
	values, stepText, hasStep := strings.Cut(item, "/")
	if values == "*" {
		return item, true // Both numberings count from Sunday.
	}
	fromText, toText, isRange := strings.Cut(values, "-")
	from, ok := quartzWeekday(fromText)
	to := daysPerWeek - 1
	if isRange && ok {
		to, ok = quartzWeekday(toText)
	}
	switch {
	case hasStep: // Cron's week ends with a second Sunday, so the days are listed.
		step, _ := strconv.Atoi(stepText)
		if !ok || !isNumber(stepText) || step == 0 {
			return "", false
		}
		var days []string
		for i := 0; i <= (to-from+daysPerWeek)%daysPerWeek; i += step {
			days = append(days, weekdayName((from+i)%daysPerWeek))
		}
		return strings.Join(days, ","), true
	case isRange:
		return weekdayName(from) + "-" + weekdayName(to), ok
	default:
		return weekdayName(from), ok
	}
}

// quartzWeekday returns the day from 0 (Sunday) to 6 that Quartz means by a name or a number.
func quartzWeekday(s string) (day int, ok bool) {
	for day := range daysPerWeek {
		if s == strconv.Itoa(day+1) || strings.EqualFold(s, weekdayName(day)) {
			return day, true
		}
	}
	return 0, false
}

// eventBridgeAdvice says how to write six fields that are valid in EventBridge, and that have a "?"
// where only EventBridge has a day field. It returns "" for any other text.
func eventBridgeAdvice(text string) string {
	fields := strings.Fields(text)
	if len(fields) != maxFields || !slices.Contains([]string{fields[2], fields[4]}, "?") {
		return ""
	}
	wrapped := eventBridgePrefix + strings.Join(fields, " ") + ")"
	if _, err := Parse(wrapped, ""); err != nil {
		return ""
	}
	return "write " + quoted(wrapped) + " or " + quoted(Normalize(wrapped)) +
		" for EventBridge's meaning"
}
