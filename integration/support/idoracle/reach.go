package idoracle

import (
	"slices"
	"time"
)

// A cancellation ends the earlier jobs of every queue. So does a single record, except in a unique
// queue, and except for a job that is running: that one is spared in its group. A recurring record
// ends no job.
//
// A later queue or a reset replays the jobs that some group had completed before the operation, and
// no job that was ended without ever completing. A spared job is replayed once it has completed. A
// replay obeys the operations from its beginning on.
//
// It may leave out an ended job that has completed only as a redriven copy, after its cancellation,
// or shortly before a fault.

// completionStoredAfter is how long after its confirmation a completion may be unknown to a replay,
// if a fault follows.
const completionStoredAfter = 4 * time.Second

type reach int

const (
	never reach = iota
	maybe
	always
)

// target is a run of a record as the job of one group.
type target struct {
	of *fact
	Run
	group Group
}

// attempts returns the job's attempts in all groups that match.
func (t target) attempts(matches func(Attempt) bool) (all []Attempt) {
	for _, a := range t.of.attempts {
		if a.Run == t.Run && matches(a) {
			all = append(all, a)
		}
	}
	return all
}

func (t target) isOwn(a Attempt) bool { return a.Group == t.group.Name }

// follows reports whether the pass has certainly begun after an operation.
func (g Group) follows(p *fact) bool { return p.inForce < g.Invoked }

func (h *History) highestReach(ops []*fact, t target) (highest reach) {
	for _, p := range ops {
		highest = max(highest, h.reachOf(p, t))
	}
	return highest
}

// reachOf says whether an operation ends the job of an earlier record.
func (h *History) reachOf(p *fact, t target) reach {
	r, isKnown := p.reaches[t]
	if isKnown || p.recurs() {
		return r
	}
	switch {
	case t.group.follows(p):
		r = h.reachOfReplay(p, t)
	case t.group.Acked < p.Invoked:
		r = h.reachInQueue(p, t)
	default:
		if r = h.reachInQueue(p, t); r != h.reachOfReplay(p, t) {
			r = maybe
		}
	}
	// A later attempt shows that the job was left alone, so it must also keep its further ones.
	isLater := func(a Attempt) bool { return a.Began > p.inForce }
	if r == maybe && t.of.hasAttempt(t.Run, t.group, isLater) {
		r = never
	}
	p.reaches[t] = r
	return r
}

// reachInQueue is for an operation after the beginning of the pass.
func (h *History) reachInQueue(p *fact, t target) reach {
	switch {
	case p.Kind != Put:
		return always
	case t.group.IsUnique, h.wasRunning(t, p.span()):
		return never
	case h.mayHaveRun(t, p.span()):
		return maybe
	}
	return always
}

// reachOfReplay is for an operation before the beginning of the pass.
func (h *History) reachOfReplay(p *fact, t target) reach {
	deadline := h.Drained // A success in a later replay is no reason for this one.
	for _, a := range t.attempts(t.isOwn) {
		deadline = min(deadline, a.Ended)
	}
	successes := t.attempts(func(a Attempt) bool {
		return a.Verdict == Succeeds && !t.isOwn(a) && a.Reported < deadline
	})
	switch {
	case slices.ContainsFunc(successes, func(a Attempt) bool { return h.escapes(a, p, t) }):
		return never
	case p.Kind == Put:
		return h.reachOfReplacement(p, t, len(successes) > 0)
	case len(successes) > 0:
		return maybe
	}
	return always
}

// escapes reports whether a success has certainly completed its job before the operation, or, if
// that has spared the job, before a later pass.
func (h *History) escapes(a Attempt, p *fact, t target) bool {
	isCopy := func(j Job) bool { return j.Run == a.Run && j.Offset == a.Offset && j.isCopy() }
	if a.Confirmed == 0 || a.Confirmed > a.Began+h.Lock || slices.ContainsFunc(t.of.jobs, isCopy) ||
		!h.isSteady(a.Partition, Span{a.Began, a.Confirmed + completionStoredAfter}) {
		return false
	}
	isUnique := func(g Group) bool { return g.Name == a.Group && g.IsUnique }
	wasSpared := p.Kind == Put && !slices.ContainsFunc(h.Groups, isUnique)
	return a.Confirmed < p.Invoked || wasSpared && a.Confirmed < t.group.Invoked
}

// reachOfReplacement is reachOfReplay for a single record, and a job that has not certainly escaped
// it. Two rules meet if a queue has kept the job, because it is unique or has spared it: the replay
// may then follow either.
func (h *History) reachOfReplacement(p *fact, t target, mayBeCompleted bool) reach {
	var hasUnique, hadUnique, hasOther, hadOther, mayBeSpared bool
	for _, g := range h.Groups {
		hasUnique = hasUnique || g.IsUnique && !g.follows(p)
		hadUnique = hadUnique || g.IsUnique && g.Acked < p.Invoked
		hasOther = hasOther || !g.IsUnique && !g.follows(p)
		hadOther = hadOther || !g.IsUnique && g.Acked < p.Invoked
		isEarlierPass := g.Queue == t.group.Queue && g.Name != t.group.Name
		mayBeSpared = mayBeSpared || isEarlierPass && h.mayHaveRun(target{t.of, t.Run, g}, p.span())
	}
	switch {
	case t.group.IsUnique && hadUnique && !hasOther:
		return never
	case t.group.IsUnique, hasUnique && !hadOther, mayBeSpared, mayBeCompleted:
		return maybe
	}
	return always
}
