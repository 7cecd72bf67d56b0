package runoracle

import (
	"encoding/json"
	"slices"
	"testing"
	"time"
)

func at(ms int64) time.Time { return time.UnixMilli(ms) }

func value(kind, call, name, data string, atMs int64) Value {
	return Value{Kind: kind, Call: call, Name: name, Data: json.RawMessage(data), AtMs: atMs}
}

// example is a correct history, with names for the parts that the cases spoil.
type example struct {
	History
	run, child, undone *Run
	first, second      *View
	undo               *View
}

// These are places in the example's requests, and in the values of its main run.
const (
	start, signalOne, signalTwo, cancel = 0, 1, 2, 4

	data, storedOne, consumedOne, deadline, timeout, childResult, storedTwo, consumedTwo = 0, 2, 3, 4, 5, 7, 9, 10
)

func newExample() *example {
	e := &example{}
	e.run = &Run{ID: "a", State: "waiting", Values: []Value{
		value("data", "", "", `"a"`, 105),
		value("outcome", "step", "pay", `1`, 205),
		value("signal", "", "paid", `"one"`, 305),
		value("outcome", "wait", "first", `"one"`, 405),
		value("deadline", "wait", "second", `605`, 505),
		value("outcome", "wait", "second", `null`, 705),
		value("children", "map", "items", `1`, 805),
		{Kind: "child", Call: "map", Name: "items", State: "completed", Data: []byte(`"c"`), AtMs: 905},
		value("outcome", "map", "items", `null`, 1005),
		value("signal", "", "paid", `"two"`, 1105),
		value("outcome", "wait", "third", `"two"`, 1205),
	}}
	e.child = &Run{ID: "~c", Parent: "a", State: "completed", Result: []byte(`"c"`)}
	e.undone = &Run{ID: "b", State: "cancelled", IsCancelled: true, Result: []byte(`"b"`), Values: []Value{
		value("data", "", "", `"b"`, 105), value("result", "", "", `"b"`, 405),
	}}
	e.Final = map[string]*Run{"a": e.run, "~c": e.child, "b": e.undone}
	request := func(op, id, data string, ms int64) Request {
		return Request{op, id, data, Acknowledged, at(ms), at(ms + 10)}
	}
	e.Requests = []Request{
		request("start", "a", `"a"`, 100), request("signal", "a", `"one"`, 300), request("signal", "a", `"two"`, 1100),
		request("start", "b", `"b"`, 100), request("cancel", "b", "", 200), request("signal", "b", `"late"`, 500),
		{Op: "start", ID: "aborted", Data: `"x"`, Verdict: Void},
		{Op: "start", ID: "unknown", Data: `"y"`},
	}
	job := func(r *Run, values int, ms int64, steps ...Step) *View {
		seen := Run{ID: r.ID, IsCancelled: r.IsCancelled, Values: slices.Clone(r.Values[:values])}
		return &View{Run: seen, Asked: at(ms), Got: at(ms + 10), IsJob: true, Offset: ms, Steps: steps}
	}
	e.first, e.second = job(e.run, 1, 150, Step{Name: "pay"}), job(e.run, 3, 350)
	e.undo = job(e.undone, 1, 300, Step{Name: "undo", IsCompensation: true})
	e.Views = []*View{e.first, e.second, e.undo}
	e.Commits = []Commit{
		{Job: e.first, Values: slices.Clone(e.run.Values[1:2]), IsAcknowledged: true, Sent: at(200), Answered: at(210)},
		{Job: e.second, Timers: []Timer{{"wait", "second", 100}}, Sent: at(500), Answered: at(510)},
		{Job: e.first, Sent: at(400), Answered: at(410)},
	}
	e.HasFaults = true
	return e
}

func TestCorrectHistory(t *testing.T) {
	e := newExample()
	for _, e.HasFaults = range []bool{false, true} {
		if got := Judge(e.History); got != nil {
			t.Error(got)
		}
	}
}

