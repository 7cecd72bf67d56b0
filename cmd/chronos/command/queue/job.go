package queue

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/log/clock"
)

const retryHelp = `Retry one job now, or all retrying jobs that the flags select.

A retrying job becomes ready, and keeps its attempts. A dead job that is named by its place or by
--id is redriven for this group: it is appended to its partition as a new record, and leaves the
list of dead jobs. A job that is running or blocked cannot be retried. The output counts the
running, blocked and dead jobs that match, and that the command leaves out.`

const dropHelp = `Drop one job, or all jobs that the flags select. The group never delivers them
again.

No later redrive sends a dropped dead job, although its dead letter stays in the dead-letter topic.
The flags select dead jobs only if --state names them. A running job that they select finishes its
attempt, and is dropped if that fails. The command asks before it drops the jobs of a selection.`

// checkJob checks the arguments GROUP TOPIC PARTITION OFFSET.
func checkJob(cmd *cobra.Command, args []string) error {
	if len(args) != 4 || slices.Contains(args, "") {
		return usage.Errorf("%s requires GROUP TOPIC PARTITION OFFSET, such as: mailers mails 0 1042; "+
			"chronos share jobs lists them", cmd.CommandPath())
	}
	for i, name := range []string{"PARTITION", "OFFSET"} {
		if _, err := strconv.ParseUint(args[2+i], 10, 63); err != nil {
			return usage.Errorf("%s is %.40q; want a whole number from 0 on", name, args[2+i])
		}
	}
	return nil
}

// requestJob sends a request about the job that args name.
func (s *shareCommand) requestJob(
	ctx context.Context, method string, args []string, verb string, into any,
) error {
	path := httpapi.JobPath(args[0], args[1], args[2], args[3]) + verb
	return s.Request(ctx, method, path, nil, into)
}

func placeOf(args []string) string {
	return fmt.Sprintf("%s-%s offset %s", output.Visible(&args[1], nil), args[2], args[3])
}

// newChange completes a command whose RunE changes one job. With only GROUP, the command changes
// the jobs that its flags select.
func (s *shareCommand) newChange(b *bulk, cmd *cobra.Command) *cobra.Command {
	change := cmd.RunE
	withTopic := func(args []string) []string { // --topic can replace the argument.
		if len(args) == 0 || !cmd.Flags().Changed("topic") {
			return args
		}
		return slices.Insert(slices.Clone(args), 1, b.filter.topic)
	}
	cmd.Use = b.verb + " GROUP [TOPIC PARTITION OFFSET]"
	cmd.Example = "  chronos share " + b.verb + " mailers mails 0 1042\n" +
		"  chronos share " + b.verb + " mailers --failure timeout --dry-run"
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return oneNamedGroup(cmd, args)
		}
		for _, name := range selectingFlags {
			if cmd.Flags().Changed(name) {
				return usage.Errorf("--%s selects many jobs; leave out either it or the job's place", name)
			}
		}
		return checkJob(cmd, withTopic(args))
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return b.runSelected(cmd, args[0])
		}
		if args = withTopic(args); !b.body.DryRun {
			return change(cmd, args)
		}
		var j httpapi.Job
		if err := s.requestJob(cmd.Context(), "GET", args, "", &j); err != nil {
			return err
		}
		return s.Printer(cmd).Result(j, "would try to %s: %s, which is %s\n%s", b.verb, placeOf(args),
			httpapi.StateName(j.State), commonflag.NothingChanged)
	}
	b.registerFilter(s.NewHTTPCommand(cmd).Flags())
	return cmd
}

func (s *shareCommand) newRetry() *cobra.Command {
	return s.newChange(&bulk{shareCommand: s, verb: "retry"}, &cobra.Command{
		Short: "Retry one job or many jobs now", Long: retryHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			var a httpapi.JobResponse
			switch err := s.requestJob(cmd.Context(), "POST", args, "/retry", &a); {
			case err != nil:
				return err
			case !a.Done:
				return s.Printer(cmd).Result(a, "not retried: %s", output.Graphic(a.Reason))
			case a.State == "dead":
				return s.Printer(cmd).Result(a, "redriven: %s", placeOf(args))
			}
			return s.Printer(cmd).Result(a, "ready: %s", placeOf(args))
		},
	})
}

func (s *shareCommand) newDrop() *cobra.Command {
	return s.newChange(&bulk{shareCommand: s, verb: "drop"}, &cobra.Command{
		Short: "Drop one job or many jobs, so that they never run", Long: dropHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			var a httpapi.JobResponse
			if err := s.requestJob(cmd.Context(), "DELETE", args, "", &a); err != nil {
				return err
			}
			return s.Printer(cmd).Result(a, "dropped: %s, which was %s", placeOf(args),
				httpapi.StateName(a.State))
		},
	})
}

