package runoracle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var scripted = map[string]Workflow{
	"order": {Calls: []Call{
		{Kind: "step", Name: "reserve", HasUndo: true},
		{Kind: "step", Name: "charge", HasUndo: true},
		{Kind: "undo", Name: "release"},
		{Kind: "step", Name: "ship"},
		{Kind: "keep"},
		{Kind: "step", Name: "mail", HasUndo: true},
		{Kind: "step", Name: "survey", Since: 2},
	}},
	"trip": {Calls: []Call{{Kind: "step", Name: "car", Beside: "room", HasUndo: true}, {Kind: "step", Name: "go"}}},
	"cart": {Calls: []Call{{Kind: "map", Name: "items", HasUndo: true}, {Kind: "step", Name: "go"}}},
	"account": {Since: 2, Calls: []Call{
		{Kind: "wait", Name: "entry"}, {Kind: "step", Name: "book", HasUndo: true}, {Kind: "restart"},
	}},
}

// script writes the history of one run. Its server does whatever it is told.
type script struct {
	History
	run      *Run
	job      *View
	nowMs    int64
	sequence int
	isWhole  bool // whether commits report the cancellation
}

// play reads actions that are separated by commas or lines. In a name, _ stands for a space.
func play(t *testing.T, text string) History {
	s := &script{run: &Run{ID: "a"}, isWhole: true}
	s.Workflows, s.Final, s.HasFaults = scripted, map[string]*Run{"a": s.run}, true
	for action := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		words := strings.Fields(action)
		if len(words) == 0 {
			continue
		}
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "_", " ")
		}
		words = append(words, "", "")
		if !s.client(words[0], words[1]) && !s.worker(words[0], words[1], words[2]) && !s.fault(words[0], words[1]) {
			t.Fatalf("the action %q is unknown", action)
		}
	}
	return s.History
}

func (s *script) now() time.Time {
	s.nowMs += 10
	return at(s.nowMs)
}

func (s *script) store(values ...Value) {
	for _, v := range values {
		v.Sequence, v.AtMs = s.sequence, s.nowMs
		s.run.Values, s.sequence = append(s.run.Values, v), s.sequence+1
	}
}

func (s *script) request(op, data, result string, values ...Value) {
	sent := s.now()
	s.store(values...)
	s.Requests = append(s.Requests, Request{op, "a", data, Acknowledged, sent, s.now(), 0, result})
}

func (s *script) view() *View {
	v := &View{Run: *s.run, Asked: s.now(), Got: s.now(), Offset: s.nowMs}
	v.Values, s.Views = slices.Clone(v.Values), append(s.Views, v)
	return v
}

func (s *script) client(action, word string) bool {
	quoted := strconv.Quote(word)
	switch action {
	case "start":
		s.run.Workflow, s.run.State, s.run.StartedMs = word, "waiting", 1
		s.request("start", `"a"`, "done", value("data", "", "", `"a"`, 0))
	case "signal":
		s.request("signal", quoted, "done", value("signal", "", "paid", quoted, 0))
	case "repeat":
		s.request("signal", quoted, "duplicate")
	case "cancel":
		s.run.IsCancelled, s.run.State = true, "waiting"
		s.request("cancel", "", "done", value("cancellation", "", "", `""`, 0))
	case "retry":
		s.run.State = "waiting"
		s.request("retry", "", "done")
	case "terminate":
		s.request("terminate", "", "done")
		s.end("terminated")
	case "look":
		s.view()
	case "backup":
		s.Restores = append(s.Restores, Restore{BackupBegan: s.now(), BackupEnded: s.now()})
		s.Final["a"] = new(*s.run)
	case "restore":
		s.Restores[0].At, s.run = s.now(), s.Final["a"]
		s.run.Values = slices.Clip(s.run.Values)
	default:
		return false
	}
	return true
}

func (s *script) end(state string) {
	s.run.State, s.run.Result = state, []byte("null")
	s.store(value("result", "", "", "null", 0))
}

func (s *script) commit(c Commit) {
	c.Job, c.Round, c.Revision, c.Sent = s.job, s.run.Round, fmt.Sprint(s.nowMs), s.now()
	c.IsAcknowledged, c.ReportsCancellation, c.NewRevision = true, s.run.IsCancelled && s.isWhole, "none"
	s.store(c.Values...)
	c.Answered, s.run.Version = s.now(), cmp.Or(s.run.Version, s.job.Worker)
	s.Commits = append(s.Commits, c)
}

