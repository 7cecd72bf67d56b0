package run

import (
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/timer/run"
)

// undoRows lists the undos in the order in which they would run.
func undoRows(r *httpapi.Run) [][]string {
	isUndoing := slices.ContainsFunc(r.Values, isEnd)
	rows := [][]string{{"UNDO", "DECLARED", "ENDED", "ATTEMPTS", "OUTCOME", "DETAIL"}}
	for _, c := range slices.Backward(callsOf(r)) {
		if c.isUndo {
			rows = append(rows, withDashes([]string{
				output.NameCell(c.name), timeText(c.since), timeText(c.ended), c.attempts(),
				c.undoStatus(r.State, isUndoing), c.detail(nil),
			}))
		}
	}
	return rows
}

// isEnd reports whether a value is the end that the libraries store before the first undo.
func isEnd(v run.Value) bool { return v.Call == run.CallStep && v.Name == run.EndName }

// undoStatus cannot tell which undos the workflow has dropped with keep, which stores nothing.
func (c *call) undoStatus(of run.State, isUndoing bool) string {
	switch o := c.outcome; {
	case o != nil && o.IsCancelled:
		return "not needed"
	case o != nil:
		return c.status(of)
	case of == run.Terminated:
		return "skipped"
	case of.HasEnded():
		return "not needed"
	case isUndoing && c.deadline != 0:
		return c.status(of)
	}
	return "declared"
}
