package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const purgeHelp = `Drop all unfinished jobs of a queue, while its workers stay connected.

A running job finishes its attempt, and is dropped if that fails. Workers can start jobs while the
command runs; to prevent that, pause the queue. It drops only the jobs that its question has
counted. With --yes, it may also drop jobs that arrive meanwhile.

Dead jobs stay, unless --dead is given. Scheduled jobs belong to the topic, and stay too; chronos
schedule cancel cancels them. No record is deleted, so other groups are not affected.`

// selectingFlags are the flags that make no sense for a single job.
var selectingFlags = []string{
	"state", "partition", "offset", "key", "key-base64", "id", "failure", "all",
}

// bulk is one run of a command that retries or drops many jobs.
type bulk struct {
	*shareCommand
	verb   string
	filter jobFilter
	state  stateFlag
	yes    bool
	body   httpapi.JobSelection
}

// bulkResult is the JSON output.
type bulkResult struct {
	DryRun bool `json:"dry_run"`
	httpapi.JobsChanged
}

func (b *bulk) registerFilter(flags *pflag.FlagSet) {
	if b.verb == "drop" {
		b.state.register(flags, "ready, running, retrying, blocked, dead")
	} else {
		b.state.register(flags, "retrying, and with --id also dead")
	}
	b.filter.register(flags)
	flags.BoolVar(&b.body.All, "all", false, "select all jobs, without a filter")
	b.registerGuards(flags)
}

func (b *bulk) registerGuards(flags *pflag.FlagSet) {
	commonflag.DryRun(flags, &b.body.DryRun)
	commonflag.Yes(flags, &b.yes)
}

// runSelected changes the jobs that the flags select.
func (b *bulk) runSelected(cmd *cobra.Command, group string) (err error) {
	b.body.JobFilter, err = b.filter.selected()
	if err != nil {
		return err
	}
	b.body.States, err = b.state.selected()
	if err != nil {
		return err
	}
	// A topic alone is what remains of a single job whose partition and offset were forgotten.
	if b.body.JobFilter == (httpapi.JobFilter{Topic: b.body.Topic}) && b.body.States == nil &&
		!b.body.All {
		return usage.Errorf("%s requires the place of a job, a filter such as --key, or --all; "+
			"chronos %s jobs lists the jobs", cmd.CommandPath(), cmd.Parent().Name())
	}
	return b.run(cmd, group)
}

func (b *bulk) run(cmd *cobra.Command, group string) error {
	preview := func(p *output.Printer) (token string, _ error) {
		r, token, err := b.steps(cmd.Context(), group, httpapi.Confirmation{DryRun: true})
		if err != nil {
			return "", err
		}
		return token, p.Result(r, "would %s: %s%s", b.verb, jobsText(r.Matched-r.Running, r.Running),
			r.remarks(b.verb))
	}
	switch p := b.Printer(cmd); {
	case b.body.DryRun:
		if _, err := preview(p); err != nil {
			return err
		}
		return commonflag.EndDryRun(p)
	case b.verb != "drop" || b.yes:
		return b.apply(cmd, group, nil)
	}
	return commonflag.Change[string]{
		Preview: func(p *output.Printer) (string, string, error) {
			token, err := preview(p)
			if err == nil && token == "" {
				err = httpapi.ErrNoToken
			}
			return token, "Drop these jobs from " + output.Visible(&group, nil) + "?", err
		},
		Apply: func(token string) error { return b.apply(cmd, group, &token) },
	}.Confirm(cmd)
}

// apply changes the jobs. token is nil without a preview.
func (b *bulk) apply(cmd *cobra.Command, group string, token *string) error {
	p := b.Printer(cmd)
	r, _, err := b.steps(cmd.Context(), group, httpapi.Confirmation{Preview: token})
	if err != nil && r.Matched == 0 {
		return err
	} else if err != nil {
		err = fmt.Errorf("%w; run the command again for the remaining jobs", err)
	}
	done := map[string]string{"retry": "ready", "drop": "dropped"}[b.verb]
	return errors.Join(err, p.Result(r, "%s: %s%s", done, jobsText(r.Changed, r.Running),
		r.remarks(b.verb)))
}

