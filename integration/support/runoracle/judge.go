package runoracle

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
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
	Cancellations Rule = "only compensation begins after a cancellation"
	PromptWakeUps Rule = "a suspension ends at an input that its worker has not seen"
	TrueStalls    Rule = "a run stalls only after a failure, and until a retry or a cancellation"
	NoneStuck     Rule = "each run ends, or waits for a true cause"
)

// Violation is a broken rule.
type Violation struct {
	Rule       Rule
	ID, Detail string
}

// Error names the rule and the run.
func (v Violation) Error() string { return fmt.Sprintf("%s: run %s %s", v.Rule, v.ID, v.Detail) }

// IsLasting reports whether the violation rests only on responses. Any other may vanish once the
// runs are at rest, and the history is complete.
func (v Violation) IsLasting() bool {
	return v.Rule == StepsOnce || v.Rule == FencedCommits || v.Rule == PromptWakeUps
}

// story is the part of a history that concerns one run.
type story struct {
	final      *Run
	requests   []Request
	views      []*View
	commits    []Commit
	children   []*Run
	hasFaults  bool
	violations []Violation
}

// Judge returns the violations in a history, in the order of the runs' IDs.
func Judge(h History) (all []Violation) {
	for _, r := range h.Restores {
		h = r.rewind(h)
	}
	stories := map[string]*story{}
	of := func(id string) *story {
		if stories[id] == nil {
			stories[id] = &story{final: &Run{ID: id}, hasFaults: h.HasFaults}
		}
		return stories[id]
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
		for _, check := range []func(){
			s.checkStarts, s.checkViews, s.checkCommits, s.checkSteps, s.checkSignals, s.checkWaits,
			s.checkDeadlines, s.checkJoin, s.checkCancellations, s.checkRest, s.checkRevisions,
			s.checkWakeUps, s.checkDelay, s.checkBackoffs, s.checkStalls, s.checkCancelledChildren,
		} {
			check()
		}
		all = append(all, s.violations...)
	}
	return all
}

func (s *story) report(rule Rule, format string, args ...any) {
	s.violations = append(s.violations, Violation{rule, s.final.ID, fmt.Sprintf(format, args...)})
}

func (s *story) sent(op string) []Request {
	return slices.DeleteFunc(slices.Clone(s.requests), func(r Request) bool { return r.Op != op })
}

func (r *Request) isPromised() bool { return r.Verdict == Acknowledged || r.Verdict == Committed }

func (r *Request) precedes(t time.Time) bool {
	return r.Verdict == Acknowledged && r.Answered.Before(t)
}

func placeOf(values []Value, data string) int {
	return slices.IndexFunc(values, func(v Value) bool { return string(v.Data) == data })
}