func TestWrongHistories(t *testing.T) {
	for name, c := range map[string]struct {
		rule  Rule
		spoil func(e *example)
	}{
		"a lost start":     {OneRun, func(e *example) { e.Requests[start].ID = "lost" }},
		"an aborted start": {OneRun, func(e *example) { e.Requests[start].Verdict = Void }},
		"an unseen start":  {OneRun, func(e *example) { e.first.Values = nil }},
		"a second start": {OneRun, func(e *example) {
			e.Requests = append(e.Requests, Request{"start", "a", `"z"`, Acknowledged, at(10), at(20)})
		}},
		"a changed value": {OneStory, func(e *example) { e.second.Values[data].Data = []byte(`"z"`) }},
		"another result":  {OneStory, func(e *example) { e.undo.State, e.undo.Result = "cancelled", []byte(`"z"`) }},
		"a lost commit":   {OneStory, func(e *example) { e.Commits[0].Values[0].Data = []byte(`2`) }},
		"a repeated step": {StepsOnce, func(e *example) { e.second.Steps = e.first.Steps }},
		"a repeated step without faults": {StepsOnce, func(e *example) {
			e.second.Steps, e.Commits[0].IsAcknowledged, e.HasFaults = e.first.Steps, false, false
		}},
		"a lost signal": {SignalsOnce, func(e *example) {
			e.Requests[signalTwo].Verdict, e.run.Values = Committed, e.run.Values[:storedTwo]
		}},
		"an aborted signal": {SignalsOnce, func(e *example) { e.Requests[signalTwo].Verdict = Void }},
		"a doubled signal": {SignalsOnce, func(e *example) {
			e.run.Values = append(e.run.Values, e.run.Values[storedOne])
		}},
		"reordered signals": {SignalsOnce, func(e *example) {
			e.Requests[signalOne].Sent, e.Requests[signalOne].Answered = at(1200), at(1210)
		}},
		"a signal consumed twice": {SignalsOnce, func(e *example) {
			e.run.Values[consumedTwo].Data = e.run.Values[consumedOne].Data
		}},
		"a false timeout":  {TrueTimeouts, func(e *example) { e.Requests[signalTwo].Answered = at(550) }},
		"an early job":     {FirmDeadlines, func(e *example) { e.second.DueMs = 400 }},
		"an early timeout": {FirmDeadlines, func(e *example) { e.run.Values[timeout].AtMs = 600 }},
		"a moved deadline": {FirmDeadlines, func(e *example) { e.run.Values[deadline].Data = []byte(`650`) }},
		"a wrong result":   {WholeJoins, func(e *example) { e.run.Values[childResult].State = "failed" }},
		"a lost child":     {WholeJoins, func(e *example) { delete(e.Final, e.child.ID) }},
		"an early join": {WholeJoins, func(e *example) {
			e.run.Values, e.run.OpenChildren = slices.Delete(e.run.Values, childResult, childResult+1), 1
			e.child.State, e.child.Result = "waiting", nil
		}},
		"a doubled result": {WholeJoins, func(e *example) {
			e.run.Values = append(e.run.Values, e.run.Values[childResult])
		}},
		"a late commit":             {FencedCommits, func(e *example) { e.Commits[2].IsAcknowledged = true }},
		"a lost cancellation":       {Cancellations, func(e *example) { e.undone.IsCancelled = false }},
		"an aborted cancellation":   {Cancellations, func(e *example) { e.Requests[cancel].Verdict = Void }},
		"a step after cancellation": {Cancellations, func(e *example) { e.undo.Steps = []Step{{Name: "pay"}} }},
		"a lost job":                {NoneStuck, func(e *example) { e.run.State = "active" }},
		"a missed signal":           {NoneStuck, func(e *example) { e.run.Values = e.run.Values[:consumedTwo] }},
		"a lost wake-up": {NoneStuck, func(e *example) {
			e.Requests[signalTwo].Verdict, e.run.Values = Unknown, e.run.Values[:timeout]
			delete(e.Final, e.child.ID)
		}},
	} {
		e := newExample()
		c.spoil(e)
		if got := Judge(e.History); !slices.ContainsFunc(got, func(v Violation) bool { return v.Rule == c.rule }) {
			t.Errorf("%s has given %v, want a violation of %q", name, got, c.rule)
		}
	}
}
