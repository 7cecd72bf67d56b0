package runoracle

import (
	"slices"
	"strings"
)

// hasBegun reports whether a worker has begun an attempt that matches, in the run's last round.
func (s *story) hasBegun(matches func(Step) bool) bool {
	return slices.ContainsFunc(s.turns, func(t *turn) bool {
		return slices.ContainsFunc(t.job.Steps,
			func(step Step) bool { return step.Round == s.final.Round && matches(step) })
	})
}

// checkEnd judges the cause of the run's end, also of one that still waits for its undos.
func (s *story) checkEnd() {
	r, state := s.final, s.final.State
	w, isKnown := s.history.Workflows[r.Workflow]
	if state == "terminated" && !s.mayHave("terminate") {
		s.report(FirmEnds, "is terminated without a valid request")
	}
	for _, request := range s.sent("terminate") {
		if request.isPromised() && request.Result == "done" && state != "terminated" {
			s.report(FirmEnds, "is %s after it was terminated", state)
		}
	}
	for _, v := range s.views {
		if v.Round < r.Round && v.Find("waiting", EndStep) != nil {
			s.report(FirmEnds, "has restarted after its stored end")
		}
	}
	if end := r.Find("waiting", EndStep); end != nil {
		state = strings.Trim(string(end.Field("state")), `"`)
		if r.Result != nil && r.State != state && r.State != "terminated" {
			s.report(FirmEnds, "is %s, but its stored end is %s", r.State, state)
		}
	}
	if !isKnown {
		return
	}
	isRefusal := func(step Step) bool { return step.Fate == Refuses && !w.IsUndo(step.Name) }
	isLeft := func(c Call) bool { return !c.isPassed(r) }
	switch {
	case state == "cancelled" && !r.IsCancelled:
		s.report(FirmEnds, "ends as cancelled without a cancellation")
	case state == "failed" && !r.hasLostChild() && !s.hasBegun(isRefusal):
		s.report(Outages, "fails without a final error or a lost child: %.200s", r.Result)
	case state == "completed" && slices.ContainsFunc(w.CallsOf(r.Version), isLeft):
		s.report(FirmEnds, "has completed before its last call")
	}
}

// checkUndone asks the steps' own functions what has happened, and not only the stored values.
func (s *story) checkUndone() {
	r := s.final
	if r.State != "cancelled" && r.State != "failed" {
		return
	}
	for _, u := range s.history.Workflows[r.Workflow].undos(r) {
		isDue := u.isDue || s.hasBegun(func(step Step) bool {
			return step.Name == u.step && !slices.ContainsFunc(s.history.Restores,
				func(restore Restore) bool { return restore.isInDoubt(step.At) })
		})
		isDone := r.hasSucceeded(u.name) &&
			s.hasBegun(func(step Step) bool { return step.Name == u.name && step.Fate == Succeeds })
		if isDue && !u.isKept && !isDone {
			s.report(WholeUndos, "is %s without %q", r.State, u.name)
		}
	}
}

// checkStop protects the undo of something that a signal has brought, such as a payment.
func (s *story) checkStop() {
	r := s.final
	calls, stop := s.history.Workflows[r.Workflow].reached(r), r.Find("cancellation", "")
	signals := r.All("signal")
	if r.State != "cancelled" || stop == nil || len(calls) == 0 || len(signals) <= r.Consumed() {
		return
	}
	last, next := calls[len(calls)-1], signals[r.Consumed()]
	if last.Kind == "wait" && !last.isPassed(r) && next.Sequence < stop.Sequence {
		s.report(LastSignals, "has stopped at %q despite the signal %.20s", last.Name, next.Data)
	}
}
