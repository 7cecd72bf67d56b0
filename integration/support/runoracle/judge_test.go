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
		value("outcome", "wait", "first", `{"signal":2}`, 405),
		value("deadline", "wait", "second", `605`, 505),
		value("outcome", "wait", "second", `{}`, 705),
		value("children", "map", "items", `1`, 805),
		{Kind: "child", Call: "map", Name: "items", State: "completed", Data: []byte(`"c"`), AtMs: 905},
		value("outcome", "map", "items", `{}`, 1005),
		value("signal", "", "paid", `"two"`, 1105),
		value("outcome", "wait", "third", `{"signal":9}`, 1205),
	}}
	for i := range e.run.Values {
		e.run.Values[i].Sequence = i
	}
	e.child = &Run{ID: "~c", Parent: "a", State: "completed", Result: []byte(`"c"`)}
	e.undone = &Run{ID: "b", State: "cancelled", IsCancelled: true, Result: []byte(`"b"`), Values: []Value{
		value("data", "", "", `"b"`, 105), value("result", "", "", `"b"`, 405),
	}}
	e.Final = map[string]*Run{"a": e.run, "~c": e.child, "b": e.undone}
	request := func(op, id, data string, ms int64) Request {
		return Request{op, id, data, Acknowledged, at(ms), at(ms + 10), 0, ""}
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
	e.undo = job(e.undone, 1, 300, Step{Name: "undo pay"})
	e.Views = []*View{e.first, e.second, e.undo}
	e.Commits = []Commit{
		{Job: e.first, Values: slices.Clone(e.run.Values[1:2]), IsAcknowledged: true, Sent: at(200), Answered: at(210)},
		{Job: e.second, Timers: []Timer{{"wait", "second", 0, 100}}, Sent: at(500), Answered: at(510)},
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

// wrongHistories has changes of an example, each with a rule that it breaks.
type wrongHistories map[string]struct {
	rule  Rule
	spoil func(e *example)
}

// check also requires that the example is correct once it is prepared.
func (all wrongHistories) check(t *testing.T, prepare func(e *example)) {
	t.Helper()
	for name, c := range all {
		e := newExample()
		prepare(e)
		if got := Judge(e.History); got != nil {
			t.Fatal(got)
		}
		c.spoil(e)
		if got := Judge(e.History); !slices.ContainsFunc(got, func(v Violation) bool { return v.Rule == c.rule }) {
			t.Errorf("%s has given %v, want a violation of %q", name, got, c.rule)
		}
	}
}

func TestWrongHistories(t *testing.T) {
	wrongHistories{
		"a lost start":     {OneRun, func(e *example) { e.Requests[start].ID = "lost" }},
		"an aborted start": {OneRun, func(e *example) { e.Requests[start].Verdict = Void }},
		"an unseen start":  {OneRun, func(e *example) { e.first.Values = nil }},
		"a second start": {OneRun, func(e *example) {
			e.Requests = append(e.Requests, Request{"start", "a", `"z"`, Acknowledged, at(10), at(20), 0, ""})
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
		"a lost early cancellation": {Cancellations, func(e *example) {
			e.Requests[cancel].Sent, e.Requests[cancel].Answered, e.undone.IsCancelled = at(10), at(20), false
		}},
		"a lost job":      {NoneStuck, func(e *example) { e.run.State = "active" }},
		"a missed signal": {NoneStuck, func(e *example) { e.run.Values = e.run.Values[:consumedTwo] }},
		"a lost wake-up": {NoneStuck, func(e *example) {
			e.Requests[signalTwo].Verdict, e.run.Values = Unknown, e.run.Values[:timeout]
			delete(e.Final, e.child.ID)
		}},
		"two branches": {FencedCommits, func(e *example) { e.Commits[1].IsAcknowledged = true }},
	}.check(t, func(*example) {})
}

func (e *example) send(op, id, data string, ms int64) {
	e.Requests = append(e.Requests, Request{op, id, data, Acknowledged, at(ms), at(ms + 10), 0, ""})
}

func (e *example) lastRequest() *Request { return &e.Requests[len(e.Requests)-1] }

func TestWrongWakeUps(t *testing.T) {
	wrongHistories{
		"a sleep despite a signal":         {PromptWakeUps, func(e *example) { e.second.DueMs = 350 }},
		"an endless wait despite a signal": {PromptWakeUps, func(e *example) { e.second.DueMs = 0 }},
	}.check(t, func(e *example) {
		c := &e.Commits[0]
		c.Suspends, c.NewRevision, c.Answered = true, "2", at(320)
		e.second.Revision, e.second.DueMs = "2", 315
	})
}

func TestWrongDelays(t *testing.T) {
	wrongHistories{
		"an early start": {FirmDeadlines, func(e *example) { e.Requests[start].DelayMs = 70 }},
	}.check(t, func(e *example) {
		e.Requests[start].DelayMs = 60
		e.Requests[cancel-1].DelayMs = 1000 // The cancellation ends it.
	})
}

func TestWrongAttempts(t *testing.T) {
	var retry *View
	wrongHistories{
		"a repeated attempt": {StepsOnce, func(*example) { retry.Steps[0].Index = 1 }},
		"a short backoff":    {FirmDeadlines, func(*example) { retry.Got = at(1450) }},
		"a lost failure":     {OneStory, func(e *example) { e.Commits[3].Values[0].Index = 2 }},
		"another's backoff":  {FirmDeadlines, func(e *example) { e.Commits[3].Timers[0].Index = 2 }},
	}.check(t, func(e *example) {
		job := func(attempt int, ms int64) *View {
			v := &View{Run: *e.run, Asked: at(ms), Got: at(ms + 10), IsJob: true, Offset: ms}
			v.Steps, e.Views = []Step{{Name: "ship", Index: attempt}}, append(e.Views, v)
			return v
		}
		failure, backoff := value("failure", "step", "ship", `"no"`, 1405), value("deadline", "step", "ship", `1505`, 1405)
		failure.Index, backoff.Index = 1, 1
		e.Commits = append(e.Commits, Commit{
			Job: job(1, 1300), Values: []Value{failure}, Timers: []Timer{{"step", "ship", 1, 100}},
			IsAcknowledged: true, Revision: "9", Sent: at(1400), Answered: at(1410),
		})
		e.run.Values = append(e.run.Values, failure, backoff)
		retry = job(2, 1500)
		retry.Asked = at(1420)
		e.run.Values, e.HasFaults = append(e.run.Values, value("outcome", "step", "ship", `1`, 1605)), false
	})
}

func TestWrongStalls(t *testing.T) {
	wrongHistories{
		"a stall without a failure": {TrueStalls, func(e *example) { e.Requests[len(e.Requests)-2].ID = "b" }},
		"a job without a retry":     {TrueStalls, func(e *example) { e.lastRequest().Sent = at(400) }},
		"a retry before the stall":  {TrueStalls, func(e *example) { e.lastRequest().Answered = at(230) }},
		"a lost retry":              {NoneStuck, func(e *example) { e.run.State = "stalled" }},
	}.check(t, func(e *example) {
		stalled := Run{ID: "a", State: "stalled", Values: e.run.Values[:2]}
		e.Views = append(e.Views, &View{Run: stalled, Asked: at(240), Got: at(250)})
		e.send("fail", "a", "", 220)
		e.send("retry", "a", "", 260)
	})
}

func TestWrongCancellationsOfChildren(t *testing.T) {
	spare := func(e *example) {
		e.child.IsCancelled, e.child.Values = false, []Value{value("result", "", "", `"c"`, 905)}
	}
	wrongHistories{
		"a spared child":        {Cancellations, spare},
		"a child without cause": {Cancellations, func(e *example) { e.Commits[0].CancelsChildren = false }},
		"a child that outlives its parent's cancellation": {Cancellations, func(e *example) {
			spare(e)
			e.Commits[0].CancelsChildren = false
			e.child.Values = append(e.child.Values, value("data", "", "", `"c"`, 805))
			e.run.Values = append(e.run.Values, value("cancellation", "", "", `""`, 850))
		}},
		"an orphan": {Cancellations, func(e *example) {
			spare(e)
			e.Commits[0].CancelsChildren = false
			e.run.Values = append(e.run.Values, value("result", "", "", `"a"`, 850))
		}},
	}.check(t, func(e *example) { e.Commits[0].CancelsChildren, e.child.IsCancelled = true, true })
}

// The backup has the signal two, which was in flight. It lacks another one, and the third wait.
func TestWrongRestores(t *testing.T) {
	wrongHistories{
		"a lost start":              {OneRun, func(e *example) { delete(e.Final, "b") }},
		"a lost signal":             {SignalsOnce, func(e *example) { e.send("signal", "a", `"old"`, 1000) }},
		"a lost later signal":       {SignalsOnce, func(e *example) { e.send("signal", "a", `"new"`, 1400) }},
		"a lost commit":             {OneStory, func(e *example) { e.Commits[0].Values[0].Data = []byte(`2`) }},
		"a changed value":           {OneStory, func(e *example) { e.second.Values[data].Data = []byte(`"z"`) }},
		"a signal after the backup": {SignalsOnce, func(e *example) { e.Requests[signalTwo].Sent = at(1160) }},
		"an aborted signal":         {SignalsOnce, func(e *example) { e.Requests[signalTwo].Verdict = Void }},
		"a lost job":                {NoneStuck, func(e *example) { e.run.State = "active" }},
		"a step of the backup":      {StepsOnce, func(e *example) { e.Views[len(e.Views)-1].Steps = e.first.Steps }},
	}.check(t, func(e *example) {
		e.Restores = []Restore{{BackupBegan: at(1050), BackupEnded: at(1150), At: at(1300)}}
		e.send("signal", "a", `"in doubt"`, 1120)
		e.send("signal", "a", `"undone"`, 1200)
		shipped, ship := value("outcome", "step", "ship", `1`, 1125), []Step{{Name: "ship"}}
		undone := &View{Run: *e.run, Asked: at(1060), Got: at(1070), IsJob: true, Offset: 2000, Steps: ship}
		undone.Values = append(slices.Clone(e.run.Values[:storedTwo]), value("outcome", "step", "pack", `1`, 1055))
		e.Views = append(e.Views, undone,
			&View{Run: *e.run, Asked: at(1350), Got: at(1360), IsJob: true, Offset: 1000, Steps: ship})
		e.Commits = append(e.Commits, Commit{
			Job: undone, Values: []Value{shipped}, IsAcknowledged: true, Sent: at(1120), Answered: at(1130),
		})
	})
}
