package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
)

// printReceipt says when the sent records are due, or why the server delivers them at once.
func (s *sender) printReceipt(ctx context.Context) {
	_, lastAck := s.acknowledged()
	now := clock.ToMs(s.command.Clock.Now())
	scheduling := remote.DescribeScheduling(ctx, s.client, s.topic, now)
	if scheduling.Ignored == "" {
		s.command.printDue(s.notices, s.sent, scheduling.ServerTime-(now-lastAck))
	} else if s.sent > 0 {
		fmt.Fprintf(s.notices, "warning: each record is delivered at once, because %s\n",
			scheduling.Ignored)
	}
}

// printDue says when the records are due, so that a wrong unit or date is noticed. The produce
// response has no due time, so the receipt uses the time of the last acknowledgement. It
// prints nothing if --in or --at is invalid.
func (o *produceCommand) printDue(w io.Writer, records int64, acknowledged clock.UnixMs) {
	due, err := timetext.ParseTime(o.at)
	if o.at == "" {
		var delay time.Duration
		delay, err = timetext.ParseDueDelay(cmp.Or(o.in, "0"), acknowledged)
		due = acknowledged.Add(delay)
	}
	if err != nil || records == 0 {
		return
	}
	when := fmt.Sprintf("%s (in %s)", output.Timestamp(due), output.Distance(int64(due-acknowledged)))
	notice := ""
	if o.in != "" && strings.Trim(o.in, "0123456789") == "" {
		notice = "note: --in " + o.in + " has no unit, so it means milliseconds\n"
	}
	switch last := due.Add(o.jitterWindow(acknowledged)) - 1; {
	case last > max(due, acknowledged):
		when = output.DueWindow(due, last, acknowledged)
	case due < acknowledged:
		when = fmt.Sprintf("%s (%s ago)", output.Timestamp(due), output.Distance(int64(acknowledged-due)))
		notice = "warning: --at is in the past, so delivery is immediate\n"
	}
	fmt.Fprintf(w, "scheduled: %s, due %s\n%s", output.CountOf(records, "record"), when, notice)
}

// jitterWindow returns the window that --jitter or --header sets, or 0.
func (o *produceCommand) jitterWindow(now clock.UnixMs) time.Duration {
	text, separators := o.jitter, strings.NewReplacer("_", "-", ".", "-")
	for _, h := range o.headers {
		name, value, _ := strings.Cut(h, "=")
		if strings.EqualFold(separators.Replace(name), batch.HeaderScheduleJitter) {
			text = value
		}
	}
	window, _ := timetext.ParseDelay(text, now) // The server has rejected an invalid window.
	return window
}
