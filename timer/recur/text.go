package recur

import (
	"strconv"
	"strings"
)

const (
	// maxTextBytes is enough for five lists of sixty values. The parser has its own limit too.
	maxTextBytes = 1000
	// hourFromEnd and dayFromEnd are the indexes of the hour and the day of month, counted from the
	// end.
	hourFromEnd, dayFromEnd = 4, 3
	// namedFields is the number of trailing fields that accept names: month and day of the week.
	namedFields = 2
	// nameBytes is the length of a month or weekday name.
	nameBytes = 3

	minFields, maxFields = 5, 6

	daysPerWeek  = 7
	weekdayNames = "SUNMONTUEWEDTHUFRISAT"

	wantCron = "; write five fields (minute hour day month weekday), like 30 9 * * MON-FRI, six with" +
		" the second before them, or @hourly, @daily, @weekly, @monthly or @yearly"
)

// splitText splits a cron expression into fields for the parser. A descriptor such as @daily is one
// field. It is stricter than the parser, which accepts empty items, signs, and text after "*-". For
// invalid input, problem is the message to append to the quoted text.
func splitText(text string) (fields []string, problem string) {
	if len(text) > maxTextBytes {
		return nil, " has " + strconv.Itoa(len(text)) + " bytes" + wantCron
	}
	if strings.ContainsFunc(text, func(r rune) bool { return r != '\t' && (r < ' ' || r >= 0x7f) }) {
		return nil, " is not plain text" + wantCron
	}
	fields = strings.Fields(text)
	switch {
	case len(fields) == 0:
		return nil, " has no fields" + wantCron
	case strings.HasPrefix(fields[0], "TZ="), strings.HasPrefix(fields[0], "CRON_TZ="):
		return nil, " has a time zone in it; write that as chronos-schedule-tz"
	case fields[0] == "@every", strings.HasPrefix(fields[0], "rate("):
		return nil, " is an interval; write it as chronos-schedule-every"
	case fields[0][0] == '@' && len(fields) == 1:
		return fields, ""
	case len(fields) < minFields || len(fields) > maxFields:
		return nil, " has " + strconv.Itoa(len(fields)) + " fields" + wantCron
	}
	for i, field := range fields {
		if problem := fieldProblem(field, len(fields)-i); problem != "" {
			return nil, ": " + quoted(field) + problem
		}
	}
	last := len(fields) - 1
	if problem := quartzProblem(fields[len(fields)-dayFromEnd], fields[last]); problem != "" {
		return nil, problem
	}
	fields[last] = withParserSpelling(fields[last])
	return fields, ""
}

// fieldProblem returns the reason to reject a field, or "". fromEnd is 1 for the last field.
func fieldProblem(field string, fromEnd int) string {
	isWeekday := fromEnd == 1
	for item := range strings.SplitSeq(field, ",") {
		if isItem(item, fromEnd <= namedFields) || fromEnd == dayFromEnd && isDayExtension(item) {
			continue
		}
		if isWeekday && strings.EqualFold(item, "L") {
			return " is not a day of the week; write SAT, or FRIL for the last Friday of the month"
		}
		if _, _, ok := cutWeekdayExtension(item); !isWeekday || !ok {
			return " is not a list of *, values, ranges and steps (names have three letters; a day can" +
				" also be L, L-3, LW or 15W, and a weekday FRIL or FRI#3)" + wantCron
		}
	}
	if isWeekday && hasStepOverWeek(field) {
		return " steps over the end of a week; write the days one by one"
	}
	return ""
}

// isItem reports whether s is "*", a value or a range, with an optional step. named allows names as
// values. The parser validates the values themselves.
func isItem(s string, named bool) bool {
	values, step, hasStep := strings.Cut(s, "/")
	if hasStep && !isNumber(step) {
		return false
	}
	if isWildcard(values) {
		return values == "*" || values == "?"
	}
	from, to, isRange := strings.Cut(values, "-")
	isValue := func(s string) bool { return isNumber(s) || named && isName(s) }
	return isValue(from) && (!isRange || isValue(to))
}

// isWildcard reports whether one of a field's items is "*" or "?", with or without a step.
func isWildcard(field string) bool { return strings.ContainsAny(field, "*?") }

// hasStepOverWeek reports whether a range of weekdays wraps around and has a step. The parser
// counts Sunday twice there, as 7 and as 0.
func hasStepOverWeek(field string) bool {
	for item := range strings.SplitSeq(field, ",") {
		values, _, hasStep := strings.Cut(item, "/")
		from, to, isRange := strings.Cut(values, "-")
		if hasStep && isRange && weekdayNumber(from) > weekdayNumber(to) {
			return true
		}
	}
	return false
}

// weekdayNumber returns the number of a weekday, or 0 (Sunday) for an unknown name.
func weekdayNumber(s string) int {
	if n, err := strconv.Atoi(s); err == nil {
		return n
	}
	return max(0, strings.Index(weekdayNames, strings.ToUpper(s))/nameBytes)
}

// weekdayName returns the name of a weekday from 0 (Sunday) to 6.
func weekdayName(n int) string { return weekdayNames[n*nameBytes:][:nameBytes] }

func isName(s string) bool {
	return len(s) == nameBytes && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	})
}

// isNumber reports whether s is one or two digits.
func isNumber(s string) bool {
	return (len(s) == 1 || len(s) == 2) && strings.Trim(s, "0123456789") == ""
}

// parserMessage returns the parser's error text, truncated. The text quotes at most one item of the
// input.
func parserMessage(err error) string {
	s := err.Error()
	return s[:min(len(s), 2*maxShownBytes)]
}
