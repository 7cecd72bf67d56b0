package recur

import (
	"strconv"
	"strings"
)

// yearMin and yearMax bound the values of a year field, as in EventBridge.
const yearMin, yearMax = 1970, 2199

// yearSet is a bit set in which bit 0 is yearMin. The zero value stands for all years.
type yearSet [(yearMax-yearMin)/64 + 1]uint64

// has reports whether the set selects a year.
func (s *yearSet) has(year int) bool {
	if *s == (yearSet{}) {
		return true
	}
	bit := year - yearMin
	return year >= yearMin && year <= yearMax && s[bit/64]>>(bit%64)&1 != 0
}

// cutYears splits a translated expression into its years and its other fields. problem is as in
// splitText.
func cutYears(text string) (rest string, years yearSet, problem string) {
	if len(text) > maxTextBytes || !HasYears(text) {
		return text, years, ""
	}
	fields := strings.Fields(text)
	for item := range strings.SplitSeq(fields[yearField], ",") {
		from, to, step, ok := yearRange(item)
		if !ok {
			return text, years, ": " + quoted(fields[yearField]) + " is not a list of years; write *, " +
				"or values, ranges and steps from 1970 to 2199"
		}
		for bit := from - yearMin; bit <= to-yearMin; bit += step {
			years[bit/64] |= 1 << (bit % 64)
		}
	}
	return strings.Join(fields[:yearField], " "), years, ""
}

// yearRange parses one item of a year field.
func yearRange(item string) (from, to, step int, ok bool) {
	number := func(s string) int {
		n, _ := strconv.ParseUint(s, 10, 16) // An invalid number gives a value out of range.
		return int(n)
	}
	values, stepText, hasStep := strings.Cut(item, "/")
	fromText, toText, isRange := strings.Cut(values, "-")
	from, to, step = number(fromText), number(toText), 1
	if hasStep {
		step = number(stepText)
	}
	switch {
	case values == "*":
		from, to = yearMin, yearMax
	case isRange:
	case hasStep:
		to = yearMax
	default:
		to = from
	}
	return from, to, step, yearMin <= from && from <= to && to <= yearMax && step > 0
}
