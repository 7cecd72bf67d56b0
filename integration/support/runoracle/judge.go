package runoracle

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"time"
)

// slackMs allows for rounding, and for the server's own reckoning of the time.
const slackMs = 5

// Rule is a promise of workflows.
type Rule string

// These are the rules that Judge checks.
const (
	OneRun        Rule = "an acknowledged start gives one run, and an aborted one none"
	OneStory      Rule = "all readers see the same values and result"
	StepsOnce     Rule = "a step does not begin again after its outcome is stored"
	SignalsOnce   Rule = "a signal is stored and consumed once, in order"
	TrueTimeouts  Rule = "no wait times out after its signal"
	FirmDeadlines Rule = "no deadline passes early, or moves"
	WholeJoins    Rule = "a join has each child's result once"
	FencedCommits Rule = "a commit fails after another worker has received the run"
	Cancellations Rule = "only undos begin once a worker knows of a cancellation"
	PromptWakeUps Rule = "a suspension ends at an input that its worker has not seen"
	TrueStalls    Rule = "a run stalls only after a failure, and until a retry or a cancellation"
	NoneStuck     Rule = "each run ends, or waits for a true cause"
	StepsInOrder  Rule = "a step begins after its undo and all earlier outcomes are stored"
	WholeUndos    Rule = "a cancelled or failed run has undone each begun step that it has not kept"
	TrueUndos     Rule = "only a due undo begins, with its step's result, and the last one first"
	FirmEnds      Rule = "a run ends for a true cause, and does not go on after its stored end"
	Outages       Rule = "a step or an undo without further attempts stalls its run"
	WholeRestarts Rule = "a restart forgets its round, but no waiting signal and no consumed key"
	LastSignals   Rule = "a wait returns a signal that has come before the cancellation"
	Deploys       Rule = "a worker that lacks a workflow or a version leaves the run alone"
)

// Violation is a broken rule.
type Violation struct {
	Rule       Rule
	ID, Detail string
	isOfOneJob bool
}

// Error names the rule and the run.
func (v Violation) Error() string { return fmt.Sprintf("%s: run %s %s", v.Rule, v.ID, v.Detail) }

// IsLasting reports whether the violation rests only on responses. Any other may vanish once the
// runs are at rest, and the history is complete.
func (v Violation) IsLasting() bool {
	return v.isOfOneJob || v.Rule == StepsOnce || v.Rule == FencedCommits || v.Rule == PromptWakeUps
}

// story is the part of a history that concerns one run.
type story struct {
	final    *Run
	requests []Request
	views    []*View
	commits  []Commit
	children []*Run
	// turns ignores the restores, which cannot change what a worker has done.
	turns      []*turn
	history    *History
	violations []Violation
}

// Judge returns the violations in a history, in the order of the runs' IDs.
func Judge(h History) (all []Violation) {
	stories := map[string]*story{}
	of := func(id string) *story {
		if stories[id] == nil {
			stories[id] = &story{final: &Run{ID: id}, history: &h}
		}
		return stories[id]
	}
	for _, t := range turnsOf(h) {
		of(t.job.ID).turns = append(of(t.job.ID).turns, t)
	}
	for _, r := range h.Restores {
		h = r.rewind(h)
	}
	for id, r := range h.Final {
		of(id).final = r
		if r.Parent != "" {
			of(r.Parent).children = append(of(r.Parent).children, r)
		}
	}
	for _, r := range h.Requests {
		of(r.ID).requests = append(of(r.ID).requests, r)
	}
	for _, v := range h.Views {
		of(v.ID).views = append(of(v.ID).views, v)
	}
	for _, c := range h.Commits {
		of(c.Job.ID).commits = append(of(c.Job.ID).commits, c)
	}
	for _, id := range slices.Sorted(maps.Keys(stories)) {
		s := stories[id]
		for _, t := range s.turns {
			all = append(all, t.check()...)
		}
		for _, check := range []func(){
			s.checkStarts, s.checkViews, s.checkCommits, s.checkFences, s.checkSteps, s.checkSignals,
			s.checkWaits, s.checkDeadlines, s.checkJoin, s.checkCancellations, s.checkRest,
			s.checkWakeUps, s.checkDelay, s.checkBackoffs, s.checkStalls, s.checkCancelledChildren,
			s.checkEnd, s.checkUndone, s.checkRounds, s.checkRestarts, s.checkKeys, s.checkStop,
		} {
			check()
		}
		all = append(all, s.violations...)
	}
	return all
}

