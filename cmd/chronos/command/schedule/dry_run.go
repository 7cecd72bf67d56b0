package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// previewMax limits the records that a dry run shows. It counts all of them.
const previewMax = 20

// preview is the output of a dry run of cancel, move or now.
type preview struct {
	DryRun    bool               `json:"dry_run"`
	Matched   int                `json:"matched"`
	DueMs     clock.UnixMs       `json:"due_ms,omitempty"` // the new due time of a move
	Schedules []httpapi.Schedule `json:"schedules"`        // at most previewMax
	// Refused counts the selected records that would keep their time, which Matched leaves out.
	Refused          int                `json:"refused,omitempty"`
	RefusedSchedules []httpapi.Schedule `json:"refused_schedules,omitempty"` // at most previewMax
	Reason           string             `json:"reason,omitempty"`            // of the first

	Jobs    *httpapi.CancelledJobs `json:"jobs,omitempty"`
	Lagging bool                   `json:"lagging,omitempty"`
	Note    string                 `json:"note,omitempty"`

	token string // binds the change to the server's count
	// whyNot returns the reason for which the server would refuse to change a record, or "".
	whyNot func(*httpapi.Schedule) string
}

func (v *preview) add(one *httpapi.Schedule) {
	count, shown := &v.Matched, &v.Schedules
	if reason := v.whyNot(one); reason != "" {
		count, shown, v.Reason = &v.Refused, &v.RefusedSchedules, cmp.Or(v.Reason, reason)
	}
	*count++
	if len(*shown) < previewMax {
		*shown = append(*shown, *one)
	}
}

// dryRun prints a preview, and changes nothing.
func (r *request) dryRun() error {
	p := r.Printer(r.cmd)
	if _, err := r.showPreview(p, false); err != nil {
		return err
	}
	return commonflag.EndDryRun(p)
}

// confirm applies the operation to those records of a selection that the user has agreed to.
func (r *request) confirm(sel *selection) error {
	if !r.interactive() {
		return usage.Errorf("the selection may match many records: add --yes, or review them first " +
			"with --dry-run")
	}
	return commonflag.Change[shown]{
		Preview: func(p *output.Printer) (shown, string, error) {
			s, err := r.showPreview(p, true)
			return s, r.o.question, err
		},
		Apply: func(s shown) error { return r.applyBulk(sel, s) },
	}.Ask(r.cmd)
}

// shown is what a user has confirmed. It is zero without a preview.
type shown struct {
	token   string
	records int // including the refused ones
}

// showPreview prints the records and the jobs that the operation would change.
func (r *request) showPreview(p *output.Printer, needsToken bool) (_ shown, err error) {
	ctx, client, started := r.cmd.Context(), r.Client(), r.Printer(r.cmd).Now
	v := preview{DryRun: true, Schedules: []httpapi.Schedule{}}
	v.whyNot = func(one *httpapi.Schedule) string {
		if r.o.use == "cancel" {
			return ""
		}
		now := client.ServerTime(started) // Only a response has told the client that time.
		due, _ := newDue(r.body, now)     // Its error is reported below.
		return (&pending.Record{Expire: one.ExpireMs, Paused: one.Paused}).WhyNotDue(due, now)
	}
	if len(r.args) > 0 {
		err = v.addOne(ctx, client, [3]string(r.args))
	} else {
		err = r.addSelection(&v, client, needsToken)
	}
	if err == nil && r.o.use == "cancel" && v.token == "" {
		err = v.addJobs(ctx, client, r.selected)
	}
	p.Now = client.ServerTime(r.Printer(r.cmd).Now)
	if err == nil && v.DueMs == 0 {
		v.DueMs, err = newDue(r.body, p.Now)
	}
	if err != nil {
		return shown{}, err
	}
	if v.Matched+v.Refused == 0 && r.o.use != "cancel" {
		v.Note = noteOn(ctx, client, r.selected)
	}
	defer warnLagging(r.cmd, v.Lagging)
	return shown{v.token, v.Matched + v.Refused}, v.print(p, r.o)
}

// newDue returns the due time that the request body of a move asks for, or 0 without a body.
func newDue(body map[string]any, now clock.UnixMs) (clock.UnixMs, error) {
	if at, ok := body["due"].(string); ok {
		return httpapi.ParseTimestamp(at)
	}
	in, ok := body["in"].(string)
	if !ok {
		return 0, nil
	}
	delay, err := timetext.ParseDueDelay(in)
	if err != nil {
		return 0, fmt.Errorf("--in: %w", err)
	}
	return now.Add(delay), nil
}

