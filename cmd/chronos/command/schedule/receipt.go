package schedule

import (
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/recur"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// receipt is the output of chronos schedule put. A produce response has no due time, so the receipt
// computes it with the server's code, from the server's time just before the request. With jitter,
// the due time is the start of the window in which the server has picked a time.
type receipt struct {
	remote.Accepted
	Due        string              `json:"due,omitempty"` // RFC 3339; omitted after the year 9999
	DueMs      clock.UnixMs        `json:"due_ms"`
	InMs       int64               `json:"in_ms"` // negative if the due time is in the past
	ID         string              `json:"id,omitempty"`
	Recurrence *httpapi.Recurrence `json:"recurrence,omitempty"`
	// LatestDueMs is the last time in the jitter window. It is omitted without jitter.
	LatestDueMs clock.UnixMs `json:"latest_due_ms,omitempty"`
}

// printReceipt prints where a record was accepted and when it is due. Scripts rely on a single line
// from p, so all other lines go to notices.
func printReceipt(
	p *output.Printer, notices io.Writer, a remote.Accepted, record batch.RecordFields,
) error {
	if a.Ignored != "" {
		defer fmt.Fprintf(notices, "warning: the record is delivered at once, because %s\n", a.Ignored)
	}
	r, err := newReceipt(a, record)
	if err != nil {
		// The server has accepted a schedule that this binary cannot evaluate, such as one in a time
		// zone that it does not know. The command has succeeded all the same.
		return p.Result(a, "accepted in %s-%d", a.Topic, a.Partition)
	}
	if r.Recurrence != nil && a.Ignored == "" {
		if warning := r.Recurrence.Warning; warning != "" {
			defer fmt.Fprintf(notices, "warning: %s\n", warning)
		}
	}
	err = p.Result(r, "accepted in %s-%d", a.Topic, a.Partition)
	if err != nil || p.JSON || a.Ignored != "" {
		return err
	}
	rows := [][]string{{"due", dueText(r.DueMs, a.ServerTime)}}
	if r.LatestDueMs > a.ServerTime {
		rows[0][1] = output.DueWindow(r.DueMs, r.LatestDueMs, a.ServerTime)
	}
	if r.ID != "" {
		rows = append(rows, []string{"id", output.Visible(&r.ID, nil)})
	}
	if r.Recurrence != nil {
		rows = append(rows, []string{"recurs", recurs(r.Recurrence)})
	}
	_ = (&output.Printer{Out: notices}).Table(rows) // The record is stored, even if this fails.
	return nil
}

func newReceipt(a remote.Accepted, record batch.RecordFields) (receipt, error) {
	c, err := controlOf(record.Headers)
	if err != nil {
		return receipt{}, err
	}
	due, err := staging.FirstDue(&c, a.ServerTime)
	r := receipt{
		Accepted: a, Due: httpapi.FormatTimestamp(due), DueMs: due, InMs: int64(due - a.ServerTime),
		ID: string(c.ID),
	}
	if c.Recurs() {
		r.Recurrence = &httpapi.Recurrence{
			Cron: string(c.Cron), Tz: string(c.Tz), EveryMs: c.Every.Milliseconds(), Count: c.Count,
			UntilMs: c.Until, JitterMs: c.Jitter.Milliseconds(),
			MaxLatenessMs: c.MaxLateness.Milliseconds(),
			Warning:       recur.Warning(recur.Normalize(string(c.Cron))),
		}
	}
	if c.Overlap != batch.OverlapAllow {
		r.Recurrence.Overlap = c.Overlap.String()
	}
	if c.Jitter > 0 {
		r.LatestDueMs = due.Add(c.Jitter) - 1
	}
	return r, err
}

// controlOf parses the control headers among headers, as the server does.
func controlOf(headers []batch.Header) (batch.Control, error) {
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(batch.RecordFields{Headers: headers}); err != nil {
		return batch.Control{}, err
	}
	encoded, err := builder.Build(nil)
	if err != nil {
		return batch.Control{}, err
	}
	record, _, err := batch.ParseRecord(encoded.Records())
	if err != nil {
		return batch.Control{}, err
	}
	return staging.ParseControl(record, batch.ControlNames{})
}

// dueText formats a due time and its distance from now.
func dueText(due, now clock.UnixMs) string {
	switch at := output.Timestamp(due); {
	case due < now:
		return fmt.Sprintf("%s, %s ago: this time is in the past, so the record is due now", at,
			output.Distance(int64(now-due)))
	case due == now:
		return at + ", now"
	default:
		return at + ", in " + output.Distance(int64(due-now))
	}
}
