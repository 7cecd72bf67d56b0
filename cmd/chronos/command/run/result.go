package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer/run"
)

const resultHelp = `Wait until a run has ended, and print its result as JSON.

The command also waits for a run that has not started yet, and for a stalled one. It warns of both.
With -o json, it prints the whole run once that has ended, in whichever state.

Exit codes: 0 if the run has completed; 1 if it has ended in another way, if the timeout has passed,
or if the server rejects the request or is unreachable; 2 if the command line is invalid.`

const (
	// pollMax is the wait of one request. It is shorter than the limits of the server and the client.
	pollMax    = 20 * time.Second
	timeoutMax = 3650 * 24 * time.Hour
)

func (s *runCommand) newResult() *cobra.Command {
	var timeout time.Duration
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "result QUEUE ID", Short: "Wait for the result of a run", Long: resultHelp,
		Example: "  chronos run result billing invoice-7 --timeout 5m",
		Args:    arguments("QUEUE", "ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, limit := s.Printer(cmd), timeoutMax
			if cmd.Flags().Changed("timeout") {
				limit = timeout
			}
			r, err := s.await(cmd.Context(), p, args[0], args[1], limit)
			if err != nil {
				return err
			}
			if r.State == run.Completed || p.JSON {
				err = p.Result(r, "%s", dataText(r.Result))
			}
			return errors.Join(err, failureOf(&r))
		},
	})
	cmd.Flags().Var(flagvalue.Duration(&timeout, 0, timeoutMax), "timeout",
		"how long to wait; 0 looks only once (default: no limit)")
	cmd.Flags().Lookup("timeout").DefValue = "0" // --help omits a zero default.
	return cmd
}

// await returns a run that has ended. Its first request does not wait, so that a misspelled ID gets
// its warning at once.
func (s *runCommand) await(
	ctx context.Context, p *output.Printer, queue, id string, timeout time.Duration,
) (httpapi.Run, error) {
	end, warned := s.clock.Elapsed()+timeout, ""
	for query := (url.Values{}); ; {
		r, err := s.get(ctx, queue, id, query)
		problem, _ := errors.AsType[*httpapi.Problem](err)
		isUnknown := problem != nil && strings.HasSuffix(problem.Type, ":unknown-run")
		if err != nil && !isUnknown || r.State.HasEnded() {
			return r, err
		}
		status := fmt.Sprintf("run %q is %s", id, r.State)
		if isUnknown {
			status = fmt.Sprintf("run %q has not started, or has expired", id)
		}
		left := end - s.clock.Elapsed()
		if left <= 0 {
			return r, fmt.Errorf("timed out after %s: %s", flagvalue.ShortDuration(timeout), status)
		}
		if status != warned && r.State != run.Waiting && r.State != run.Active {
			p.Warn(status + "; waiting for it")
			warned = status
		}
		query.Set("wait", fmt.Sprintf("%dms", min(left, pollMax).Milliseconds()+1))
	}
}

// failureOf returns nil if an ended run has completed.
func failureOf(r *httpapi.Run) error {
	if r.State == run.Completed {
		return nil
	}
	text := fmt.Sprintf("run %q has ended as %s", r.ID, r.State)
	if reason := reasonOf(r.Result); reason != "" {
		text += ": " + output.ReasonCell(reason)
	}
	return errors.New(text)
}

// reasonOf returns the text in a cancellation, or in the result of a run that has not completed.
func reasonOf(data json.RawMessage) string {
	var text string
	if len(data) == 0 || json.Unmarshal(data, &text) == nil {
		return text
	}
	if o := outcomeOf(data); o.Error != nil {
		return *o.Error
	}
	return string(data)
}
