package recur

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// fieldRange is the lowest and the highest value of a field.
type fieldRange struct {
	noun     string
	min, max int
	names    []string // of the values from min on
}

// fieldRanges has the six fields in their order.
var fieldRanges = [maxFields]fieldRange{
	{"second", 0, 59, nil},
	{"minute", 0, 59, nil},
	{"hour", 0, 23, nil},
	{"day", 1, 31, nil},
	{"month", 1, 12, strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")},
	{"day of the week", 0, 7, strings.Fields("SUN MON TUE WED THU FRI SAT")},
}

// parserInput joins the result of splitText. Stored rules can have ranges that start above their
// field or end below it, such as the hours 24-6. The parser rejects those, so it gets equal ones.
func parserInput(fields []string) string {
	if len(fields) < minFields {
		return fields[0]
	}
	rewritten := make([]string, len(fields))
	for i, field := range fields {
		items := strings.Split(field, ",")
		for j, item := range items {
			items[j] = fieldRanges[maxFields-len(fields)+i].within(item)
		}
		rewritten[i] = strings.Join(items, ",")
	}
	return strings.Join(rewritten, " ")
}

// within rewrites a range that wraps around from or to a number outside r. Such a range counts from
// its start to its end plus the size of r, and a value above r stands for that value less the size.
// The result is never longer than item, because the parser limits the length of its input.
func (r fieldRange) within(item string) string {
	values, step, hasStep := strings.Cut(item, "/")
	from, to, isRange := strings.Cut(values, "-")
	start, hasStart := r.number(from)
	end, hasEnd := r.max, hasStep // "60/20" ends at the maximum.
	if isRange {
		end, hasEnd = r.number(to)
	}
	stride, _ := strconv.Atoi(cmp.Or(step, "1"))
	if !hasStart || !hasEnd || start < r.min || end > r.max || stride == 0 {
		return item // The parser judges it.
	}
	switch lowered := start - (r.max - r.min + 1); {
	case start > r.max && lowered == end+1 && stride > 1:
		return item // No release accepts a step that exceeds the size of its range, here 0.
	case start > r.max && lowered > end:
		return "," // The parser skips empty items, so this selects nothing.
	case start > r.max:
		return strconv.Itoa(lowered) + item[len(from):]
	case end < r.min && hasStep:
		return from + "/" + step
	case end < r.min:
		return from + "/1"
	default:
		return item
	}
}

// number returns the value of a number or a name.
func (r fieldRange) number(text string) (_ int, ok bool) {
	if n, err := strconv.Atoi(text); err == nil {
		return n, true
	}
	i := slices.Index(r.names, strings.ToUpper(text))
	return r.min + i, i >= 0
}
