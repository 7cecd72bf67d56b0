package schedule

import (
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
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
// from p, so all other lines go to notices. job is the result of an edit, or nil.
func printReceipt(
	p *output.Printer, notices io.Writer, a remote.Accepted, fields batch.RecordFields,
	job *httpapi.Schedule,
) error {
	sent := record.Record{Key: fields.Key, Headers: fields.Headers, MayContinue: true}
	checked, _ := record.Check(sent, a.Rules, a.ServerTime) // The server has accepted the record.
	if a.Warning != "" {
		defer fmt.Fprintln(notices, "warning:", a.Warning)
	}
	r, err := newReceipt(a, &checked)
	if err != nil || !checked.Control.Schedules() {
		// The server has accepted a schedule that this binary cannot evaluate, such as one in a time
		// zone that it does not know. The command has succeeded all the same.
		return p.Result(a, "accepted in %s-%d", a.Topic, a.Partition)
	}
	if job != nil {
		r.Due, r.DueMs, r.InMs = job.Due, job.DueMs, int64(job.DueMs-a.ServerTime)
		if r.LatestDueMs != 0 {
			r.LatestDueMs = job.DueMs
		}
	}
	err = p.Result(r, "accepted in %s-%d", a.Topic, a.Partition)
	if err != nil || p.JSON || a.Ended {
		return err
	}
	rows := [][]string{{"due", dueText(r.DueMs, a.ServerTime)}}
	if r.LatestDueMs > a.ServerTime && job == nil {
		rows[0][1] = output.DueWindow(r.DueMs, r.LatestDueMs, a.ServerTime)
	}
	if job != nil && job.Paused {
		rows[0][1] = noRun
	}
	if r.ID != "" {
		rows = append(rows, []string{"id", output.Visible(&r.ID, nil)})
	}
	if r.Recurrence != nil {
		rows = append(rows, []string{"recurs", recurs(r.Recurrence)})
	}
	if a.Unchanged {
		rows = append(rows, []string{"effect", "none, because the same record is pending"})
	}
	_ = (&output.Printer{Out: notices}).Table(rows) // The record is stored, even if this fails.
	return nil
}

func newReceipt(a remote.Accepted, checked *record.Result) (receipt, error) {
	c := &checked.Control
	due, latest, err := checked.Due()
	r := receipt{
		Accepted: a, Due: httpapi.FormatTimestamp(due), DueMs: due, InMs: int64(due - a.ServerTime),
		ID: string(c.ID),
	}
	if c.Recurs() {
		r.Recurrence = &httpapi.Recurrence{
			Cron: string(c.Cron), Tz: string(c.Tz), EveryMs: c.Every.Milliseconds(), Count: c.Count,
			UntilMs: c.Until, JitterMs: c.Jitter.Milliseconds(),
			MaxLatenessMs: c.MaxLateness.Milliseconds(),
		}
	}
	if c.Overlap != batch.OverlapAllow {
		r.Recurrence.Overlap = c.Overlap.String()
	}
	if c.Jitter > 0 {
		r.LatestDueMs = latest
	}
	return r, err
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
