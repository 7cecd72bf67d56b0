package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer"
)

// bulkPage is the number of records per request. It is small enough to keep the progress bar
// moving.
const bulkPage = 500

// bulkOperation applies an operation to a selection of pending records, page by page.
type bulkOperation struct {
	client *remote.HTTPClient
	path   string
	body   map[string]any // the selection and the operation's parameters
	screen io.Writer      // where the progress bar is drawn; nil without a terminal
	bar    *progressbar.ProgressBar
	sum    bulkTotals
}

// bulkTotals holds the results of a bulk operation, summed over all pages.
type bulkTotals struct {
	Matched    int          `json:"matched"`
	Done       int          `json:"done"`
	Unchanged  int          `json:"unchanged"`
	NotPending int          `json:"not_pending"`
	Refused    int          `json:"refused,omitempty"`
	Reason     string       `json:"reason,omitempty"`
	DueMs      timer.UnixMs `json:"due_ms,omitempty"`

	Jobs          *httpapi.CancelledJobs `json:"jobs,omitempty"`
	JobsUncounted string                 `json:"jobs_uncounted,omitempty"`
	Note          string                 `json:"note,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
}

func (s *bulkTotals) add(a httpapi.BulkResponse) {
	s.Matched += a.Matched
	s.Done += a.Done
	s.Unchanged += a.Unchanged
	s.NotPending += a.NotPending
	s.Refused, s.Reason = s.Refused+a.Refused, cmp.Or(s.Reason, a.Reason)
	s.Note = a.Note
	s.Warnings = union(s.Warnings, a.Warnings)
	s.DueMs, s.Jobs, s.JobsUncounted = a.DueMs, a.Jobs, a.JobsUncounted // Only the last page has jobs.
}

// bulkBody returns the selection with the operation's parameters.
func (r *request) bulkBody() map[string]any {
	body := maps.Clone(r.selected)
	maps.Copy(body, r.body)
	if r.o.use == "now" {
		body["in"] = "0"
	}
	return body
}

// applyBulk applies the operation to the selection and prints the totals.
func (r *request) applyBulk(sel *selection, s shown) error {
	cmd, o := r.cmd, r.o
	m := &bulkOperation{client: r.PacedClient(), path: o.bulkPath, body: r.bulkBody()}
	if s.token != "" {
		m.body["preview"] = s.token
	}
	if output.IsTerminal(os.Stderr) {
		m.screen = cmd.ErrOrStderr()
	}
	m.startBar(cmd.Context(), o.done, r.selected)
	err := m.run(cmd.Context())
	m.clear()
	p := r.Printer(cmd)
	p.Warn(m.sum.Warnings...)
	if err != nil {
		if m.sum.Done > 0 {
			err = fmt.Errorf(
				"%w; %d were %s before the error, run the command again for the remaining records",
				err, m.sum.Done, o.done)
		}
		return err
	}
	if m.sum.Matched == 0 && m.sum.Jobs == nil && !p.JSON {
		defer fmt.Fprint(cmd.ErrOrStderr(), historyHint(sel))
	}
	matched := output.CountOf(int64(m.sum.Matched), "matching record")
	text := fmt.Sprintf("%s: %d of %s", o.done, m.sum.Done, matched)
	if m.sum.Matched == 0 && m.sum.Jobs != nil {
		text = "no record with this ID is waiting for its due time"
	}
	if m.sum.Unchanged > 0 {
		text += fmt.Sprintf("; %d already had that due time", m.sum.Unchanged)
	}
	if m.sum.NotPending > 0 {
		text += fmt.Sprintf("; %d were no longer pending", m.sum.NotPending)
	}
	if s.records > m.sum.Done+m.sum.Refused+m.sum.NotPending+m.sum.Unchanged {
		text += fmt.Sprintf("; the others of the %d in the preview were delivered, cancelled or moved "+
			"meanwhile", s.records)
	}
	text += output.NoteLine(m.sum.Note)
	if why := m.sum.JobsUncounted; why != "" {
		text += "\njobs in share groups: all cancelled, but not counted (" + output.Graphic(why) + ")"
	}
	err = p.Result(m.sum, "%s%s", text, jobsText("dropped", m.sum.Jobs))
	if err == nil && m.sum.Refused > 0 {
		err = errors.New(refusalText("refused", m.sum.Refused, m.sum.Reason))
	}
	return err
}

// refusalText describes the records that keep their time, with the reason of one.
func refusalText(verb string, records int, reason string) string {
	if records > 1 {
		reason = "for one of them, " + reason
	}
	return fmt.Sprintf("%s: %s; %s", verb, output.CountOf(int64(records), "record"), reason)
}

var jobStates = [...]string{"ready", "running", "retrying", "blocked", "dead"}

// jobsText returns the lines about the jobs that a cancellation reaches, or "" for nil.
func jobsText(verb string, jobs *httpapi.CancelledJobs) string {
	if jobs == nil {
		return ""
	}
	text := fmt.Sprintf("\njobs in share groups: %d %s; %d running, without a retry", jobs.Dropped,
		verb, jobs.Running)
	for _, q := range jobs.Queues {
		var found []string
		for i, count := range []int{q.Ready, q.Running, q.Retrying, q.Blocked, q.Dead} {
			if count > 0 {
				found = append(found, fmt.Sprint(count, " ", jobStates[i]))
			}
		}
		if len(found) > 0 {
			text += fmt.Sprintf("\n  %s: %s", output.Visible(q.Group, q.GroupBase64),
				strings.Join(found, ", "))
		}
	}
	return text
}

// run sends one request per page until the selection is exhausted.
func (m *bulkOperation) run(ctx context.Context) error {
	m.body["limit"] = bulkPage
	for {
		var a httpapi.BulkResponse
		err := m.client.Call(ctx, "POST", m.path, m.body, &a)
		if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Progress != nil {
			m.sum.add(*p.Progress)
		}
		if err != nil && ctx.Err() != nil {
			return errors.New("interrupted")
		}
		if err != nil {
			return err
		}
		m.sum.add(a)
		if m.bar != nil {
			_ = m.bar.Add(a.Matched) // A failure to draw the bar is harmless.
		}
		if a.NextCursor == "" {
			return nil
		}
		m.body["cursor"] = a.NextCursor
		if _, ok := m.body["in"]; ok {
			// Use the first page's absolute due time, because a relative delay would give each page a
			// different one.
			delete(m.body, "in")
			m.body["due"] = a.DueMs
		}
	}
}

// startBar creates the progress bar. The total is known only if whole partitions are selected.
// Otherwise the bar is a spinner.
func (m *bulkOperation) startBar(ctx context.Context, what string, selected map[string]any) {
	if m.screen == nil {
		return
	}
	m.bar = progressbar.NewOptions64(m.total(ctx, selected),
		progressbar.OptionSetWriter(m.screen), progressbar.OptionSetDescription(what),
		progressbar.OptionShowCount(), progressbar.OptionShowIts(),
		progressbar.OptionSetPredictTime(true),
		progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish())
}

// unknownTotal makes the progress bar a spinner.
const unknownTotal = -1

func (m *bulkOperation) total(ctx context.Context, selected map[string]any) int64 {
	if m.body["preview"] != nil { // The topic may have more records by now.
		return unknownTotal
	}
	for name := range selected {
		if name != "topic" && name != "partition" {
			return unknownTotal
		}
	}
	var c httpapi.Counts
	path := query("/v1/schedules/count", map[string]any{"topic": selected["topic"]})
	if m.client.Call(ctx, "GET", path, nil, &c) != nil || c.More {
		return unknownTotal // The operation itself will report any error.
	}
	total := int64(0)
	for _, one := range c.Partitions {
		if p, ok := selected["partition"]; !ok || p == one.Partition {
			total += one.Pending
		}
	}
	return total
}

// clear erases the progress bar.
func (m *bulkOperation) clear() {
	if m.bar != nil {
		_ = m.bar.Clear() // A failure to erase the bar is harmless.
	}
}
