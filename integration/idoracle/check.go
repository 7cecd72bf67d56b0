package idoracle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Violation is an ID whose history no order explains.
type Violation struct {
	ID string
	// Assertion is 1, 2 or 3, as in the package's overview.
	Assertion int
	// Reason says what is wrong with one of the possible orders.
	Reason string
}

// Result is the verdict on a history.
type Result struct {
	Violations []Violation
	// IDs counts all IDs, and Undecided those with too many possible orders.
	IDs, Undecided int
	// Voided counts the pairs of a job and a group in which the job did not succeed. Without any,
	// the history says little.
	Voided int
}

// fact is an operation with all that the history tells about it.
type fact struct {
	Op
	index int // in History.Ops
	// end is the time by which the operation was accepted, if ever. From deadline on, it is in force.
	end, deadline Time
	isCertain     bool // It has applied.
	jobs          []Job
	attempts      []Attempt
}

// Check searches an order for each ID.
func Check(h *History) (r Result) {
	facts, strays := factsOf(h)
	r.Violations = strays
	ids := map[string]bool{}
	for _, f := range facts {
		if f.Kind == Put {
			ids[f.ID] = true
			r.Voided += f.countVoided(h.Groups)
		}
	}
	r.IDs = len(ids)
	needs := map[need]string{}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		own := slices.DeleteFunc(slices.Clone(facts), func(f *fact) bool { return !f.concerns(id) })
		s := search{h: h, facts: own}
		if assertion, reason := s.judge(); s.isExhausted() {
			r.Undecided++
		} else if assertion != 0 {
			r.Violations = append(r.Violations, Violation{id, assertion, reason})
		} else {
			r.Violations = append(r.Violations, s.checkTransactions(id, needs)...)
		}
	}
	return r
}

// factsOf also reports the runs that no client has sent.
func factsOf(h *History) (facts []*fact, strays []Violation) {
	byValue := map[string]*fact{}
	for i, o := range h.Ops {
		facts = append(facts, &fact{Op: o, index: i})
		if o.Kind == Put {
			byValue[o.Value] = facts[i]
		}
	}
	find := func(r Run) *fact {
		if byValue[r.Value] == nil {
			byValue[r.Value] = &fact{}
			strays = append(strays, Violation{"", 3, fmt.Sprintf("no client has sent %q", r.Value)})
		}
		return byValue[r.Value]
	}
	for _, j := range h.Jobs {
		f := find(j.Run)
		if !slices.ContainsFunc(f.jobs, func(first Job) bool { return first.Run == j.Run }) {
			f.jobs = append(f.jobs, j)
		}
	}
	for _, a := range h.Attempts {
		f := find(a.Run)
		f.attempts = append(f.attempts, a)
	}
	implied, committed := map[string]Time{}, map[string]bool{}
	for _, f := range slices.Backward(facts) {
		if later := implied[f.Stream]; later != 0 {
			f.Acked = min(cmp.Or(f.Acked, later), later)
		}
		if f.Stream != "" {
			implied[f.Stream] = f.Acked
		}
		if f.Transaction != "" && f.wasSeen() {
			committed[f.Transaction] = true
		}
	}
	for _, f := range facts {
		f.isCertain = f.Acked != 0 || f.wasSeen() || committed[f.Transaction]
		f.deadline = cmp.Or(f.Acked, h.Recovered)
		f.end = f.deadline
		for _, a := range f.attempts {
			f.end = min(f.end, a.Ended)
		}
	}
	return facts, strays
}

func (f *fact) wasSeen() bool { return len(f.jobs)+len(f.attempts) > 0 }

func (f *fact) precedes(other *fact) bool {
	if f.Stream != "" && f.Stream == other.Stream {
		return f.index < other.index
	}
	return f.end < other.Invoked
}

func (f *fact) hasSucceeded(j Job, g Group) bool {
	return slices.ContainsFunc(f.attempts, func(a Attempt) bool {
		return a.Run == j.Run && a.Group == g.Name && a.Succeeded
	})
}

func (f *fact) wasFinishedBy(at Time, j Job, g Group) bool {
	return slices.ContainsFunc(f.attempts, func(a Attempt) bool {
		return a.Run == j.Run && a.Group == g.Name && a.Confirmed != 0 && a.Confirmed < at
	})
}

func (f *fact) countVoided(groups []Group) (n int) {
	for _, j := range f.jobs {
		for _, g := range groups {
			if !f.hasSucceeded(j, g) {
				n++
			}
		}
	}
	return n
}

// judge returns the assertion that the ID violates, or 0. It tells them apart by weaker searches.
func (s *search) judge() (assertion int, reason string) {
	for _, f := range s.facts {
		if f.IsAborted && f.wasSeen() {
			return 3, fmt.Sprintf("%s was aborted, but its record was delivered", f)
		}
		if f.Rule == "" && len(f.jobs) > 1 {
			return 3, fmt.Sprintf("%s has applied %d times", f, len(f.jobs))
		}
	}
	if s.run(rules{}) {
		return 0, ""
	}
	reason = s.reason
	switch {
	case !s.run(rules{excusesUnanswered: true, excusesAbsence: true}):
		return 1, s.reason
	case !s.run(rules{excusesUnanswered: true}):
		return 2, s.reason
	}
	return 3, reason
}

// need is an outcome of an unanswered commit without which an ID has no order.
type need struct {
	transaction string
	applies     bool
}

// checkTransactions adds the needs of an ID, and reports those that contradict another ID's.
func (s *search) checkTransactions(id string, needs map[need]string) (found []Violation) {
	for _, f := range s.facts {
		if f.Transaction == "" || f.isCertain || f.IsAborted {
			continue
		}
		for _, applies := range []bool{false, true} {
			opposite := need{f.Transaction, !applies}
			if s.run(rules{assumed: opposite}) || s.isExhausted() {
				continue
			}
			needs[need{f.Transaction, applies}] = id
			if other, ok := needs[opposite]; ok {
				found = append(found, Violation{id, 3, fmt.Sprintf(
					"the transaction of %s has applied to only one of %s and %s", f, id, other)})
			}
		}
	}
	return found
}
