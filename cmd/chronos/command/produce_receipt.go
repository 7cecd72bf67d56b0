package command

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// printReceipt says when the records are due, so that a wrong unit or date is noticed. The produce
// response has no due time, so the receipt uses the local time of the last acknowledgement. It
// prints nothing if neither --in nor --at is valid.
func (o *produceCommand) printReceipt(w io.Writer, records int64, acknowledged clock.UnixMs) {
	due, err := batch.ParseTime(o.at)
	if o.in != "" {
		var delay time.Duration
		delay, err = batch.ParseDelay(o.in, acknowledged)
		due = acknowledged.Add(delay)
	}
	if err != nil || records == 0 {
		return
	}
	distance, notice := "in "+roughSpan(due.Sub(acknowledged)), ""
	switch {
	case due < acknowledged:
		distance = roughSpan(acknowledged.Sub(due)) + " ago"
		notice = "warning: --at is in the past, so delivery is immediate\n"
	case o.in != "" && strings.Trim(o.in, "0123456789") == "":
		notice = "note: --in " + o.in + " has no unit, so it means milliseconds\n"
	}
	fmt.Fprintf(w, "scheduled: %s, due %s (%s)\n%s", countOf(records, "record"),
		output.Timestamp(due), distance, notice)
}

// roughSpan formats d with less precision the longer it is, such as 10ms, 1h30m or 14d6h.
func roughSpan(d time.Duration) string {
	const day = 24 * time.Hour
	switch hours := d.Round(time.Hour); {
	case d < time.Minute:
		return d.String()
	case d < day:
		return flagvalue.ShortDuration(d.Round(time.Second))
	case hours%day == 0:
		return flagvalue.SpanText(hours)
	default:
		return fmt.Sprintf("%dd%dh", hours/day, hours%day/time.Hour)
	}
}
