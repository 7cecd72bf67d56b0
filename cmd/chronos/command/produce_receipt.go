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

// lastAckOnServer returns the time of the latest acknowledgement by the server's clock, or by the
// local clock if the server does not report its time.
func (s *sender) lastAckOnServer(ctx context.Context) clock.UnixMs {
	_, lastAck := s.acknowledged()
	now := clock.ToMs(s.command.clock.Now())
	return remote.ServerTime(ctx, s.client, s.topic, now) - (now - lastAck)
}

// printReceipt says when the records are due, so that a wrong unit or date is noticed. The produce
// response has no due time, so the receipt uses the time of the last acknowledgement. It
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
