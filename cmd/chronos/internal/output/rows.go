package output

import (
	"fmt"
	"strconv"
)

// Rows prints a table, or one JSON object for each of its rows.
func Rows[T any](p *Printer, all []T, head []string, row func(T) []string) error {
	rows := [][]string{head}
	for _, one := range all {
		if !p.JSON {
			rows = append(rows, row(one))
		} else if err := p.Object(one); err != nil {
			return err
		}
	}
	if p.JSON {
		return nil
	}
	return p.Table(rows)
}

// List is like Rows, but the text none stands in for an empty table.
func List[T any](p *Printer, all []T, none string, head []string, row func(T) []string) error {
	if len(all) == 0 && !p.JSON {
		return p.Result(nil, "%s", none)
	}
	return Rows(p, all, head, row)
}

// PartialList is List for items of which some may be missing, unless gap is nil. It fails with gap
// rather than say that there are none.
func PartialList[T any](
	p *Printer, all []T, gap error, none string, head []string, row func(T) []string,
) error {
	if gap != nil && len(all) == 0 {
		return gap
	}
	if gap != nil {
		p.Warn(gap.Error())
	}
	return List(p, all, none, head, row)
}

// AtMost is CountOf for an upper bound, such as a difference of offsets.
func AtMost(n int64, noun string) string {
	if n == 0 {
		return CountOf(n, noun)
	}
	return "at most " + CountOf(n, noun)
}

// OffsetCell formats an optional offset, using a dash for nil.
func OffsetCell(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return strconv.FormatInt(*offset, 10)
}

// Lag formats the lag of a group, which leaves out a number of unknown partitions.
func Lag(lag int64, unknown int) string {
	if unknown == 0 {
		return strconv.FormatInt(lag, 10)
	}
	return fmt.Sprintf("%d or more (unknown in %s)", lag, CountOf(int64(unknown), "partition"))
}
