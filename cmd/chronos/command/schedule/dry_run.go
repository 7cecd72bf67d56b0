package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/spf13/cobra"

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
func (s *scheduleCommand) dryRun(cmd *cobra.Command, show commonflag.Preview) error {
	p := s.Printer(cmd)
	if err := show(p); err != nil {
		return err
	}
	return commonflag.EndDryRun(p)
}

// confirm prints the preview of an operation on a selection, and returns nil if the user agrees.
func (s *scheduleCommand) confirm(cmd *cobra.Command, o operation, show commonflag.Preview) error {
	if !s.interactive() {
		return usage.Errorf("the selection may match many records: add --yes, or review them first " +
			"with --dry-run")
	}
	return commonflag.Ask(cmd, show, o.question)
}

// showPreview prints the records and the jobs that an operation would change: the record that args
// names, or else the selected ones. It only reads the topic, which the operation must do too.
func (s *scheduleCommand) showPreview(
	cmd *cobra.Command, p *output.Printer, o operation, args []string, selected, body map[string]any,
) (err error) {
	ctx, client := cmd.Context(), s.Client()
	v := preview{DryRun: true, Schedules: []httpapi.Schedule{}}
	v.whyNot = func(one *httpapi.Schedule) string {
		if o.use == "cancel" {
			return ""
		}
		now := client.ServerTime(s.Printer(cmd).Now) // Only a response has told the client that time.
		due, _ := newDue(body, now)                  // Its error is reported below.
		return (&pending.Record{Expire: one.ExpireMs, Paused: one.Paused}).WhyNotDue(due, now)
	}
	if len(args) > 0 {
		err = v.addOne(ctx, client, [3]string(args))
	} else {
		err = v.addSelection(ctx, client, maps.Clone(selected))
	}
	if err == nil && o.use == "cancel" {
		err = v.addJobs(ctx, client, selected)
	}
	if err != nil {
		return err
	}
	p.Now = client.ServerTime(s.Printer(cmd).Now)
	v.DueMs, err = newDue(body, p.Now)
	if err != nil {
		return err
	}
	if v.Matched+v.Refused == 0 && o.use != "cancel" {
		v.Note = noteOn(ctx, client, selected)
	}
	defer warnLagging(cmd, v.Lagging)
	return v.print(p, o)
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

func (v *preview) addSelection(
	ctx context.Context, client *remote.HTTPClient, params map[string]any,
) error {
	params["limit"] = pageMax
	for {
		var page httpapi.Page
		if err := client.Call(ctx, "GET", query("/v1/schedules", params), nil, &page); err != nil {
			return err
		}
		if err := page.Offline.Refusal(); err != nil {
			return err
		}
		v.Lagging = v.Lagging || page.Lagging
		for i := range page.Schedules {
			v.add(&page.Schedules[i])
		}
		if page.NextCursor == "" {
			return nil
		}
		params["cursor"] = page.NextCursor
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
	text := fmt.Sprintf("would %s: %d records", o.doing, v.Matched)
	if v.Matched == 1 {
		text = strings.TrimSuffix(text, "s")
	}
	if v.Matched > previewMax {
		text += fmt.Sprintf(", of which the first %d are shown", previewMax)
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
			one.State, one.Paused = "refused", false
			rows = append(rows, listRow(p, one))
		}
		if err := p.Table(rows); err != nil {
			return err
		}
	}
	return p.Result(v, "%s%s", text, jobsText("to drop", v.Jobs))
}
