package idoracle

import (
	"fmt"
	"slices"
)

// stepsMax bounds the searches for one ID, whose effort grows with its concurrent operations.
const stepsMax = 500_000

// rules vary a search. The zero value has all assertions.
type rules struct {
	// excusesUnanswered lets unanswered and aborted operations apply to any subset of the records.
	excusesUnanswered bool
	// excusesAbsence omits assertion 2.
	excusesAbsence bool
	assumed        need
}

// continuation tells whether a declaration continues the recurring record before it. It then
// replaces no job.
type continuation int

const (
	startsAfresh continuation = iota
	changesTimes              // It voids like a new record, but inherits the count.
	mayContinue
	continues
)

// placed is an operation in an order.
type placed struct {
	*fact
	continuation continuation
}

// search tries the orders of the operations on one ID.
type search struct {
	h     *History
	facts []*fact
	steps int

	rules rules
	// hasPartial is set if an operation may have cancelled any subset of the records.
	hasPartial bool
	// reason is why the longest order has failed, and reasonDepth is that order's length.
	reason      string
	reasonDepth int
}

func (s *search) isExhausted() bool { return s.steps > stepsMax }

// run reports whether an order satisfies the rules.
func (s *search) run(r rules) bool {
	s.rules, s.hasPartial, s.reasonDepth = r, false, 0
	s.reason = "the responses contradict the order of a producer's sequence"
	var certain, optional []*fact
	for _, f := range s.facts {
		isAssumed := f.Transaction != "" && f.Transaction == r.assumed.transaction
		switch {
		case f.IsAborted && f.Transaction == "": // It was never sent.
		case f.Acked == 0 && r.excusesUnanswered:
			s.hasPartial = true
			if f.wasSeen() {
				certain = append(certain, f)
			}
		case f.IsAborted, isAssumed && !r.assumed.applies:
		case f.Acked == 0 && f.Kind == CancelPrefix:
			s.hasPartial = true
		case f.isCertain, isAssumed:
			certain = append(certain, f)
		default:
			optional = append(optional, f)
		}
	}
	return s.choose(certain, optional)
}

// choose tries each subset of the optional operations in which all transactions are complete.
func (s *search) choose(applied, optional []*fact) bool {
	if len(optional) == 0 {
		return s.extend(nil, applied)
	}
	with, rest := slices.Clone(applied), []*fact(nil)
	for i, f := range optional {
		if i == 0 || f.Transaction != "" && f.Transaction == optional[0].Transaction {
			with = append(with, f)
		} else {
			rest = append(rest, f)
		}
	}
	return s.choose(applied, rest) || !s.isExhausted() && s.choose(with, rest)
}

// extend tries each way to append the remaining operations to an order.
func (s *search) extend(order []placed, rest []*fact) bool {
	s.steps++
	if s.isExhausted() {
		return false
	}
	if len(rest) == 0 {
		return s.rules.excusesAbsence || s.explainsAbsences(order)
	}
	for i, f := range rest {
		if slices.ContainsFunc(rest, func(other *fact) bool { return other.precedes(f) }) {
			continue
		}
		next := placed{f, s.continuationOf(f, order)}
		others := slices.Concat(rest[:i], rest[i+1:])
		if s.isObeyed(next, order) && s.extend(append(order, next), others) {
			return true
		}
	}
	return false
}

func (s *search) continuationOf(f *fact, order []placed) continuation {
	if f.Rule == "" || len(order) == 0 || order[len(order)-1].Rule == "" {
		return startsAfresh
	}
	last := order[len(order)-1]
	if last.Rule != f.Rule && f.wasSeen() {
		return changesTimes
	} else if last.Rule != f.Rule {
		return mayContinue // If its count leaves no run, it ends the record and voids nothing.
	}
	wasPending := last.continuation == startsAfresh && f.deadline < last.PendingUntil
	if wasPending && last.deadline < f.Invoked {
		return continues
	}
	return mayContinue
}

func (s *search) fail(depth int, format string, args ...any) bool {
	if depth > s.reasonDepth {
		s.reason, s.reasonDepth = fmt.Sprintf(format, args...), depth
	}
	return false
}

// voids reports whether an operation may apply to the earlier jobs of a group.
func (s *search) voids(p placed, g Group) bool {
	return p.Kind != Put || s.h.ReplacesJobs && !g.IsUnique && p.continuation != continues
}

// isObeyed checks assertion 1 for an operation and the records before it.
func (s *search) isObeyed(p placed, earlier []placed) bool {
	if p.Acked == 0 && s.rules.excusesUnanswered {
		return true
	}
	for _, r := range earlier {
		if r.Rule == "" && p.deadline < r.PendingUntil && r.wasSeen() {
			return s.fail(len(earlier), "%s was delivered, but was pending at the time of %s", r.Value, p)
		}
		for _, g := range s.h.Groups {
			if !s.voids(p, g) || p.continuation == mayContinue {
				continue
			}
			for _, a := range r.attempts {
				if a.Group == g.Name && a.Began > p.deadline {
					return s.fail(len(earlier), "%s got %s from a fetch that began %s after %s was in force",
						g.Name, r.Value, a.Began-p.deadline, p)
				}
			}
		}
	}
	return true
}

// explainsAbsences checks assertion 2.
func (s *search) explainsAbsences(order []placed) bool {
	if s.hasPartial {
		return true
	}
	for i, r := range order {
		later := order[i+1:]
		// A declaration inherits the remaining runs, and can lose the last one in a failure.
		if r.Kind == Put && !r.wasSeen() && len(later) == 0 && r.continuation == startsAfresh {
			return s.fail(len(order), "%s was never delivered, and no operation follows it", r)
		}
		for _, g := range s.h.Groups {
			if slices.ContainsFunc(later, func(p placed) bool { return s.voids(p, g) }) {
				continue
			}
			for _, j := range r.jobs {
				if !r.hasSucceeded(j, g) && !isDuplicate(order, r, j, g) {
					return s.fail(len(order), "%s at %s never succeeded in %s, and nothing explains that",
						r, j.Position, g.Name)
				}
			}
		}
	}
	return true
}

// isDuplicate reports whether the job j of r may have arrived in a unique queue while an
// uncancelled job was unfinished. No cancellation follows r.
func isDuplicate(order []placed, r placed, j Job, g Group) bool {
	if !g.IsUnique {
		return false
	}
	for _, p := range slices.Backward(order) {
		if p.Kind != Put {
			break
		}
		for _, first := range p.jobs {
			isAhead := first.Partition == j.Partition && first.Offset < j.Offset
			if isAhead && !p.wasFinishedBy(r.Invoked, first, g) {
				return true
			}
		}
	}
	return false
}
