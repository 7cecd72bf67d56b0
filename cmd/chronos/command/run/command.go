package run

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const runHelp = `Start, inspect and control the runs of workflows.

A run is one execution of a workflow, and has an ID. It belongs to a queue that was created with
chronos queue create --workflows. The workers of a client library execute it.

The commands use the server's HTTP API (--http). In a cluster, any broker can serve the requests.

Exit codes: 0 on success, 1 if the server rejects the request or is unreachable, 2 if the command
line is invalid.`

// runCommand holds the state that the subcommands have in common.
type runCommand struct {
	remote.Command
	clock clock.Clock
}

// New returns the chronos run command.
func New(c clock.Clock) *cobra.Command {
	s := &runCommand{remote.New(c), c}
	return usage.Parent("run", "Manage the runs of workflows: start, signal, list, show and more",
		runHelp, s.newStart(), s.newSignal(), s.newCancel(), s.newRetry(), s.newTerminate(),
		s.newDelete(), s.newShow(), s.newResult(), s.newList())
}

// arguments requires one argument for each name. An empty one usually comes from an unset shell
// variable.
func arguments(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != len(names) {
			return usage.Errorf("%s requires %s", cmd.CommandPath(), strings.Join(names, " "))
		}
		if i := slices.Index(args, ""); i >= 0 {
			return usage.Errorf("%s is empty", names[i])
		}
		return nil
	}
}

func queuePath(queue, action string) string {
	return "/v1/queues/" + url.PathEscape(queue) + "/" + action
}

// get reads a run. query has the parameters besides its ID.
func (s *runCommand) get(
	ctx context.Context, queue, id string, query url.Values,
) (r httpapi.Run, _ error) {
	query.Set("id", id)
	err := s.Request(ctx, "GET", queuePath(queue, "run?")+query.Encode(), nil, &r)
	return r, err
}

func visible(text string) string { return output.Visible(&text, nil) }

// timeText returns "" for a time that the response does not have.
func timeText(ms clock.UnixMs) string {
	if ms <= 0 {
		return ""
	}
	return output.Timestamp(ms)
}
