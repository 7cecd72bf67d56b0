package queue

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const jobsHelp = `List the jobs of a share group that have not succeeded. The states are:

  ready     available to the next worker
  running   held by a worker
  retrying  failed, and waiting for its retry
  blocked   waiting for an earlier job with the same key
  dead      failed permanently, and neither redriven nor dropped

The first three columns identify a job for chronos share job, retry and drop. ID is its schedule ID.
FAILURE is the worker's reason for the last failed attempt, if the server knows it.`

const (
	// listDefault is the default of --count, and pageMax is the largest page of the HTTP API.
	listDefault, pageMax = 100, 1000
)

var listTitles = []string{
	"TOPIC", "PARTITION", "OFFSET", "STATE", "ATTEMPTS", "NEXT ATTEMPT", "KEY", "ID", "OWNER",
	"FAILURE",
}

func (s *shareCommand) newJobs() *cobra.Command {
	var f jobFilter
	var state stateFlag
	count, cursor, hasValues := listDefault, "", false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "jobs GROUP",
		Short: "List the unfinished and dead jobs of a share group",
		Long:  jobsHelp,
		Example: "  chronos share jobs mailers --state retrying,dead\n" +
			"  chronos share jobs mailers --key customer-7 -o json | jq .failure",
		Args: oneNamedGroup,
		RunE: func(cmd *cobra.Command, args []string) error {
			selected, err := f.selected()
			states, stateErr := state.selected()
			switch {
			case err != nil || stateErr != nil:
				return cmp.Or(err, stateErr)
			case count < 1:
				return usage.Errorf("--count is %d; want 1 or more", count)
			}
			query := queryOf(selected)
			if len(states) > 0 {
				query.Set("state", strings.Join(states, ","))
			}
			if hasValues {
				query.Set("values", "true")
			}
			return s.list(cmd, args[0], query, cursor, count)
		},
	})
	state.register(cmd.Flags(), "ready, running, retrying, blocked, dead")
	f.register(cmd.Flags())
	cmd.Flags().BoolVar(&hasValues, "values", false, "also show the beginning of each value")
	cmd.Flags().IntVarP(&count, "count", "n", count, "maximum number of jobs to list (alias: --limit)")
	commonflag.LimitAsCount(cmd.Flags())
	cmd.Flags().StringVar(&cursor, "cursor", "",
		"continue from the cursor that a previous list printed")
	return cmd
}

// eachJob calls visit for up to count jobs from a cursor on, and returns the last page.
func (s *shareCommand) eachJob(
	ctx context.Context, group string, query url.Values, cursor string, count int,
	visit func(*httpapi.Job) error,
) (httpapi.JobPage, error) {
	for {
		query.Set("limit", strconv.Itoa(min(count, pageMax)))
		if cursor != "" {
			query.Set("cursor", cursor)
		}
		var page httpapi.JobPage
		err := s.Request(ctx, "GET", httpapi.SharePath(group)+"/jobs?"+query.Encode(), nil, &page)
		for i := 0; i < len(page.Jobs) && err == nil; i++ {
			err = visit(&page.Jobs[i])
		}
		cursor, count = page.NextCursor, count-len(page.Jobs)
		if err != nil || cursor == "" || count <= 0 {
			return page, err
		}
	}
}

func (s *shareCommand) list(
	cmd *cobra.Command, group string, query url.Values, cursor string, count int,
) error {
	p, rows := s.Printer(cmd), [][]string{listTitles}
	hasValues := query.Has("values")
	if hasValues {
		rows[0] = append(slices.Clone(listTitles), "VALUE")
	}
	var hints []string
	last, err := s.eachJob(cmd.Context(), group, query, cursor, count, func(j *httpapi.Job) error {
		if p.JSON {
			return p.Object(j)
		}
		if j.Hint != "" && !slices.Contains(hints, j.Hint) {
			hints = append(hints, j.Hint)
		}
		row := listRow(j)
		if hasValues {
			row = append(row, cmp.Or(output.Cell(j.Value, j.ValueBase64), "-"))
		}
		rows = append(rows, row)
		return nil
	})
	switch {
	case err != nil || p.JSON:
	case len(rows) == 1:
		var explained httpapi.JobPage
		query.Set("explain", "true")
		if query.Has("id") || query.Has("id_base64") {
			// After an error, the result only lacks the note.
			_ = s.Client().Call(cmd.Context(), "GET", httpapi.SharePath(group)+"/jobs?"+query.Encode(),
				nil, &explained)
		}
		err = p.Result(nil, "there are no such jobs%s", output.NoteLine(explained.Note))
	default:
		err = p.Table(rows)
		p.Warn(hints...)
	}
	if err == nil && last.HidesDeadLetters {
		fmt.Fprintln(cmd.ErrOrStderr(), "dead jobs are left out: you lack Read on the dead-letter topic")
	}
	if err == nil && last.NextCursor != "" {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"there may be more jobs: raise --count, or continue with --cursor %s\n", last.NextCursor)
	}
	return err
}

func listRow(j *httpapi.Job) []string {
	row := []string{
		output.NameCell(j.Topic), fmt.Sprint(j.Partition), fmt.Sprint(j.Offset),
		httpapi.StateName(j.State), fmt.Sprint(j.Attempts), timeText(j.NextAttemptMs),
		output.Cell(j.Key, j.KeyBase64), output.Cell(j.ID, j.IDBase64), "", "",
	}
	if o := j.Owner; o != nil && o.ClientHost != "" {
		row[8] = output.Cell(&o.ClientID, nil) + output.Cell(&o.ClientHost, nil)
	} else if o != nil {
		row[8] = output.Cell(&o.MemberID, nil)
	}
	if j.Failure != "" {
		row[9] = output.ReasonCell(j.Failure)
	}
	for i, cell := range row {
		row[i] = cmp.Or(cell, "-")
	}
	return row
}
