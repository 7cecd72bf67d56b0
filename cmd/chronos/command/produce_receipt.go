package command

import (
	"context"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// printReceipt describes the effect of the common headers. The produce response has no due time,
// so the receipt uses the time of the last acknowledgement.
func (s *sender) printReceipt(ctx context.Context, headers []batch.Header) {
	now := clock.ToMs(s.command.Clock.Now())
	topic := remote.DescribeScheduling(ctx, s.client, s.topic, now)
	topic.ServerTime -= now - s.outcomes.lastAck()
	topic.Rules.NeedsKeys = false // The keys are in the input.
	s.command.printDue(s.notices, s.sent, headers, topic)
}

// printDue says when the records are due, so that a wrong unit or date is noticed.
func (o *produceCommand) printDue(
	w io.Writer, records int64, headers []batch.Header, topic remote.Scheduling,
) {
	now := topic.ServerTime
	checked, _ := record.Check(record.Record{Headers: headers}, topic.Rules, now) // They are stored.
	due, last, err := checked.Due()
	if err != nil || !checked.Control.Schedules() || o.in+o.at+o.jitter == "" {
		return
	}
	when := fmt.Sprintf("%s (in %s)", output.Timestamp(due), output.Distance(int64(due-now)))
	notice := ""
	switch {
	case checked.IsPast:
		when = fmt.Sprintf("%s (%s ago)", output.Timestamp(due), output.Distance(int64(now-due)))
		notice = "warning: --at is in the past, so delivery is immediate\n"
	case last > due:
		when = output.DueWindow(due, last, now)
	}
	fmt.Fprintf(w, "scheduled: %s, due %s\n%s", output.CountOf(records, "record"), when, notice)
}
