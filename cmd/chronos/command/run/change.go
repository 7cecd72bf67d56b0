package run

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/timer/run"
)

const cancelHelp = `Ask a run to stop.

A running step finishes. The workflow then stops at its next call, and its undos run. The run
therefore ends only after a worker has got it. chronos run terminate ends a run without a worker.`

const terminateHelp = `End a run at once, without a worker and without its undos.

A running step is not stopped, but its outcome is not stored. The run's open children are cancelled.
To let the workflow undo its work, use chronos run cancel.`

const deleteHelp = `Delete a run with its result, before the queue's retention does. Its ID can then
start a new run.

The run must have ended or be unstarted, and have no open children.`

const retryHelp = `Give a stalled run to the workers again, or all stalled runs with --stalled.

A run stalls when its job has failed the last attempt, for example because of a bug in the workflow.
chronos run show has the reason. The run goes on after its stored calls. A failed run has ended, and
cannot be retried.`

// change is a command that changes one run.
type change struct {
	*runCommand
	request  request
	done     string // begins the output
	isDryRun bool
}

// complete gives cmd what it lacks for a change of the run in its arguments.
func (c *change) complete(cmd *cobra.Command) *cobra.Command {
	if cmd.RunE == nil {
		cmd.Use, cmd.Args, cmd.RunE = string(c.request.Op)+" QUEUE ID", arguments("QUEUE", "ID"), c.run
	}
	flags := c.NewHTTPCommand(cmd).Flags()
	if op := c.request.Op; op == run.OpCancel || op == run.OpTerminate {
		flags.StringVar(&c.request.Reason, "reason", "", "a text that chronos run show prints")
	}
	commonflag.DryRun(flags, &c.isDryRun)
	commonflag.AcceptYes(flags)
	return cmd
}

func (c *change) run(cmd *cobra.Command, args []string) error {
	p, r := c.Printer(cmd), c.request
	r.ID = args[1]
	if c.isDryRun {
		found, err := c.get(cmd.Context(), args[0], r.ID, url.Values{})
		if err != nil {
			return err
		}
		return p.Result(previewed{found, true}, "would try to %s: %s, which is %s\n%s", r.Op,
			visible(r.ID), found.State, commonflag.NothingChanged)
	}
	switch a, err := c.sendOne(cmd.Context(), args[0], r); {
	case r.Op == run.OpRetry && a.Outcome == run.Refused:
		return fmt.Errorf("%w%s", err, c.adviceOnChildren(cmd, args[0], r.ID))
	case err != nil:
		return err
	case a.Outcome == run.Duplicate:
		return p.Result(a, "already %s: %s; nothing was changed", c.done, visible(r.ID))
	default:
		return p.Result(a, "%s: %s", c.done, visible(r.ID))
	}
}

// adviceOnChildren returns "" unless the run is known to have stalled children.
func (s *runCommand) adviceOnChildren(cmd *cobra.Command, queue, id string) string {
	r, err := s.get(cmd.Context(), queue, id, url.Values{})
	if err != nil || r.StalledChildren == 0 {
		return ""
	}
	return fmt.Sprintf("; its stalled children: %d; retry them by their IDs, or all stalled runs "+
		"with chronos run retry %s --stalled", r.StalledChildren, visible(queue))
}

func (s *runCommand) newChange(op run.Op, done string) *change {
	return &change{runCommand: s, request: request{Op: op}, done: done}
}

// previewed is the JSON output of a dry run for one run.
type previewed struct {
	httpapi.Run
	DryRun bool `json:"dry_run"`
}

func (s *runCommand) newCancel() *cobra.Command {
	return s.newChange(run.OpCancel, "asked to stop").complete(&cobra.Command{
		Short: "Ask a run to stop, and let it undo its work", Long: cancelHelp,
		Example: "  chronos run cancel billing invoice-7 --reason 'the invoice was withdrawn'",
	})
}

func (s *runCommand) newTerminate() *cobra.Command {
	return s.newChange(run.OpTerminate, "terminated").complete(&cobra.Command{
		Short: "End a run at once, without a worker", Long: terminateHelp,
		Example: "  chronos run terminate billing invoice-7 --reason 'started by mistake'",
	})
}

func (s *runCommand) newDelete() *cobra.Command {
	return s.newChange(run.OpDelete, "deleted").complete(&cobra.Command{
		Short: "Delete a run that has ended", Long: deleteHelp,
		Example: "  chronos run delete billing invoice-7",
	})
}

func (s *runCommand) newRetry() *cobra.Command {
	c, isAll, workflow := s.newChange(run.OpRetry, "retried"), false, ""
	cmd := c.complete(&cobra.Command{
		Use:   "retry QUEUE (ID | --stalled)",
		Short: "Retry one stalled run or all of them", Long: retryHelp,
		Example: "  chronos run retry billing invoice-7\n" +
			"  chronos run retry billing --stalled --workflow dunning --dry-run",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case isAll && len(args) == 1:
				return arguments("QUEUE")(cmd, args)
			case isAll || len(args) != 2:
				return usage.Errorf("%s requires QUEUE, and either ID or --stalled", cmd.CommandPath())
			case workflow != "":
				return usage.Errorf("--workflow selects many runs; leave out either it or the ID")
			}
			return arguments("QUEUE", "ID")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if isAll {
				return s.retryStalled(cmd, args[0], workflow, c.isDryRun)
			}
			return c.run(cmd, args)
		},
	})
	cmd.Flags().BoolVar(&isAll, "stalled", false, "retry all stalled runs")
	cmd.Flags().Var(flagvalue.Name(&workflow), "workflow",
		"with --stalled, retry only the runs of this workflow")
	return cmd
}

// retried is the JSON output of chronos run retry --stalled.
type retried struct {
	DryRun  bool `json:"dry_run"`
	Matched int  `json:"matched"`
	Changed int  `json:"changed"`
}

// retryStalled lists all runs before it retries any, because a run may stall again at once.
func (s *runCommand) retryStalled(cmd *cobra.Command, queue, workflow string, isDryRun bool) error {
	var all []request
	query := url.Values{"state": {string(run.Stalled)}}
	if workflow != "" {
		query.Set("workflow", workflow)
	}
	_, err := s.eachRun(cmd.Context(), queue, query, "", math.MaxInt, func(r *httpapi.Run) error {
		all = append(all, request{Op: run.OpRetry, ID: r.ID})
		return nil
	})
	if err != nil {
		return err
	}
	p, sum := s.Printer(cmd), retried{DryRun: isDryRun, Matched: len(all)}
	if isDryRun {
		return p.Result(sum, "would retry: %s\n%s", output.CountOf(sum.Matched, "stalled run"),
			commonflag.NothingChanged)
	}
	var firstRefusal error
	refused := 0
	for part := range slices.Chunk(all, run.EntriesMax) {
		var results []httpapi.RunResult
		if results, err = s.send(cmd.Context(), queue, part); err != nil {
			err = fmt.Errorf("%w; run the command again for the remaining runs", err)
			break
		}
		for _, r := range results {
			switch r.Outcome {
			case run.Done:
				sum.Changed++
			case run.Refused, run.Ended, run.Unknown: // It is no longer stalled.
			default:
				refused, firstRefusal = refused+1, cmp.Or(firstRefusal, refusal(run.OpRetry, r))
			}
		}
	}
	if err == nil && refused > 0 {
		err = fmt.Errorf("%w; still stalled: %s", firstRefusal, output.CountOf(refused, "run"))
	}
	return errors.Join(err, p.Result(sum, "retried: %s", output.CountOf(sum.Changed, "stalled run")))
}