func (s *story) report(rule Rule, format string, args ...any) {
	detail := fmt.Sprintf(format, args...)
	s.violations = append(s.violations, Violation{Rule: rule, ID: s.final.ID, Detail: detail})
}

func (s *story) sent(op string) []Request {
	return slices.DeleteFunc(slices.Clone(s.requests), func(r Request) bool { return r.Op != op })
}

func (r *Request) isPromised() bool { return r.Verdict == Acknowledged || r.Verdict == Committed }

func (r *Request) precedes(t time.Time) bool {
	return r.Verdict == Acknowledged && r.Answered.Before(t)
}

// mayHave reports whether a request with an operation may have taken effect.
func (s *story) mayHave(op string) bool {
	return slices.ContainsFunc(s.sent(op), func(r Request) bool { return r.Verdict != Void })
}

func senderOf(requests []Request, data string) *Request {
	for i, r := range requests {
		if r.Data == data && r.Verdict != Void {
			return &requests[i]
		}
	}
	return nil
}

// mayBeLate reports whether a request may have come after the run's end.
func (s *story) mayBeLate(r *Request) bool {
	end := s.final.Find("result", "")
	return end != nil && (r.Verdict != Acknowledged || end.AtMs <= r.Answered.UnixMilli()+slackMs)
}

// checkSeen reports a promised request whose effect the final run or a later view lacks.
func (s *story) checkSeen(rule Rule, r *Request, hasEffect func(*Run) bool) {
	if r.isPromised() && !hasEffect(s.final) {
		s.report(rule, "has lost the %s %.60s", r.Op, r.Data)
	}
	for _, v := range s.views {
		if r.precedes(v.Asked) && !hasEffect(&v.Run) {
			s.report(rule, "was shown without the acknowledged %s %.60s", r.Op, r.Data)
		}
	}
}

func (s *story) checkStarts() {
	starts := s.sent("start")
	for _, r := range starts {
		s.checkSeen(OneRun, &r, func(run *Run) bool { return run.Find("data", "") != nil })
	}
	if s.final.Find("data", "") == nil || s.final.Parent != "" {
		return
	}
	data := s.startData()
	winner := senderOf(starts, data)
	if winner == nil {
		s.report(OneRun, "has the data %.60s of no valid start", data)
	} else if slices.ContainsFunc(starts, func(r Request) bool { return r.precedes(winner.Sent) }) {
		s.report(OneRun, "has the data %.60s of a later start", data)
	}
}

func (s *story) startData() string {
	if past := s.final.Past(); len(past) > 0 {
		return string(past[0])
	}
	return ""
}

// checkViews compares each view with the final run, or with the longest view of a forgotten round.
func (s *story) checkViews() {
	longest := map[int][]Value{}
	for _, v := range s.views {
		if len(v.Values) > len(longest[v.Round]) {
			longest[v.Round] = v.Values
		}
	}
	longest[s.final.Round] = s.final.Values
	for _, v := range s.views {
		whole := longest[v.Round]
		for i, value := range v.Values {
			if i >= len(whole) || !reflect.DeepEqual(value, whole[i]) {
				s.report(OneStory, "has lost or changed its value %d, the %s %q", i, value.Kind, value.Name)
				break
			}
		}
		if v.Result != nil && (v.State != s.final.State || !bytes.Equal(v.Result, s.final.Result)) {
			s.report(OneStory, "was %s with %.60s, and has changed", v.State, v.Result)
		}
	}
}

