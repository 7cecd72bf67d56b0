package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
)

const redriveHelp = `Send the records of a share group's dead letters back to their original
partitions. They are appended as new records, with a fresh delivery count. Other share groups skip
them, unless --all-groups is given. Consumers outside share groups always see them.

The group stores the progress of the redrive, so you can interrupt the command and run it again. No
record is sent twice, unless a request fails for a topic that has message IDs disabled. The command
handles only the dead letters that exist when it starts, so a record that fails again is left for
the next run. The dead letters remain in the dead-letter topic. A job keeps its schedule ID and its
overlap policy, but is never dropped as a duplicate or an overlapping run: it waits for its turn.

--key, --dead-from, --dead-to, --topic, --partition and --offset select some of the dead jobs. The
last three refer to the original record, as chronos share jobs shows it. The other dead jobs stay,
and no later redrive sends the selected ones again.

With authorization, records go only to the topics that the group reads, or to the one that --topic
names. The command stops at a dead letter that names another topic, because it may be forged.

Dead letters of other groups are skipped. A job stays dead if its topic is absent or the group would
not get it. The command says why, and still exits with 0; its JSON counts such jobs as unreachable.
--topic or --all-groups sends to a topic that the group does not read, with a warning. A dead letter
counts as lost if it has no copy of the record and the original was deleted. The server logs each
one. With --all-groups, a job that has outlived its replacement reaches the other groups too.`

const (
	// redriveRate is the default rate in records per second. It is low enough that the queue's other
	// records are still processed during a redrive.
	redriveRate = 1000
	// redriveSteps is the number of requests per second, and redriveStepMax is the maximum number of
	// records per request. Small requests keep the progress bar moving and let the command react
	// quickly to a signal.
	redriveSteps, redriveStepMax = 10, 1000
)

// redrive holds the flags and the running totals of chronos share redrive.
type redrive struct {
	*shareCommand
	path        string
	rate, limit int64
	dryRun      bool
	hasFilter   bool
	filter      jobFilter
	body        httpapi.Redrive // the fields that all steps have, and the cursor
	bar         *progressbar.Bar
	sum         httpapi.Redriven
}

func (s *shareCommand) newRedrive() *cobra.Command {
	r := &redrive{shareCommand: s}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "redrive GROUP",
		Short: "Send a share group's dead letters back to their original partitions",
		Long:  redriveHelp,
		Example: "  chronos share redrive mailers --dry-run\n" +
			"  chronos share redrive mailers --count 1\n" +
			"  chronos share redrive mailers --key customer-7\n" +
			"  chronos share redrive mailers --dead-from 2030-12-24T18:00:00Z --rate 50",
		Args: oneNamedGroup,
		RunE: r.run,
	})
	cmd.Flags().Int64Var(&r.rate, "rate", redriveRate, "maximum records per second; 0 means no limit")
	cmd.Flags().Int64VarP(&r.limit, "count", "n", 0,
		"stop after sending this many records (alias: --limit)")
	commonflag.LimitAsCount(cmd.Flags())
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "count the dead letters without sending them")
	commonflag.AcceptYes(cmd.Flags())
	cmd.Flags().BoolVar(&r.body.AllGroups, "all-groups", false,
		"deliver the records to every share group of their topic")
	r.filter.register(cmd.Flags())
	cmd.Flags().String("dead-from", "",
		"select the jobs that were dead-lettered at or after this time: RFC 3339 or Unix milliseconds")
	cmd.Flags().String("dead-to", "", "select the jobs that were dead-lettered before this time")
	cmd.Flags().BoolVar(&r.body.ResendUnconfirmed, "resend-unconfirmed", false,
		"also send the jobs that an interrupted redrive may have sent")
	return cmd
}

