package run

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/run"
)

// outcome is what the client libraries store for a call, or for a failed attempt of a step.
type outcome struct {
	Value       json.RawMessage `json:"value"`
	Error       *string         `json:"error"`
	Traceback   string          `json:"traceback"`
	Signal      *int64          `json:"signal"` // its sequence
	IsCancelled bool            `json:"cancelled"`
	IsDeferred  bool            `json:"deferred"`
	// IsHeld marks a last failure that the next value of its step repeats.
	IsHeld     bool `json:"last"`
	HasStalled bool `json:"stalled"`
}

// outcomeOf takes any other JSON for a value, because the server does not check its form.
func outcomeOf(data json.RawMessage) (o outcome) {
	if json.Unmarshal(data, &o) != nil {
		return outcome{Value: data}
	}
	return o
}

// call sums up the values of one call.
type call struct {
	kind                   run.Call
	name                   string
	since, ended, deadline clock.UnixMs
	outcome                *outcome
	attempts               int
	lastFailure            outcome
	isUndo                 bool
	// children counts those that have started. unsuccessful is a part of endedChildren.
	children, endedChildren, unsuccessful int
}

func (c *call) add(v *run.Value) {
	switch v.Kind {
	case run.KindOutcome:
		c.outcome, c.ended = new(outcomeOf(v.Data)), v.At
		if !c.outcome.IsCancelled && !c.lastFailure.IsHeld {
			c.attempts++
		}
	case run.KindFailure:
		c.deadline = 0 // Its own follows, if it has a backoff.
		if o := outcomeOf(v.Data); !o.IsDeferred {
			if !c.lastFailure.IsHeld {
				c.attempts++
			}
			c.lastFailure = o
		}
	case run.KindWaiting:
		c.isUndo = v.Call == run.CallStep
	case run.KindDeadline:
		_ = json.Unmarshal(v.Data, &c.deadline) // The server has written a number.
	case run.KindChildren:
		n := 0
		_ = json.Unmarshal(v.Data, &n) // The server has written a number.
		c.children += n
	case run.KindChild:
		c.endedChildren++
		if v.State != run.Completed {
			c.unsuccessful++
		}
	default:
	}
}

// callsOf returns the calls and the undos in the order of their first values.
func callsOf(r *httpapi.Run) (all []*call) {
	calls := map[run.Label]*call{}
	for i := range r.Values {
		v := &r.Values[i]
		if v.Call == "" || isEnd(*v) {
			continue
		}
		key := run.Label{Call: v.Call, Name: v.Name}
		if calls[key] == nil {
			calls[key] = &call{kind: v.Call, name: v.Name, since: v.At}
			all = append(all, calls[key])
		}
		calls[key].add(v)
	}
	return all
}

func callRows(r *httpapi.Run) [][]string {
	signals := map[int64]*run.Value{}
	for i := range r.Values {
		if v := &r.Values[i]; v.Kind == run.KindSignal {
			signals[v.Sequence] = v
		}
	}
	isStopped := isStopping(r)
	rows := [][]string{{"CALL", "NAME", "SINCE", "ENDED", "ATTEMPTS", "OUTCOME", "DETAIL"}}
	for _, c := range callsOf(r) {
		if c.isUndo {
			continue
		}
		rows = append(rows, withDashes([]string{
			string(c.kind), output.NameCell(c.name), timeText(c.since), timeText(c.ended),
			c.attemptsText(), c.status(r.State, isStopped), c.detail(signals),
		}))
	}
	return rows
}

func (c *call) attemptsText() string {
	if c.kind != run.CallStep {
		return ""
	}
	return fmt.Sprint(c.attempts)
}

// status describes a call. If isStopped, a step gets no further attempt.
func (c *call) status(of run.State, isStopped bool) string {
	switch o := c.outcome; {
	case o == nil && of.HasEnded():
		return "unfinished"
	case o == nil && c.kind == run.CallStep && isStopped:
		return "stopped"
	case o == nil && c.kind == run.CallStep && of == run.Stalled:
		return "stalled"
	case o == nil && c.deadline == 0:
		return "waiting"
	case o == nil && c.kind == run.CallStep:
		return "retry at " + timeText(c.deadline)
	case o == nil:
		return "waiting until " + timeText(c.deadline)
	case o.IsCancelled:
		return "cancelled"
	case o.Error != nil || c.unsuccessful > 0:
		return "failed"
	case c.kind == run.CallWait && o.Signal == nil:
		return "timed out"
	}
	return "completed"
}

func (c *call) detail(signals map[int64]*run.Value) string {
	switch o := c.outcome; {
	case c.kind == run.CallMap:
		return fmt.Sprintf("children: %d open, %d completed, %d ended otherwise",
			c.children-c.endedChildren, c.endedChildren-c.unsuccessful, c.unsuccessful)
	case o == nil || o.IsCancelled:
		return errorCell(c.lastFailure.Error)
	case o.Error != nil:
		return errorCell(o.Error)
	case o.Signal != nil && signals[*o.Signal] != nil:
		signal := signals[*o.Signal]
		return strings.TrimSpace("signal " + output.NameCell(signal.Name) + " " + dataCell(signal.Data))
	}
	return dataCell(c.outcome.Value)
}

func errorCell(text *string) string {
	if text == nil {
		return ""
	}
	return output.ReasonCell(*text)
}