// shownAfter returns the final run, and the views that were asked for after a time.
func (s *story) shownAfter(t time.Time) []*Run {
	all := []*Run{s.final}
	for _, v := range s.views {
		if v.Asked.After(t) {
			all = append(all, &v.Run)
		}
	}
	return all
}

func (s *story) checkCommits() {
	for _, c := range s.commits {
		if !c.IsAcknowledged {
			continue
		}
		later := s.shownAfter(c.Answered)
		for _, v := range c.Values {
			if slices.ContainsFunc(later, func(r *Run) bool {
				got := r.FindAt(v.Kind, v.Name, v.Index)
				return r.Round <= c.Round && (got == nil || !isSame(got.Data, v.Data))
			}) {
				s.report(OneStory, "has lost the acknowledged %s %q", v.Kind, v.Name)
			}
		}
		if c.End != "" && c.End != s.final.State {
			s.report(OneStory, "has lost the acknowledged end as %s", c.End)
		}
	}
}

func (s *story) checkFences() {
	isUsed := map[string]bool{}
	for _, c := range s.commits {
		if !c.IsAcknowledged {
			continue
		}
		if isUsed[c.Revision] {
			s.report(FencedCommits, "has stored two commits for the revision %s", c.Revision)
		}
		isUsed[c.Revision] = true
		for _, other := range s.views {
			isLater := other.Asked.After(c.Job.Got) || other.Offset > c.Job.Offset
			if other.IsJob && isLater && other.Got.Before(c.Sent) {
				s.report(FencedCommits, "has stored a commit of job %d after job %d", c.Job.Offset, other.Offset)
			}
		}
	}
}

func (s *story) checkSteps() {
	type attempt struct {
		name         string
		round, index int
	}
	hasBegun := map[attempt]bool{}
	for _, job := range s.views {
		for _, step := range job.Steps {
			isStored := slices.ContainsFunc(s.commits, func(c Commit) bool {
				return c.IsAcknowledged && c.Round == step.Round && c.Answered.Before(job.Asked) &&
					slices.ContainsFunc(c.Values, func(v Value) bool {
						isOver := v.Kind == "outcome" || v.Kind == "failure" && v.Index >= step.Index
						return v.Name == step.Name && isOver
					})
			})
			a := attempt{step.Name, step.Round, step.Index}
			if isStored || hasBegun[a] && !s.history.HasFaults {
				s.report(StepsOnce, "has begun %q again in job %d", step.Name, job.Offset)
			}
			// The last failure of an undo is not stored, so a retry repeats that attempt.
			hasBegun[a] = step.Fate != Exhausts && step.Fate != Refuses
		}
	}
}

func (s *story) checkSignals() {
	sent, stored := s.sent("signal"), s.final.signals()
	for _, r := range sent {
		if slices.Contains(stored, r.Data) || !s.mayBeLate(&r) {
			s.checkSeen(SignalsOnce, &r,
				func(run *Run) bool { return slices.Contains(run.signals(), r.Data) })
		}
	}
	for i, data := range stored {
		sender := senderOf(sent, data)
		switch {
		case sender == nil:
			s.report(SignalsOnce, "has the signal %.60s of no valid request", data)
		case slices.Index(stored, data) != i:
			s.report(SignalsOnce, "has the signal %.60s twice", data)
		case slices.ContainsFunc(sent, func(r Request) bool {
			return r.precedes(sender.Sent) && slices.Index(stored, r.Data) > i
		}):
			s.report(SignalsOnce, "has the signal %.60s before an earlier one", data)
		}
	}
}

func (s *story) checkWaits() {
	signals, all, consumed := s.final.All("signal"), s.final.signals(), 0
	for _, v := range s.final.All("outcome") {
		if v.Call != "wait" {
			continue
		}
		if sequence := string(v.Field("signal")); sequence != "" {
			if consumed >= len(signals) || sequence != strconv.Itoa(signals[consumed].Sequence) {
				s.report(SignalsOnce, "has consumed its value %s out of turn", sequence)
			}
			consumed++
		} else if deadline := s.final.Find("deadline", v.Name); deadline != nil {
			used := all[:len(all)-max(len(signals)-consumed, 0)]
			for _, r := range s.sent("signal") {
				if r.precedes(time.UnixMilli(deadline.Int()-slackMs)) && !slices.Contains(used, r.Data) {
					s.report(TrueTimeouts, "has timed out in %q despite %.60s", v.Name, r.Data)
				}
			}
		}
	}
}

