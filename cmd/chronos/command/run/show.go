package run

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer/run"
)

const showHelp = `Show a run with its calls, its undos, and the signals that no wait has consumed.
After a restart, it has only those of its present round.

A call appears once it has stored something, so a step in its first attempt is missing. The columns
are:

  SINCE     when the call first failed, began to wait, or ended
  ENDED     when its outcome was stored
  ATTEMPTS  the attempts of a step that have ended, without the deferred ones
  OUTCOME   how the call has ended, or what it waits for
  DETAIL    its value, its last error, its signal or its children

The undos are listed in the order in which they run. One is "not due" until the run is cancelled or
fails, and then "declared" until it runs, even if the workflow has dropped it with keep. It is "not
needed" if the run has ended without it, or if its step never began, and "skipped" in a terminated
run. An attempt with which an undo stalls its run is not stored, so a stalled undo shows its least
number of attempts, as in 3+, and those attempts are missing from its later count.

The tables shorten long values. -o json has all of them in full, with each failed attempt.
chronos run list --parent lists the children.`

func (s *runCommand) newShow() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use: "show QUEUE ID", Short: "Show a run with its calls and signals", Long: showHelp,
		Example: "  chronos run show billing invoice-7\n" +
			"  chronos run show billing invoice-7 -o json | jq .progress",
		Args: arguments("QUEUE", "ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := s.get(cmd.Context(), args[0], args[1], url.Values{"values": {"true"}})
			if err != nil {
				return err
			}
			p := s.Printer(cmd)
			if r.IsCut {
				defer p.Warn("the run is far above its limits, so some of its values are left out")
			}
			if p.JSON {
				return p.Object(r)
			}
			if err := p.Table(fieldRows(&r)); err != nil {
				return err
			}
			return p.Section(callRows(&r), undoRows(&r), signalRows(r.Values))
		},
	})
}

func fieldRows(r *httpapi.Run) (rows [][]string) {
	add := func(name, text string) {
		if text != "" {
			rows = append(rows, []string{name, text})
		}
	}
	addLines := func(name, text string) {
		for _, line := range output.VisibleLines(text) {
			rows, name = append(rows, []string{name, line}), ""
		}
	}
	add("id", visible(r.ID))
	if r.Workflow != "" {
		add("workflow", visible(r.Workflow))
	}
	if r.Version > 0 {
		add("version", fmt.Sprint(r.Version))
	}
	if r.Round > 0 {
		add("round", fmt.Sprint(r.Round))
	}
	add("state", string(r.State))
	if r.State != run.Failed { // The failure below has the whole of it.
		addLines("reason", r.Reason)
	}
	if r.Parent != "" {
		add("parent", visible(r.Parent))
	}
	if r.OpenChildren > 0 {
		add("open children", fmt.Sprint(r.OpenChildren))
	}
	if r.StalledChildren > 0 {
		add("stalled children", fmt.Sprint(r.StalledChildren))
	}
	add("started", timeText(r.StartedMs))
	add("changed", timeText(r.ChangedMs))
	add("due", timeText(r.DueMs))
	add("expires", timeText(r.ExpiresMs))
	for _, v := range r.Values {
		if v.Kind == run.KindData {
			add("data", dataText(v.Data))
		} else if v.Kind == run.KindCancellation {
			add("asked to stop", timeText(v.At))
			addLines("because", reasonOf(v.Data))
		}
	}
	if r.Progress != nil {
		add("progress", dataText(r.Progress))
	}
	if r.State == run.Completed {
		add("result", dataText(r.Result))
	} else {
		addLines("failure", reasonOf(r.Result))
	}
	addLines("traceback", tracebackOf(r))
	return rows
}

// tracebackOf returns that of a failed run, or that of the step's attempt which is the run's
// reason. The reason for a stall has its own.
func tracebackOf(r *httpapi.Run) string {
	if r.State == run.Failed {
		return outcomeOf(r.Result).Traceback
	}
	for _, v := range slices.Backward(r.Values) {
		if v.Kind == run.KindFailure && strings.HasPrefix(r.Reason, run.StepFailed(v.Name)) {
			if o := outcomeOf(v.Data); !o.IsDeferred {
				return o.Traceback
			}
		}
	}
	return ""
}

func signalRows(values []run.Value) [][]string {
	isConsumed := map[int64]bool{}
	for _, v := range values {
		if v.Kind == run.KindOutcome && v.Call == run.CallWait {
			if o := outcomeOf(v.Data); o.Signal != nil {
				isConsumed[*o.Signal] = true
			}
		}
	}
	rows := [][]string{{"UNCONSUMED SIGNAL", "RECEIVED", "DATA"}}
	for _, v := range values {
		if v.Kind == run.KindSignal && !isConsumed[v.Sequence] {
			row := []string{output.NameCell(v.Name), timeText(v.At), dataCell(v.Data)}
			rows = append(rows, withDashes(row))
		}
	}
	return rows
}