// readFilter moves the flags that select jobs into r.body, and reports whether there are any.
func (r *redrive) readFilter(flags *pflag.FlagSet) (isSet bool, err error) {
	r.body.JobFilter, err = r.filter.selected()
	if err != nil {
		return false, err
	}
	var times [2]*httpapi.Timestamp
	for i, name := range []string{"dead-from", "dead-to"} {
		if flag := flags.Lookup(name); flag.Changed {
			ms, err := httpapi.ParseTimestamp(flag.Value.String())
			if err != nil {
				return false, usage.Errorf("--%s: %v", name, err)
			}
			times[i], isSet = new(httpapi.Timestamp(ms)), true
		}
	}
	if times[0] != nil && times[1] != nil && *times[1] <= *times[0] {
		return false, usage.Errorf("--dead-to is not after --dead-from, so the range is empty")
	}
	r.body.DeadFrom, r.body.DeadTo = times[0], times[1]
	return isSet || r.body.JobFilter != httpapi.JobFilter{}, nil
}

// countSelected is the dry run of a redrive with a filter. It also replaces the redrive if the
// group does not read the queue's topic, because the server takes --topic as an order to send.
func (r *redrive) countSelected(ctx context.Context, p *output.Printer) error {
	r.body.DryRun, r.body.Limit, r.sum.Matched = true, new(jobs.RedriveMax), new(int64)
	for isFirst := true; isFirst || r.body.Cursor != ""; isFirst = false {
		var a httpapi.Redriven
		if err := r.Request(ctx, "POST", r.path, r.body, &a); err != nil {
			return err
		}
		r.body.Cursor, r.body.Until = a.NextCursor, a.Until
		r.sum.Topic, r.sum.Until, r.sum.Others = a.Topic, a.Until, r.sum.Others+a.Others
		*r.sum.Matched += *cmp.Or(a.Matched, new(int64))
		r.sum.Targets = a.Targets
		r.addNote(&a, *r.sum.Matched)
	}
	if r.isTopicUnread {
		r.leaveSelected()
	}
	if !r.dryRun {
		r.sum.Matched = nil
		return r.printTotals(p)
	}
	return p.Result(r.sum, "would redrive: %s from %s%s\n%s", output.CountOf(*r.sum.Matched, "record"),
		output.Graphic(r.sum.Topic), r.remarks(), r.dryRunEnd())
}

// leaveSelected counts the selected jobs as unreachable.
func (r *redrive) leaveSelected() {
	if r.sum.Unreachable == 0 {
		r.sum.Note = "The group does not read this topic, or you may not describe it, so no dead job " +
			"leaves the list. Use the topic's present name, or add it with chronos queue create."
	}
	r.sum.Unreachable += *r.sum.Matched
	r.sum.Matched, r.sum.Targets, r.sum.Warning = new(int64), nil, ""
}

// addNote adds what a step says about the jobs that it has not found or cannot send.
func (r *redrive) addNote(a *httpapi.Redriven, found int64) {
	if r.hasFilter {
		r.sum.Unreachable += a.Unreachable
	} else { // Each step passes over the same jobs again.
		r.sum.Unreachable = max(r.sum.Unreachable, a.Unreachable)
	}
	if a.Unreachable > 0 || found+r.sum.Unreachable == 0 {
		r.sum.Note = a.Note
	}
	r.sum.Warning = cmp.Or(r.sum.Warning, a.Warning)
}

func (r *redrive) remarks() (text string) {
	if r.sum.Unreachable > 0 {
		text = "\nnot sent: " + output.CountOf(r.sum.Unreachable, "job")
	}
	if r.sum.Lost > 0 {
		text += output.NoteLine("A lost job counts as dropped: its dead letter only pointed to its " +
			"record, which was deleted from its topic.")
	}
	return text + output.NoteLine(r.sum.Note) + output.NoteLine(r.sum.Warning)
}

func (r *redrive) dryRunEnd() (text string) {
	if len(r.sum.Targets) > 0 {
		text = "records can go to: " + output.Graphic(strings.Join(r.sum.Targets, ", ")) + "\n"
	}
	return text + "nothing was sent: --dry-run"
}

