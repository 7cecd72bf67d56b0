package run

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer/run"
)

// undoRows lists the undos in the order in which they would run.
func undoRows(r *httpapi.Run) [][]string {
	isOwed := isStopping(r)
	rows := [][]string{{"UNDO", "DECLARED", "ENDED", "ATTEMPTS", "OUTCOME", "DETAIL"}}
	for _, c := range slices.Backward(callsOf(r)) {
		if !c.isUndo {
			continue
		}
		attempts, status, detail := c.attemptsText(), c.undoStatus(r.State, isOwed), c.detail(nil)
		if text, isCause := c.stallOf(r); isCause {
			// Neither the last attempt nor those of earlier retries are stored.
			attempts, status, detail = fmt.Sprint(c.attempts+1, "+"), "stalled", errorCell(&text)
		} else if status == notDue {
			detail = "only if the run is cancelled or fails"
		}
		rows = append(rows, withDashes([]string{
			output.NameCell(c.name), timeText(c.since), timeText(c.ended), attempts, status, detail,
		}))
	}
	return rows
}

const notDue = "not due"

// stallOf returns the error of an undo's last attempt, if only the run's reason has it.
func (c *call) stallOf(r *httpapi.Run) (text string, isCause bool) {
	if r.State != run.Stalled || c.outcome != nil || c.lastFailure.HasStalled {
		return "", false
	}
	line, _, _ := strings.Cut(r.Reason, "\n")
	_, text, isCause = strings.Cut(line, run.StepFailed(c.name))
	return text, isCause
}

// isStopping reports whether only undos may still begin.
func isStopping(r *httpapi.Run) bool {
	return r.IsCancelled || slices.ContainsFunc(r.Values, isEnd)
}

// isEnd reports whether a value is the end that the libraries store before the first undo.
func isEnd(v run.Value) bool { return v.Call == run.CallStep && v.Name == run.EndName }

// undoStatus cannot tell which undos the workflow has dropped with keep, which stores nothing.
func (c *call) undoStatus(of run.State, isOwed bool) string {
	switch o := c.outcome; {
	case o != nil && o.IsCancelled:
		return "not needed"
	case o != nil:
		return c.status(of, false)
	case of == run.Terminated:
		return "skipped"
	case of.HasEnded():
		return "not needed"
	case !isOwed:
		return notDue
	case c.attempts > 0 || c.deadline != 0:
		return c.status(of, false)
	}
	return "declared"
}