// newestPlace returns GROUP TOPIC PARTITION OFFSET of the newest job with the ID that f selects.
// args are GROUP, and perhaps TOPIC.
func (s *shareCommand) newestPlace(
	ctx context.Context, f *jobFilter, args []string,
) ([]string, error) {
	selected, err := f.selected()
	if err != nil {
		return nil, err
	}
	if len(args) > 1 {
		selected.Topic = &args[1]
	}
	var newest *httpapi.Job
	last, err := s.eachJob(ctx, args[0], queryOf(selected), "", math.MaxInt,
		func(j *httpapi.Job) error {
			if newest == nil || isNewer(j, newest) {
				newest = j
			}
			return nil
		})
	switch {
	case err != nil:
		return nil, err
	case newest != nil:
		return []string{
			args[0], newest.Topic, fmt.Sprint(newest.Partition), fmt.Sprint(newest.Offset),
		}, nil
	case last.HidesDeadLetters:
		return nil, fmt.Errorf("no unfinished job has the ID %q; dead jobs are left out, because you "+
			"lack Read on the dead-letter topic", f.id)
	}
	return nil, fmt.Errorf("no unfinished or dead job has the ID %q; chronos schedule history shows "+
		"whether it is still scheduled or has succeeded", f.id)
}

// isNewer prefers offsets, because producers choose the timestamps.
func isNewer(a, b *httpapi.Job) bool {
	if a.Topic == b.Topic && a.Partition == b.Partition {
		return a.Offset > b.Offset
	}
	return a.TimestampMs > b.TimestampMs
}

func (s *shareCommand) newShow() *cobra.Command {
	var f jobFilter
	isRaw := false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "job GROUP (TOPIC PARTITION OFFSET | --id ID)",
		Example: "  chronos share job mailers mails 0 1042\n" +
			"  chronos share job mailers --id invoice-2",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case !cmd.Flags().Changed("id"):
				return checkJob(cmd, args)
			case len(args) > 2:
				return usage.Errorf("give either --id or the job's place, not both")
			}
			return oneNamedGroup(cmd, args[:min(len(args), 1)])
		},
		Short: "Show one job with its value and headers",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cmd.Flags().Changed("id") {
				if args, err = s.newestPlace(cmd.Context(), &f, args); err != nil {
					return err
				}
			}
			var j httpapi.Job
			if err := s.requestJob(cmd.Context(), "GET", args, "", &j); err != nil {
				return err
			}
			p := s.Printer(cmd)
			switch {
			case isRaw && p.JSON:
				return commonflag.ErrRawAsJSON
			case isRaw && j.RecordDeleted:
				return fmt.Errorf("the record of %s was deleted", placeOf(args))
			case isRaw:
				value, err := httpapi.Octets{Text: j.Value, Base64: j.ValueBase64}.Bytes("value")
				if err == nil {
					_, err = p.Out.Write(value)
				}
				return err
			case p.JSON:
				return p.Object(j)
			}
			return printJob(p, &j)
		},
	})
	f.flags = cmd.Flags()
	f.flags.StringVar(&f.id, "id", "", "show the newest unfinished or dead job with this schedule ID")
	cmd.Flags().BoolVar(&isRaw, "raw", false, "print only the raw bytes of the value")
	return commonflag.TopicArgument(cmd, 1)
}

// timeText returns "" for a time that the response does not have.
func timeText(ms clock.UnixMs) string {
	if ms <= 0 {
		return ""
	}
	return output.Timestamp(ms)
}

func printJob(p *output.Printer, j *httpapi.Job) error {
	var rows [][]string
	add := func(name, text string) {
		if text != "" {
			rows = append(rows, []string{name, text})
		}
	}
	add("topic", output.NameCell(j.Topic))
	add("partition", fmt.Sprint(j.Partition))
	add("offset", fmt.Sprint(j.Offset))
	add("state", httpapi.StateName(j.State))
	add("attempts", fmt.Sprint(j.Attempts))
	add("next attempt", timeText(j.NextAttemptMs))
	if o := j.Owner; o != nil {
		add("member", output.Visible(&o.MemberID, nil))
		if o.ClientHost != "" {
			add("client", output.Visible(&o.ClientID, nil))
			add("host", output.Visible(&o.ClientHost, nil))
		}
	}
	add("lock ends", timeText(j.LockEndMs))
	if j.Hint != "" {
		add("hint", output.Graphic(j.Hint))
	}
	name := "failure"
	for _, line := range output.VisibleLines(j.Failure) {
		rows, name = append(rows, []string{name, line}), ""
	}
	if d := j.DeadLetter; d != nil {
		add("dead since", timeText(d.AtMs))
		add("dead letter",
			fmt.Sprintf("%s-%d offset %d", output.NameCell(d.Topic), d.Partition, d.Offset))
		if d.Unconfirmed {
			add("redrive", "unconfirmed: a redrive may have sent this job")
		}
	}
	add("timestamp", timeText(j.TimestampMs))
	add("deadline", timeText(j.DeadlineMs))
	add("id", output.Visible(j.ID, j.IDBase64))
	add("key", output.Visible(j.Key, j.KeyBase64))
	for _, h := range j.Headers {
		if h.Name == deadletter.HeaderReason && h.Value != nil && *h.Value == j.Failure {
			continue // The failure above has the same text.
		}
		add("header", output.Visible(&h.Name, nil)+"="+output.Visible(h.Value, h.ValueBase64))
	}
	if err := p.Table(rows); err != nil {
		return err
	}
	if j.RecordDeleted {
		return p.Result(nil, "the record was deleted")
	}
	return p.Value(j.Value, j.ValueBase64)
}