func senderOf(requests []Request, v *Value) *Request {
	for i, r := range requests {
		if r.Data == string(v.Data) && r.Verdict != Void {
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
	data := s.final.Find("data", "")
	if data == nil || s.final.Parent != "" {
		return
	}
	winner := senderOf(starts, data)
	if winner == nil {
		s.report(OneRun, "has the data %.60s of no valid start", data.Data)
	} else if slices.ContainsFunc(starts, func(r Request) bool { return r.precedes(winner.Sent) }) {
		s.report(OneRun, "has the data %.60s of a later start", data.Data)
	}
}

func (s *story) checkViews() {
	for _, v := range s.views {
		for i, value := range v.Values {
			if i >= len(s.final.Values) || !reflect.DeepEqual(value, s.final.Values[i]) {
				s.report(OneStory, "has lost or changed its value %d, the %s %q", i, value.Kind, value.Name)
				break
			}
		}
		if v.Result != nil && (v.State != s.final.State || !bytes.Equal(v.Result, s.final.Result)) {
			s.report(OneStory, "was %s with %.60s, and has changed", v.State, v.Result)
		}
	}
}

func (s *story) checkCommits() {
	for _, c := range s.commits {
		if !c.IsAcknowledged {
			continue
		}
		for _, v := range c.Values {
			got := s.final.FindAt(v.Kind, v.Name, v.Index)
			if got == nil || !bytes.Equal(got.Data, v.Data) {
				s.report(OneStory, "has lost the acknowledged %s %q", v.Kind, v.Name)
			}
		}
		for _, other := range s.views {
			isLater := other.Asked.After(c.Job.Got) || other.Offset > c.Job.Offset
			if other.IsJob && isLater && other.Got.Before(c.Sent) {
				s.report(FencedCommits, "has stored a commit of job %d after job %d", c.Job.Offset, other.Offset)
			}
		}
	}
}

func (s *story) checkSteps() {
	hasBegun := map[Step]bool{}
	for _, job := range s.views {
		for _, step := range job.Steps {
			isStored := slices.ContainsFunc(s.commits, func(c Commit) bool {
				return c.IsAcknowledged && c.Answered.Before(job.Asked) &&
					slices.ContainsFunc(c.Values, func(v Value) bool {
						return v.Name == step.Name && (v.Kind == "outcome" || v.Index >= step.Index)
					})
			})
			if isStored || hasBegun[step] && !s.hasFaults {
				s.report(StepsOnce, "has begun %q again in job %d", step.Name, job.Offset)
			}
			hasBegun[step] = true
		}
	}
}

func (s *story) checkSignals() {
	sent, stored := s.sent("signal"), s.final.All("signal")
	for _, r := range sent {
		if placeOf(stored, r.Data) >= 0 || !s.mayBeLate(&r) {
			s.checkSeen(SignalsOnce, &r, func(run *Run) bool { return placeOf(run.All("signal"), r.Data) >= 0 })
		}
	}
	for i, v := range stored {
		sender := senderOf(sent, &v)
		switch {
		case sender == nil:
			s.report(SignalsOnce, "has the signal %.60s of no valid request", v.Data)
		case placeOf(stored, sender.Data) != i:
			s.report(SignalsOnce, "has the signal %.60s twice", v.Data)
		case slices.ContainsFunc(sent, func(r Request) bool {
			return r.precedes(sender.Sent) && placeOf(stored, r.Data) > i
		}):
			s.report(SignalsOnce, "has the signal %.60s before an earlier one", v.Data)
		}
	}
}

func (s *story) checkWaits() {
	signals, consumed := s.final.All("signal"), 0
	for _, v := range s.final.All("outcome") {
		if v.Call != "wait" {
			continue
		}
		if string(v.Data) != "null" {
			if placeOf(signals, string(v.Data)) != consumed {
				s.report(SignalsOnce, "has consumed %.60s out of turn", v.Data)
			}
			consumed++
		} else if deadline := s.final.Find("deadline", v.Name); deadline != nil {
			used := signals[:min(consumed, len(signals))]
			for _, r := range s.sent("signal") {
				if r.precedes(time.UnixMilli(deadline.Int()-slackMs)) && placeOf(used, r.Data) < 0 {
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
		if outcome != nil && string(outcome.Data) == "null" && outcome.AtMs < v.Int() {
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
	for _, child := range s.children {
		if child.Result == nil {
			continue
		}
		ended++
		if i := placeOf(results, string(child.Result)); i < 0 || results[i].State != child.State {
			s.report(WholeJoins, "lacks the result of %s", child.ID)
		}
	}
	if len(s.children) != started || len(results) != ended || s.final.OpenChildren != started-ended {
		s.report(WholeJoins, "has started %d children, of which %d exist and %d have ended; it has %d results",
			started, len(s.children), ended, len(results))
	}
}

func (s *story) checkCancellations() {
	sent := s.sent("cancel")
	isValid := func(r Request) bool { return r.Verdict != Void }
	if s.final.IsCancelled && s.final.Parent == "" && !slices.ContainsFunc(sent, isValid) {
		s.report(Cancellations, "is cancelled without a valid request")
	}
	for _, r := range sent {
		hasStarted := slices.ContainsFunc(s.sent("start"),
			func(start Request) bool { return start.precedes(r.Sent) })
		if !hasStarted || !s.final.IsCancelled && s.mayBeLate(&r) {
			continue
		}
		s.checkSeen(Cancellations, &r, func(run *Run) bool { return run.IsCancelled })
		for _, job := range s.views {
			if r.precedes(job.Asked) && len(job.Steps) > 0 && !job.Steps[0].IsCompensation {
				s.report(Cancellations, "has begun %q in job %d", job.Steps[0].Name, job.Offset)
			}
		}
	}
}

func (s *story) checkCancelledChildren() {
	end := s.final.Find("result", "")
	mayCancel := end != nil ||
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
		if end != nil && outlives(end.AtMs) || slices.ContainsFunc(s.commits, func(c Commit) bool {
			return c.IsAcknowledged && c.CancelsChildren && outlives(c.Answered.UnixMilli()+slackMs)
		}) {
			s.report(Cancellations, "has spared its child %s", child.ID)
		}
	}
}

func (s *story) checkRevisions() {
	isUsed := map[string]bool{}
	for _, c := range s.commits {
		if c.IsAcknowledged && isUsed[c.Revision] {
			s.report(FencedCommits, "has stored two commits for the revision %s", c.Revision)
		}
		isUsed[c.Revision] = isUsed[c.Revision] || c.IsAcknowledged
	}
}

// checkWakeUps judges the views that show a run as a suspension has left it, but for inputs.
func (s *story) checkWakeUps() {
	for _, c := range s.commits {
		for _, v := range s.views {
			if !c.IsAcknowledged || !c.Suspends || v.Revision != c.NewRevision || v.State == "stalled" {
				continue
			}
			for _, input := range v.Values[min(len(c.Job.Values), len(v.Values)):] {
				isLate := v.DueMs == 0 || v.DueMs > max(input.AtMs, c.Answered.UnixMilli())+slackMs
				if isLate && (input.Kind == "signal" || input.Kind == "cancellation") {
					s.report(PromptWakeUps, "is due at %d despite a %s at %d", v.DueMs, input.Kind, input.AtMs)
				}
			}
		}
	}
}

func (s *story) checkDelay() {
	data := s.final.Find("data", "")
	if data == nil {
		return
	}
	start := senderOf(s.sent("start"), data)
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
			if backoff != nil && job.Got.UnixMilli()+slackMs < backoff.Int() {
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
			if v.Asked.After(stall.Got) && v.State != "stalled" && v.IsCancelled == stall.IsCancelled &&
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