// remarks returns the lines about the dead jobs, and about those that the command leaves alone.
func (r *bulkResult) remarks(verb string) (text string) {
	if r.Redriven > 0 {
		text = fmt.Sprintf("\nof these, dead and now redriven: %d", r.Redriven)
	}
	var left []string
	for i, count := range []int{r.LeftOut.Running, r.LeftOut.Blocked, r.LeftOut.Dead} {
		if count > 0 {
			left = append(left, fmt.Sprint(count, " ", [...]string{"running", "blocked", "dead"}[i]))
		}
	}
	if len(left) > 0 {
		text += "\nleft out: " + strings.Join(left, ", ")
	}
	if r.LeftOut.Dead > 0 && r.Note == "" {
		text += map[string]string{
			"retry": "; chronos queue redrive sends dead jobs", "drop": "; --state dead drops dead jobs",
		}[verb]
	}
	return text + output.NoteLine(r.Note)
}

func jobsText(jobs, running int) string {
	text := output.CountOf(int64(jobs), "job")
	if running > 0 {
		text += fmt.Sprintf("; %d running, without a retry", running)
	}
	return text
}

// steps sends requests until the last one, and returns their sum, and a dry run's token.
func (b *bulk) steps(
	ctx context.Context, group string, how httpapi.Confirmation,
) (sum bulkResult, token string, _ error) {
	body := b.body
	body.Confirmation, sum.DryRun = how, how.DryRun
	for {
		var a httpapi.JobsChanged
		if err := b.Request(ctx, "POST", httpapi.SharePath(group)+"/jobs/"+b.verb, body, &a); err != nil {
			return sum, "", err
		}
		sum.Matched, sum.Changed = sum.Matched+a.Matched, sum.Changed+a.Changed
		sum.Redriven, sum.LeftOut.Dead = sum.Redriven+a.Redriven, sum.LeftOut.Dead+a.LeftOut.Dead
		sum.LeftOut.Running += a.LeftOut.Running
		sum.LeftOut.Blocked += a.LeftOut.Blocked
		if sum.Matched == 0 || a.Note != "" && a.Matched > 0 {
			sum.Note = a.Note
		}
		sum.Running, body.Cursor = sum.Running+a.Running, a.NextCursor
		if body.Cursor == "" {
			return sum, a.Preview, nil
		}
	}
}

// newPurge returns the command that drops all jobs of a group, or of its --topic.
func (s *shareCommand) newPurge() *cobra.Command {
	b, topic, hasDead := &bulk{shareCommand: s, verb: "drop"}, "", false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "purge GROUP", Short: "Drop all unfinished jobs", Long: purgeHelp, Args: oneNamedGroup,
		Example: "  chronos queue purge mails --dry-run\n  chronos queue purge mails --dead --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			b.body.All = true
			if cmd.Flags().Changed("topic") {
				b.body.Topic = &topic
			}
			if hasDead {
				b.body.States = []string{"ready", "running", "retrying", "blocked", "dead"}
			}
			if err := b.run(cmd, args[0]); err != nil {
				return err
			}
			s.noteScheduled(cmd, cmp.Or(topic, args[0]))
			return nil
		},
	})
	cmd.Flags().BoolVar(&hasDead, "dead", false, "also drop the dead jobs")
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "drop only the jobs of this topic")
	b.registerGuards(cmd.Flags())
	return cmd
}

// noteScheduled says that jobs are still to come. It is silent if its request fails.
func (s *shareCommand) noteScheduled(cmd *cobra.Command, topic string) {
	var counts httpapi.Counts
	path := "/v1/schedules/count?topic=" + url.QueryEscape(topic)
	if s.Client().Call(cmd.Context(), "GET", path, nil, &counts) == nil && counts.Pending > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "kept: %s; chronos schedule cancel --topic %s cancels them\n",
			output.CountOf(counts.Pending, "scheduled job"), topic)
	}
	if len(counts.Offline) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: uncounted scheduled jobs may remain, because %s; see "+
			"chronos doctor\n", output.Graphic(counts.Offline.Clause()))
	}
	if counts.Lagging {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: uncounted scheduled jobs may remain, because %s\n",
			httpapi.LagClause)
	}
}
