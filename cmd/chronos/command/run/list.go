package run

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/timer/run"
)

const listHelp = `List the runs of a workflow queue, one partition after another. The states are:

  unstarted   has got a signal or a cancellation, but no start
  waiting     waiting for a time, a signal or its children
  active      ready for a worker, or held by one
  stalled     cannot go on until chronos run retry
  completed   ended with a result
  failed      ended with an error
  cancelled   ended after chronos run cancel
  terminated  ended by chronos run terminate

DUE is the time at which a run needs a worker. REASON says why it has stalled or failed, or why a
step or a turn is being retried. Within a partition, the order is that of the IDs, or with --state
alone that of the due or expiry times.`

// listDefault is the default of --count.
const listDefault = 100

func (s *runCommand) newList() *cobra.Command {
	var state, workflow, parent, prefix, cursor string
	var version int64
	count := listDefault
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "list QUEUE", Short: "List the runs of a workflow queue", Long: listHelp,
		Example: "  chronos run list billing --state stalled\n" +
			"  chronos run list billing --parent invoice-7 -o json | jq -r .id",
		Args: arguments("QUEUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if count < 1 {
				return usage.Errorf("--count is %d; want 1 or more", count)
			}
			query := url.Values{}
			for _, name := range []string{"state", "workflow", "version", "parent", "id-prefix"} {
				if f := cmd.Flags().Lookup(name); f.Changed {
					query.Set(strings.ReplaceAll(name, "-", "_"), f.Value.String())
				}
			}
			return s.list(cmd, args[0], query, cursor, count)
		},
	})
	flags := cmd.Flags()
	states := flagvalue.OneOf(&state, "unstarted", "waiting", "active", "stalled", "completed",
		"failed", "cancelled", "terminated")
	states.Kind = "state"
	flags.Var(states, "state", "only runs in this state")
	flags.Var(flagvalue.Name(&workflow), "workflow", "only runs of this workflow")
	flags.Var(flagvalue.Integer(&version, 1, math.MaxInt32), "version",
		"only runs that began or restarted with this version of their workflow")
	flags.Var(flagvalue.Name(&parent), "parent", "only the children of the run with this ID")
	flags.Var(flagvalue.Name(&prefix), "id-prefix", "only runs whose IDs begin with this text")
	flags.IntVarP(&count, "count", "n", count, "maximum number of runs to list (alias: --limit)")
	commonflag.LimitAsCount(flags)
	flags.StringVar(&cursor, "cursor", "", "continue from the cursor that a previous list printed")
	return cmd
}

// eachRun calls visit for up to count runs from a cursor on, and returns the next cursor, if any.
func (s *runCommand) eachRun(
	ctx context.Context, queue string, query url.Values, cursor string, count int,
	visit func(*httpapi.Run) error,
) (string, error) {
	for {
		query.Set("limit", strconv.Itoa(min(count, run.EntriesMax)))
		if cursor != "" {
			query.Set("cursor", cursor)
		}
		var page httpapi.RunList
		err := s.Request(ctx, "GET", queuePath(queue, "runs?")+query.Encode(), nil, &page)
		for i := 0; i < len(page.Runs) && err == nil; i++ {
			err = visit(&page.Runs[i])
		}
		cursor, count = page.Next, count-len(page.Runs)
		if err != nil || cursor == "" || count <= 0 {
			return cursor, err
		}
	}
}

func (s *runCommand) list(
	cmd *cobra.Command, queue string, query url.Values, cursor string, count int,
) error {
	p := s.Printer(cmd)
	rows := [][]string{
		{"ID", "WORKFLOW", "VERSION", "PARENT", "STATE", "STARTED", "DUE", "PROGRESS", "REASON"},
	}
	next, err := s.eachRun(cmd.Context(), queue, query, cursor, count, func(r *httpapi.Run) error {
		if p.JSON {
			return p.Object(r)
		}
		rows = append(rows, listRow(r))
		return nil
	})
	switch {
	case err != nil || p.JSON:
	case len(rows) == 1:
		err = p.Result(nil, "there are no such runs")
	default:
		err = p.Table(rows)
	}
	if err == nil && next != "" {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"there may be more runs: raise --count, or continue with --cursor %s\n", output.Graphic(next))
	}
	return err
}

func listRow(r *httpapi.Run) []string {
	row := []string{
		output.NameCell(r.ID), "", "", "", string(r.State), timeText(r.StartedMs), timeText(r.DueMs),
		dataCell(r.Progress), "",
	}
	if r.Workflow != "" {
		row[1] = output.NameCell(r.Workflow)
	}
	if r.Version != 0 {
		row[2] = strconv.Itoa(int(r.Version))
	}
	if r.Parent != "" {
		row[3] = output.NameCell(r.Parent)
	}
	if r.Reason != "" {
		row[8] = reasonCell(r.Reason)
	}
	return withDashes(row)
}

// reasonCell keeps the beginning of a long reason, which names the call and its error. Only a bare
// traceback of Python has its cause at the end.
func reasonCell(reason string) string {
	first, _, _ := strings.Cut(reason, "\n")
	cell := output.ReasonCell(reason)
	if cell == visible(reason) || strings.Contains(first, "Traceback (most recent call last)") {
		return cell
	}
	return output.NameCell(first)
}

func withDashes(row []string) []string {
	for i, cell := range row {
		row[i] = cmp.Or(cell, "-")
	}
	return row
}