func (s *story) checkDeadlines() {
	for _, v := range s.views {
		if v.IsJob && v.DueMs > v.Got.UnixMilli()+slackMs {
			s.report(FirmDeadlines, "had a job %d ms early", v.DueMs-v.Got.UnixMilli())
		}
	}
	for _, v := range s.final.All("deadline") {
		isAsked := slices.ContainsFunc(s.commits, func(c Commit) bool {
			return c.Sent.UnixMilli() <= v.AtMs+slackMs &&
				slices.Contains(c.Timers, Timer{v.Call, v.Name, v.Index, v.Int() - v.AtMs})
		})
		if !isAsked {
			s.report(FirmDeadlines, "has a deadline for %q that no worker has asked for", v.Name)
		}
		outcome := s.final.Find("outcome", v.Name)
		if outcome != nil && string(outcome.Data) == "{}" && outcome.AtMs < v.Int() {
			s.report(FirmDeadlines, "has passed the deadline of %q early", v.Name)
		}
	}
}

func (s *story) checkJoin() {
	started, results, ended := 0, s.final.All("child"), 0
	for _, group := range s.final.All("children") {
		started += int(group.Int())
		if s.final.Find("outcome", group.Name) != nil && len(results) != started {
			s.report(WholeJoins, "has joined %d of %d children", len(results), started)
		}
	}
	unmatched := slices.Clone(results) // Cancelled children have equal results.
	for _, child := range s.children {
		if child.Result == nil {
			continue
		}
		ended++
		i := slices.IndexFunc(unmatched,
			func(v Value) bool { return v.State == child.State && isSame(v.Data, child.Result) })
		if i < 0 {
			s.report(WholeJoins, "lacks the result of %s", child.ID)
		} else {
			unmatched = slices.Delete(unmatched, i, i+1)
		}
	}
	if len(s.children) != started || len(results) != ended || s.final.OpenChildren != started-ended {
		s.report(WholeJoins, "has started %d children, of which %d exist and %d have ended; it has %d results",
			started, len(s.children), ended, len(results))
	}
}

func (s *story) checkCancellations() {
	if s.final.IsCancelled && s.final.Parent == "" && !s.mayHave("cancel") {
		s.report(Cancellations, "is cancelled without a valid request")
	}
	for _, r := range s.sent("cancel") {
		// Only a caller that is told so loses a cancellation that comes before the start.
		isEarly := r.Result == "unknown" && !slices.ContainsFunc(s.sent("start"),
			func(start Request) bool { return start.precedes(r.Sent) })
		if isEarly || !s.final.IsCancelled && s.mayBeLate(&r) {
			continue
		}
		s.checkSeen(Cancellations, &r,
			func(run *Run) bool { return run.IsCancelled || run.State == "unstarted" })
		for _, c := range s.commits {
			if c.IsAcknowledged && r.precedes(c.Sent) && !c.ReportsCancellation {
				s.report(Cancellations, "has hidden its cancellation from a commit of job %d", c.Job.Offset)
			}
		}
	}
}

