package runoracle

import (
	"cmp"
	"fmt"
	"slices"
)

// turn is what one worker has done with one job.
type turn struct {
	job        *View
	commits    []Commit // the acknowledged ones, in their order
	workflow   Workflow
	violations []Violation
}

func turnsOf(h History) (all []*turn) {
	commits := map[*View][]Commit{}
	for _, c := range h.Commits {
		if c.IsAcknowledged {
			commits[c.Job] = append(commits[c.Job], c)
		}
	}
	for _, v := range h.Views {
		if v.IsJob {
			all = append(all, &turn{job: v, commits: commits[v], workflow: h.Workflows[v.Workflow]})
		}
	}
	return all
}

func (t *turn) report(rule Rule, format string, args ...any) {
	detail := fmt.Sprintf(format, args...) + fmt.Sprintf(", in job %d", t.job.Offset)
	t.violations = append(t.violations, Violation{rule, t.job.ID, detail, true})
}

func (c *Commit) has(kind, name string) bool {
	return slices.ContainsFunc(c.Values,
		func(v Value) bool { return v.Kind == kind && v.Name == name })
}

// known returns a round of the run as the job and some of its first commits show it.
func (t *turn) known(round int, commits []Commit) *Run {
	r := &Run{Version: cmp.Or(t.job.Version, t.job.Worker), IsCancelled: t.job.IsCancelled}
	if round == t.job.Round {
		r.Values = slices.Clone(t.job.Values)
	} else {
		r.Version = t.job.Worker
	}
	for _, c := range commits {
		r.IsCancelled = r.IsCancelled || c.ReportsCancellation
		if c.Round == round {
			r.Values = append(r.Values, c.Values...)
		}
	}
	return r
}

func (t *turn) check() []Violation {
	if t.workflow.Since > t.job.Worker || t.job.Version > t.job.Worker {
		if len(t.job.Steps) > 0 || len(t.commits) > 0 {
			t.report(Deploys, "was continued by version %d", t.job.Worker)
		} else if t.job.IsFailed {
			t.report(Deploys, "has lost an attempt to version %d", t.job.Worker)
		}
		return t.violations
	}
	for _, step := range t.job.Steps {
		count := slices.IndexFunc(t.commits, func(c Commit) bool { return c.Answered.After(step.At) })
		if count < 0 {
			count = len(t.commits)
		}
		before, after := t.commits[:count], t.commits[count:]
		if t.workflow.IsUndo(step.Name) {
			t.checkUndo(step, before)
		} else {
			t.checkRelease(step, before)
			t.checkPlace(step, t.known(step.Round, before))
		}
		t.checkOutage(step, after)
	}
	if t.job.IsFinal && !slices.ContainsFunc(t.job.Steps, t.stalls) && !t.hasHeldFailure() {
		t.report(TrueStalls, "was stalled although no step has used up its attempts: %.500s",
			t.job.Failure)
	}
	return t.violations
}

// hasHeldFailure reports whether a step has used up its attempts in an earlier turn, which its
// sibling has ended before the error could leave the function.
func (t *turn) hasHeldFailure() bool {
	return slices.ContainsFunc(t.job.All("failure"), func(v Value) bool {
		return v.Field("last") != nil && t.job.FindAt("failure", v.Name, v.Index+1) == nil
	})
}

// checkRelease judges an ordinary step by what its worker must have known.
func (t *turn) checkRelease(step Step, before []Commit) {
	if t.workflow.isConcurrent(step.Name) { // Its sibling may commit again before it is seen.
		declares := func(c Commit) bool { return c.Round == step.Round && c.has("waiting", "undo "+step.Name) }
		before = before[:slices.IndexFunc(before, declares)+1]
	}
	switch r := t.known(step.Round, before); {
	case r.Find("waiting", EndStep) != nil:
		t.report(FirmEnds, "has begun %q after its stored end", step.Name)
	case r.IsCancelled:
		t.report(Cancellations, "has begun %q after the news of its cancellation", step.Name)
	case r.Find("outcome", step.Name) != nil:
		t.report(StepsOnce, "has begun %q despite its outcome", step.Name)
	}
}

func (t *turn) checkPlace(step Step, r *Run) {
	calls := t.workflow.reached(r)
	if len(calls) == 0 {
		return
	}
	i := slices.IndexFunc(calls, func(c Call) bool { return slices.Contains(c.Names(), step.Name) })
	if i < 0 {
		t.report(StepsInOrder, "has begun %q before it has passed %q", step.Name, calls[len(calls)-1].Name)
	} else if calls[i].HasUndo && r.Find("waiting", "undo "+step.Name) == nil {
		t.report(StepsInOrder, "has begun %q before its undo was stored", step.Name)
	}
}

func (t *turn) checkUndo(step Step, before []Commit) {
	r := t.known(step.Round, before)
	if len(t.workflow.Calls) == 0 {
		return
	}
	all := t.workflow.undos(r)
	i := slices.IndexFunc(all, func(u undo) bool { return u.name == step.Name })
	if i < 0 {
		t.report(TrueUndos, "has begun %q, which it has not reached", step.Name)
		return
	}
	// A commit that declares an undo releases its step, unless it reports the cancellation.
	released := t.known(step.Round, slices.DeleteFunc(slices.Clone(before),
		func(c Commit) bool { return c.ReportsCancellation }))
	mayBeDue := func(u undo) bool { return u.isDue || released.Find("waiting", u.name) != nil }
	skipped := slices.IndexFunc(all, func(u undo) bool {
		return u.place > all[i].place && mayBeDue(u) && r.Find("outcome", u.name) == nil
	})
	switch u := all[i]; {
	case r.Find("waiting", EndStep) == nil:
		t.report(TrueUndos, "has begun %q before its end was stored", u.name)
	case r.Find("outcome", u.name) != nil:
		t.report(StepsOnce, "has begun %q despite its outcome", u.name)
	case u.isKept:
		t.report(TrueUndos, "has begun %q, which it has kept", u.name)
	case !mayBeDue(u):
		t.report(TrueUndos, "has begun %q, whose step cannot have begun", u.name)
	case skipped >= 0:
		t.report(TrueUndos, "has begun %q before %q has ended", u.name, all[skipped].name)
	case !isSame(step.Argument, u.argument):
		t.report(TrueUndos, "has given %q the argument %.60s, not %.60s", u.name, step.Argument, u.argument)
	}
}

// stalls reports whether an attempt leaves its step for a retry of the run.
func (t *turn) stalls(step Step) bool {
	return step.Fate == Exhausts || step.Fate == Refuses && t.workflow.IsUndo(step.Name)
}

// checkOutage leaves a concurrent step to checkEnd, because its sibling may end the turn.
func (t *turn) checkOutage(step Step, after []Commit) {
	isStopped := !t.workflow.IsUndo(step.Name) && t.known(step.Round, t.commits).IsCancelled
	if !t.stalls(step) || isStopped || t.workflow.isConcurrent(step.Name) {
		return
	}
	for _, c := range after {
		switch {
		case c.End != "" || c.has("waiting", EndStep):
			t.report(Outages, "has ended after the last attempt of %q", step.Name)
		case c.Suspends || c.Restart != nil || c.has("outcome", step.Name):
			t.report(Outages, "has gone on after the last attempt of %q", step.Name)
		}
	}
}
