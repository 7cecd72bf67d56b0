package run

import (
	"strings"
	"testing"
)

func TestForwardedCancellationWaitsForTheStart(t *testing.T) {
	h := newHome(t)
	h.want(Unknown, op(OpCancel, "a"))
	h.want(Unknown, h.forwarded(op(OpCancel, "~2.00")))
	h.want(Done, h.forwarded(op(OpCancel, "a")))
	h.want(Done, h.forwarded(op(OpCancel, "never started")))
	h.want(Duplicate, h.forwarded(op(OpCancel, "a")))
	h.Now += UnixMs(h.RetentionMs) - 1
	h.want(Done, Request{Op: OpStart, ID: "a", Name: "flow", DelayMs: 100})
	equal(h, "values", h.summary("a"), `0 cancellation "why", 1 data null`)
	equal(h, "is cancelled", h.head("a").IsCancelled, true)
	equal(h, "due", h.head("a").Due, h.Now)
	h.Now++
	h.sweep()
	equal(h, "the stored runs", strings.Join(h.ids(), " "), "a")
}

func TestFailedRunKeepsItsError(t *testing.T) {
	for data, want := range map[string]string{
		`{"error":"KeyError: 'font'","traceback":"a\nb"}`: "KeyError: 'font'",
		`{"error":"` + strings.Repeat("é", 501) + `"}`:    strings.Repeat("é", 500),
		`{"error":7}`: "",
		`null`:        "",
	} {
		h := newHome(t)
		h.do(start("a"))
		h.want(Done, h.commit("a", Commit{End: &End{State: Failed, Data: []byte(data)}}))
		equal(h, "the reason", h.head("a").Reason, want)
	}
}

func TestRetryLeavesOnlyLaterFailuresAsTheReason(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	store := func(kind Kind, name string, index int32, data, want string) {
		t.Helper()
		v := NewValue{Kind: kind, Call: CallStep, Name: name, Index: index, Data: []byte(data)}
		h.want(Done, h.commit("a", Commit{Values: []NewValue{v}}))
		h.want(Done, h.commit("a", Commit{}))
		equal(h, "the reason", h.head("a").Reason, want)
	}
	store(KindWaiting, "undo pay", 0, `null`, "")
	store(KindFailure, "pay", 1, `{"error":"down","traceback":"a","stalled":true}`, `step "pay" has failed: down`)
	h.want(Done, Request{Op: OpStall, ID: "a", Turn: h.head("a").Turn, Reason: "no attempt is left"})
	equal(h, "the reason of the stall", h.head("a").Reason, "no attempt is left")
	h.want(Done, op(OpRetry, "a"))
	equal(h, "the reason after the retry", h.head("a").Reason, "")
	store(KindFailure, "pay", 2, `{"error":"slow"}`, `step "pay" has failed: slow`)
	store(KindWaiting, "~end", 0, `{"state":"cancelled"}`, "")
	store(KindFailure, "undo pay", 1, `{"error":"down"}`, `step "undo pay" has failed: down`)
	store(KindOutcome, "undo pay", 0, `{"value":null}`, "")
}

func TestOnlyAFailedTurnBlocksARun(t *testing.T) {
	h := newHome(t)
	h.Room = 3
	h.do(start("blocked"), start("ready"), start("retried"))
	failure := NewValue{Kind: KindFailure, Call: CallStep, Name: "s", Index: 1, Data: []byte(`{"error":"down"}`)}
	h.do(h.commit("blocked", Commit{Failure: "no such workflow"}), h.commit("retried", Commit{Values: []NewValue{failure}}))
	blocked := func() (ids string) {
		heads, err := Blocked(h, h.Now, h.Now)
		h.must(err)
		for i := range heads {
			ids += heads[i].ID
		}
		return ids
	}
	equal(h, "blocked runs", blocked(), "blocked")
	h.do(h.commit("blocked", restart("")))
	equal(h, "blocked runs after a commit", blocked(), "")
}

func TestStallYieldsToAnUntoldCancellation(t *testing.T) {
	for history, want := range map[string]State{
		"job commit cancel failure":         Open,
		"job commit failure cancel":         Open,
		"job cancel":                        Open, // Its workers have died.
		"job restart cancel signal failure": Open,
		"job commit failure":                Stalled,
		"job signal failure":                Stalled,
		"job cancel commit failure":         Stalled,
		"job cancel restart":                Stalled,
		"cancel job failure":                Stalled,
		"job cancel failure job failure":    Stalled,
		"job suspend cancel job":            Stalled,
	} {
		t.Run(history, func(t *testing.T) {
			h := newHome(t) // Its clock stands still.
			h.do(start("a"))
			commits := map[string]Commit{
				"commit": {}, "failure": {Failure: "down"}, "restart": restart(""), "suspend": sleep("s", 100),
			}
			var job Head
			for event := range strings.FieldsSeq(history) {
				switch event {
				case "job":
					job = h.head("a")
				case "cancel":
					h.want(Done, op(OpCancel, "a"))
				case "signal":
					h.want(Done, signal("a", "k"))
				default:
					r := h.commit("a", commits[event])
					r.Commit.Inputs = job.Inputs
					h.want(Done, r)
				}
			}
			const flagsOfRelease = 0b11
			equal(h, "unknown flags", h.facts[HeadKey("a")][2]&^flagsOfRelease, 0)
			stall := Request{Op: OpStall, ID: "a", Turn: h.head("a").Turn}
			h.want(Done, stall)
			h.want(Lost, stall)
			equal(h, "the state", h.head("a").State, want)
			if want == Open {
				equal(h, "the due time", h.head("a").Due, h.Now)
				h.want(Done, Request{Op: OpStall, ID: "a", Turn: h.head("a").Turn})
				equal(h, "the state after the next stall", h.head("a").State, Stalled)
			}
		})
	}
}

func TestARunThatIsLeftToAnotherWorkerHasNotFailed(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	const left = "the run is left to another worker: this worker lacks the workflow flow"
	for failure, want := range map[string]string{left: left, "bug": "the last turn has failed: bug"} {
		h.want(Done, h.commit("a", Commit{Failure: failure}))
		heads, err := Blocked(h, h.Now, h.Now)
		h.must(err)
		equal(h, "blocked runs", len(heads), 1)
		equal(h, "the reason", heads[0].ShownReason(), want)
	}
}