func (s *script) put(kind, call, name, data string) {
	s.commit(Commit{Values: []Value{value(kind, call, name, data, 0)}})
}

// begin has a result as the argument of an undo, if it is given.
func (s *script) begin(name, argument string, fate Fate) {
	step := Step{Name: name, Round: s.run.Round, Index: 1, At: s.now(), Fate: fate}
	if argument != "" {
		step.Argument = []byte(strconv.Quote(argument))
	}
	s.job.Steps = append(s.job.Steps, step)
}

// worker lets each step return its name.
func (s *script) worker(action, name, argument string) bool {
	fates := map[string]Fate{"begin": "", "succeed": Succeeds, "exhaust": Exhausts, "refuse": Refuses}
	switch action {
	case "job":
		s.job = s.view()
		s.job.IsJob = true
		s.job.Worker, _ = strconv.Atoi(cmp.Or(name, "1")) // The scripts have numbers.
	case "declare":
		s.put("waiting", "step", "undo "+name, "null")
	case "begin", "succeed", "exhaust", "refuse":
		s.begin(name, argument, fates[action])
	case "store":
		s.put("outcome", "step", name, fmt.Sprintf(`{%q:%q}`, cmp.Or(argument, "value"), name))
	case "do":
		return s.worker("succeed", name, argument) && s.worker("store", name, "")
	case "step":
		return s.worker("declare", name, "") && s.worker("do", name, "")
	case "hold":
		s.put("failure", "step", name, `{"error":"no","last":true}`)
	case "stop":
		s.put("waiting", "step", EndStep, fmt.Sprintf(`{"state":%q}`, name))
	case "end":
		s.commit(Commit{End: name})
		s.end(name)
	case "suspend":
		s.commit(Commit{Suspends: true})
	case "fail":
		s.job.IsFailed = true
	case "stall":
		s.job.IsFailed, s.job.IsFinal, s.run.State = true, true, "stalled"
		s.request("fail", "", "")
	case "children":
		s.children(name, argument)
	case "consume":
		s.put("outcome", "wait", "entry", fmt.Sprintf(`{"signal":%d}`, s.run.All("signal")[0].Sequence))
	case "restart":
		s.restart()
	default:
		return false
	}
	return true
}

// children ends a child in each state. Its result is its index.
func (s *script) children(states ...string) {
	s.store(value("children", "map", "items", fmt.Sprint(len(states)), 0))
	for i, state := range states {
		id := fmt.Sprint(i)
		child := &Run{ID: id, Parent: "a", State: state, Result: []byte(strconv.Quote(id))}
		child.Values, s.Final[id] = []Value{{Kind: "result", AtMs: s.nowMs}}, child
		s.store(Value{Kind: "child", Call: "map", Name: "items", Index: i, State: state, Data: child.Result})
	}
}

func (s *script) restart() {
	consumed := s.run.All("signal")[0]
	data, _ := json.Marshal(append(s.run.Past(), consumed.Data)) // It is valid.
	s.commit(Commit{Restart: data})
	s.run.Round++
	s.run.Values = slices.DeleteFunc(s.run.Values, func(v Value) bool {
		return v.Kind != "signal" && v.Kind != "cancellation" || v.Sequence == consumed.Sequence
	})
	s.store(Value{Kind: "data", Data: data})
}

// fault has what only a wrong server does.
func (s *script) fault(action, word string) bool {
	r := s.run
	switch action {
	case "hide":
		s.isWhole = false
	case "lose":
		r.Values = slices.DeleteFunc(r.Values,
			func(v Value) bool { return v.Kind == word || string(v.Data) == strconv.Quote(word) })
		r.IsCancelled = r.Find("cancellation", "") != nil
	case "swap":
		r.Values[0], r.Values[1] = r.Values[1], r.Values[0]
	case "leave":
		left := value("outcome", "step", "book", `{}`, 0)
		if word != "" {
			left = value("signal", "", "paid", strconv.Quote(word), 0)
		}
		r.Values = slices.Insert(r.Values, 0, left)
	case "round":
		r.Round, _ = strconv.Atoi(word) // The scripts have numbers.
	case "born":
		r.StartedMs = s.nowMs
	case "become":
		s.end(word)
	default:
		return false
	}
	return true
}
