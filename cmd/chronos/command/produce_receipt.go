package command

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// printReceipt says when the sent records are due, or why the server delivers them at once.
func (s *sender) printReceipt(ctx context.Context) {
	_, lastAck := s.acknowledged()
	now := clock.ToMs(s.command.clock.Now())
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
// prints nothing if neither --in nor --at is valid.
func (o *produceCommand) printDue(w io.Writer, records int64, acknowledged clock.UnixMs) {
	due, err := batch.ParseTime(o.at)
	if o.in != "" {
		var delay time.Duration
		delay, err = batch.ParseDelay(o.in, acknowledged)
		due = acknowledged.Add(delay)
	}
	if err != nil || records == 0 {
		return
	}
	distance, notice := "in "+output.Distance(int64(due-acknowledged)), ""
	switch {
	case due < acknowledged:
		distance = output.Distance(int64(acknowledged-due)) + " ago"
		notice = "warning: --at is in the past, so delivery is immediate\n"
	case o.in != "" && strings.Trim(o.in, "0123456789") == "":
		notice = "note: --in " + o.in + " has no unit, so it means milliseconds\n"
	}
	fmt.Fprintf(w, "scheduled: %s, due %s (%s)\n%s", countOf(records, "record"),
		output.Timestamp(due), distance, notice)
}