func (s *story) checkCancelledChildren() {
	end, stop := s.final.Find("result", ""), s.final.Find("cancellation", "")
	mayCancel := end != nil || stop != nil ||
		slices.ContainsFunc(s.commits, func(c Commit) bool { return c.CancelsChildren })
	for _, child := range s.children {
		if child.IsCancelled {
			if !mayCancel {
				s.report(Cancellations, "has not cancelled its child %s", child.ID)
			}
			continue
		}
		result := child.Find("result", "")
		outlives := func(ms int64) bool { return result == nil || result.AtMs > ms }
		start := child.Find("data", "")
		wasOpenAtStop := stop != nil && start != nil && start.AtMs < stop.AtMs && outlives(stop.AtMs)
		wasOpenAtCommit := slices.ContainsFunc(s.commits, func(c Commit) bool {
			return c.IsAcknowledged && c.CancelsChildren && outlives(c.Answered.UnixMilli()+slackMs)
		})
		if end != nil && outlives(end.AtMs) || wasOpenAtStop || wasOpenAtCommit {
			s.report(Cancellations, "has spared its child %s", child.ID)
		}
	}
}

// checkWakeUps judges the views that show a run as a suspension has left it, but for inputs.
func (s *story) checkWakeUps() {
	for _, c := range s.commits {
		for _, v := range s.views {
			isOpen := v.State != "stalled" && v.Result == nil
			if !c.IsAcknowledged || !c.Suspends || v.Revision != c.NewRevision || !isOpen {
				continue
			}
			for _, input := range slices.Concat(v.All("signal"), v.All("cancellation")) {
				isSeen := slices.ContainsFunc(c.Job.Values,
					func(seen Value) bool { return seen.Sequence == input.Sequence })
				isLate := v.DueMs == 0 || v.DueMs > max(input.AtMs, c.Answered.UnixMilli())+slackMs
				if isLate && !isSeen {
					s.report(PromptWakeUps, "is due at %d despite a %s at %d", v.DueMs, input.Kind, input.AtMs)
				}
			}
		}
	}
}

func (s *story) checkDelay() {
	start := senderOf(s.sent("start"), s.startData())
	for _, job := range s.views {
		if start != nil && job.IsJob && !job.IsCancelled &&
			job.Got.UnixMilli()+slackMs < start.Sent.UnixMilli()+start.DelayMs {
			s.report(FirmDeadlines, "had job %d before the end of its delay", job.Offset)
		}
	}
}

func (s *story) checkBackoffs() {
	for _, job := range s.views {
		for _, step := range job.Steps {
			backoff := job.FindAt("deadline", step.Name, step.Index-1)
			if backoff != nil && step.Round == job.Round && job.Got.UnixMilli()+slackMs < backoff.Int() {
				s.report(FirmDeadlines, "has repeated %q before the end of its backoff", step.Name)
			}
		}
	}
}

func (s *story) checkStalls() {
	// mayFall reports whether a request may have taken effect between two times.
	mayFall := func(op string, from, to time.Time) bool {
		return slices.ContainsFunc(s.sent(op), func(r Request) bool {
			return r.Verdict != Void && r.Sent.Before(to) && !r.precedes(from)
		})
	}
	for _, stall := range s.views {
		if stall.State != "stalled" {
			continue
		}
		if !mayFall("fail", time.Time{}, stall.Got) {
			s.report(TrueStalls, "has stalled without a failure: %s", stall.Reason)
		}
		for _, v := range s.views {
			goesOn := v.State != "stalled" && v.State != "terminated"
			if v.Asked.After(stall.Got) && goesOn && v.IsCancelled == stall.IsCancelled &&
				!mayFall("retry", stall.Asked, v.Got) {
				s.report(TrueStalls, "is %s without a retry", v.State)
			}
		}
	}
}

// checkRest accepts one cause to stay open: a wait without a timeout, for which no signal is left.
func (s *story) checkRest() {
	r := s.final
	if r.Result != nil || r.State == "" || r.State == "unstarted" {
		return
	}
	isInCall := slices.ContainsFunc(slices.Concat(r.All("deadline"), r.All("children")),
		func(v Value) bool { return r.Find("outcome", v.Name) == nil })
	hasInput := r.IsCancelled || r.Consumed() < len(r.All("signal"))
	if r.State != "waiting" || r.DueMs != 0 || isInCall || hasInput {
		s.report(NoneStuck, "is %s with %d values, and due at %d %s",
			r.State, len(r.Values), r.DueMs, r.Reason)
	}
}
