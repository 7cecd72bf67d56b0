package recur

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// This file has the rules for new expressions. Parse cannot apply them, because stored records keep
// the timetable that Parse gives them.

// CheckNew refuses a normalized expression that has a number outside its field, or that two
// dialects read differently. It also returns the errors of Parse. Any error is an *Error.
func CheckNew(text string) error {
	c, err := Parse(text, "")
	fields := strings.Fields(text)
	if _, isInterval := parseDays(text); err != nil || isInterval || len(fields) < minFields {
		return err
	}
	fields = fields[:min(len(fields), maxFields)] // Parse has checked the years.
	problem := cmp.Or(eventBridgeProblem(text), valueProblem(fields), numberingProblem(fields),
		c.dayRuleProblem(fields))
	if problem != "" {
		return &Error{Reason: quoted(text) + problem}
	}
	return nil
}

func eventBridgeProblem(text string) string {
	if advice := eventBridgeAdvice(text); advice != "" {
		return " is ambiguous, because cron's six fields start with the second; " + advice + ", or " +
			quoted(strings.ReplaceAll(text, "?", "*")) + " for cron's"
	}
	return ""
}

// valueProblem finds what the parser lets pass: the numbers of a range that wraps around, and a "?"
// outside the day fields, which some schedulers replace by the time of their start.
func valueProblem(fields []string) string {
	for i, field := range fields {
		index := maxFields - len(fields) + i
		r := fieldRanges[index]
		if index != dayField && index != weekdayField && strings.Contains(field, "?") {
			return " has ? as the " + r.noun + ", which schedulers read differently; write *"
		}
		for item := range strings.SplitSeq(field, ",") {
			values, _, _ := strings.Cut(item, "/")
			if isDayExtension(values) { // L-3 is no range.
				continue
			}
			for value := range strings.SplitSeq(values, "-") {
				if n, err := strconv.Atoi(value); err == nil && (n < r.min || n > r.max) {
					return fmt.Sprintf(" is not a cron: there is no %s %d; write %d to %d", r.noun, n,
						r.min, r.max)
				}
			}
		}
	}
	return ""
}

// numberingProblem finds a numbered day of the week beside a sign of Quartz, which counts from 1
// for Sunday. The signs are "?" as the day of month, and L or # in the day of week.
func numberingProblem(fields []string) string {
	last := len(fields) - 1
	if fields[len(fields)-dayFromEnd] != "?" && !hasWeekdayExtension(fields[last]) {
		return ""
	}
	difference := quartzDifference(fields[last])
	if difference == "" {
		return ""
	}
	if named, ok := namedWeekdays(fields[last]); ok {
		difference += ", as in " + quoted(strings.Join(fields[:last], " ")+" "+named) +
			" for Quartz's meaning"
	}
	return " is ambiguous, because " + difference
}

// dayRuleProblem compares the rules for two day fields. A crontab needs both to match if one begins
// with "*". Here they must if one has the item "*".
func (c *Cron) dayRuleProblem(fields []string) string {
	days, weekdays := fields[len(fields)-dayFromEnd], fields[len(fields)-1]
	switch needsBoth := isWildcard(days[:1]) || isWildcard(weekdays[:1]); {
	case needsBoth == (c.anyDay || c.anyWeekday):
		return ""
	case needsBoth:
		return " is ambiguous, because only a crontab needs both day fields to match; write SUN#2 " +
			"for both, or a range such as 1-31/2 for either"
	default:
		return " is ambiguous, because schedulers read a list of days that includes * differently; " +
			"write * alone, or leave it out of the list"
	}
}