func (v *preview) addOne(ctx context.Context, client *remote.HTTPClient, name [3]string) error {
	var one httpapi.Schedule
	err := client.Call(ctx, "GET", schedulePath(name, ""), nil, &one)
	var problem *httpapi.Problem
	if errors.As(err, &problem) && strings.HasSuffix(problem.Type, ":not-pending") {
		return nil // The operation would change nothing.
	}
	one.Value, one.ValueBase64, one.Headers = nil, nil, nil // A selection has no payloads either.
	v.add(&one)
	return err
}

// addSelection lists the first records, and lets the server count the others. That needs the
// permission for the change, so a --dry-run without it lists all records.
func (r *request) addSelection(v *preview, client *remote.HTTPClient, needsToken bool) error {
	params, mayCount := maps.Clone(r.selected), true
	params["limit"] = pageMax
	for {
		var page httpapi.Page
		err := client.Call(r.cmd.Context(), "GET", query("/v1/schedules", params), nil, &page)
		if err = cmp.Or(err, page.Offline.Refusal()); err != nil {
			return err
		}
		v.Lagging = v.Lagging || page.Lagging
		for i := range page.Schedules {
			v.add(&page.Schedules[i])
		}
		isLast, hasEnough := page.NextCursor == "", v.Matched+v.Refused >= previewMax
		switch {
		case needsToken && (isLast || hasEnough):
			return r.count(v, client)
		case isLast:
			return nil
		case hasEnough && mayCount:
			if r.count(v, client) == nil {
				return nil
			}
			mayCount = false
		}
		params["cursor"] = page.NextCursor
	}
}

// count replaces the counts of a preview with those of the server's dry run.
func (r *request) count(v *preview, client *remote.HTTPClient) error {
	var sum bulkTotals
	body := r.bulkBody()
	body["dry_run"] = true
	for {
		var a httpapi.BulkResponse
		if err := client.Call(r.cmd.Context(), "POST", r.o.bulkPath, body, &a); err != nil {
			return err
		}
		sum.add(a)
		body["cursor"] = a.NextCursor
		switch {
		case a.NextCursor != "":
			continue
		case a.Preview == "":
			return httpapi.ErrNoToken
		case r.o.body != nil:
			v.DueMs = sum.DueMs
		}
		v.Matched, v.Refused, v.Reason = sum.Matched-sum.Refused, sum.Refused, sum.Reason
		v.Jobs, v.token = sum.Jobs, a.Preview
		return nil
	}
}

// addJobs counts the jobs in share groups that a cancellation by schedule ID would reach.
func (v *preview) addJobs(
	ctx context.Context, client *remote.HTTPClient, params map[string]any,
) error {
	hasID := false
	for name := range params {
		if strings.HasPrefix(name, "id") { // or its prefix, each also in Base64
			hasID = true
		} else if name != "topic" && name != "partition" {
			return nil
		}
	}
	if !hasID {
		return nil
	}
	var jobs httpapi.CancelledJobs
	err := client.Call(ctx, "GET", query("/v1/schedules/jobs", params), nil, &jobs)
	if !jobs.IsEmpty() {
		v.Jobs = &jobs
	}
	return err
}

func (v *preview) print(p *output.Printer, o operation) error {
	text := fmt.Sprintf("would %s: %s", o.doing, output.CountOf(int64(v.Matched), "record"))
	if v.Matched > len(v.Schedules) {
		text += fmt.Sprintf(", of which the first %d are shown", len(v.Schedules))
	}
	text += output.NoteLine(v.Note)
	if o.body != nil {
		text += "\nnew due time: " + dueText(v.DueMs, p.Now)
	}
	if v.Refused > 0 {
		text += "\n" + refusalText("would refuse", v.Refused, v.Reason)
	}
	if !p.JSON && v.Matched+v.Refused > 0 {
		rows := [][]string{listTitles}
		for _, one := range v.Schedules {
			rows = append(rows, listRow(p, one))
		}
		for _, one := range v.RefusedSchedules {
			row := listRow(p, one)
			row[slices.Index(listTitles, "STATE")] = "refused"
			rows = append(rows, row)
		}
		if err := p.Table(rows); err != nil {
			return err
		}
	}
	return p.Result(v, "%s%s", text, jobsText("to drop", v.Jobs))
}