func (r *redrive) run(cmd *cobra.Command, args []string) error {
	switch {
	case r.rate < 0:
		return usage.Errorf("--rate is %d; want records per second, or 0 for no limit", r.rate)
	case cmd.Flags().Changed("count") && r.limit < 1:
		return usage.Errorf("--count is %d; want 1 or more, or leave it out", r.limit)
	}
	ctx, p := cmd.Context(), r.Printer(cmd)
	r.path = httpapi.SharePath(args[0]) + "/redrive"
	var err error
	r.hasFilter, err = r.readFilter(cmd.Flags())
	if err != nil {
		return err
	}
	if r.hasFilter && r.dryRun || r.isTopicUnread {
		return r.countSelected(ctx, p)
	}
	count := httpapi.Redrive{AllGroups: r.body.AllGroups, DryRun: true}
	if err := r.Request(ctx, "POST", r.path, count, &r.sum); err != nil {
		return err
	}
	r.sum.Preview = "" // The command passes Until instead.
	if r.dryRun {
		return p.Result(r.sum, "%s left to process in %s, including any of other groups%s\n%s",
			output.AtMost(r.sum.Left, "dead-letter record"), output.Graphic(r.sum.Topic), r.remarks(),
			r.dryRunEnd())
	}
	total := r.sum.Left + r.sum.Unreachable // The count has no filter, and --topic may reach those.
	r.sum = httpapi.Redriven{Topic: r.sum.Topic, Left: total, Until: r.sum.Until}
	if r.limit > 0 {
		total = min(total, r.limit)
	}
	r.bar = r.Progress(cmd, progressbar.AtEnd, progressbar.Options{
		Label: "redriving", Total: total,
	})
	if r.sum.Left == 0 && (r.body.ID != nil || r.body.IDBase64 != nil) {
		err = r.step(ctx) // It sends nothing, but says where the job is.
	} else {
		err = r.send(ctx)
	}
	r.bar.Clear()
	if err != nil {
		err = fmt.Errorf("%w; run the command again to send the remaining records", err)
	}
	return errors.Join(err, r.printTotals(p))
}

func (r *redrive) printTotals(p *output.Printer) error {
	return p.Result(r.sum, "redriven: %s from %s; from other groups: %d; lost: %d; remaining: %d%s",
		output.CountOf(r.sum.Sent, "record"), output.Graphic(r.sum.Topic), r.sum.Others, r.sum.Lost,
		r.sum.Left, r.remarks())
}

// send repeats step at the configured rate until no dead letters are left or the limit is reached.
// It does not speed up to compensate for a slow step.
func (r *redrive) send(ctx context.Context) error {
	for due := time.Duration(0); r.sum.Left > 0 && (r.limit == 0 || r.sum.Sent < r.limit); {
		if err := r.Pause(ctx, due-r.Clock.Elapsed()); err != nil {
			return err
		}
		began, before := r.Clock.Elapsed(), r.sum.Sent
		if err := r.WithRetries(ctx, func() error { return r.step(ctx) }); err != nil {
			return err
		}
		if r.rate > 0 {
			due = began + time.Duration(r.sum.Sent-before)*time.Second/time.Duration(r.rate)
		}
	}
	return nil
}

// step sends one redrive request. A signal does not cancel the request, so that the printed totals
// include all records that the server sent.
func (r *redrive) step(ctx context.Context) error {
	count := int64(redriveStepMax)
	if r.rate > 0 {
		count = min(count, max(r.rate/redriveSteps, 1))
	}
	if r.limit > 0 {
		count = min(count, r.limit-r.sum.Sent)
	}
	if count == 0 {
		return nil // A failed attempt has already reached the limit.
	}
	r.body.Limit, r.body.Until = new(int(count)), r.sum.Until
	a := &httpapi.Redriven{}
	err := r.Client().Call(context.WithoutCancel(ctx), "POST", r.path, r.body, a)
	if problem, ok := errors.AsType[*httpapi.Problem](err); ok && problem.Redriven != nil {
		a = problem.Redriven
	} else if err != nil {
		return err
	}
	if r.limit > 0 {
		r.bar.Add(a.Sent)
	} else {
		r.bar.Add(r.sum.Left - a.Left)
	}
	r.sum.Sent, r.sum.Others = r.sum.Sent+a.Sent, r.sum.Others+a.Others
	r.sum.Lost, r.sum.Left = r.sum.Lost+a.Lost, a.Left
	r.body.Cursor = a.NextCursor
	r.addNote(a, r.sum.Sent)
	return err
}
