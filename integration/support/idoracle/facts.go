package idoracle

import (
	"cmp"
	"slices"
)

// fact is an operation with all that the history tells about it.
type fact struct {
	Op
	index int // in History.Ops
	// end is the time by which the operation was accepted, if ever. From inForce on, it has applied.
	end, inForce Time
	isCertain    bool  // It was accepted.
	jobs         []Job // including the redriven copies
	attempts     []Attempt
	// reaches remembers the results of reachOf, which every order asks for again.
	reaches map[target]reach
}

// factsOf omits the jobs and attempts whose value no client has sent.
func factsOf(h *History) (facts []*fact) {
	byValue := map[string]*fact{}
	for i, o := range h.Ops {
		facts = append(facts, &fact{Op: o, index: i, reaches: map[target]reach{}})
		if o.Kind == Put {
			byValue[o.Value] = facts[i]
		}
	}
	for _, j := range h.Jobs {
		if f := byValue[j.Value]; f != nil {
			f.jobs = append(f.jobs, j)
		}
	}
	for _, a := range h.Attempts {
		if f := byValue[a.Value]; f != nil {
			f.attempts = append(f.attempts, a)
		}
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
		f.inForce = cmp.Or(f.Acked, h.Recovered)
		f.end = f.inForce
		for _, a := range f.attempts {
			f.end = min(f.end, a.Ended)
		}
	}
	return facts
}

func (f *fact) wasSeen() bool { return len(f.jobs)+len(f.attempts) > 0 }

// precedes reports whether every order has f before other.
func (f *fact) precedes(other *fact) bool {
	if f.Stream != "" && f.Stream == other.Stream {
		return f.index < other.index
	}
	return f.end < other.Invoked
}

// runs returns the deliveries of the record's own timetable.
func (f *fact) runs() []Job {
	return slices.DeleteFunc(slices.Clone(f.jobs), func(j Job) bool { return j.isCopy() || j.IsExtra })
}

// hasAttempt reports whether a group has an attempt of a run that matches.
func (f *fact) hasAttempt(r Run, g Group, matches func(Attempt) bool) bool {
	return slices.ContainsFunc(f.attempts, func(a Attempt) bool {
		return a.Run == r && a.Group == g.Name && matches(a)
	})
}

func (f *fact) wasTried(r Run, g Group) bool {
	return f.hasAttempt(r, g, func(Attempt) bool { return true })
}

// turn is a time in which a job had certainly started in a group, and had not finished.
type turn struct {
	Job
	of       *fact
	from, to Time
}

// turnsIn returns a turn for each record of the facts that the group has attempted. A turn includes
// the backoffs between the attempts. A worker that overruns its lock does not extend it.
func (h *History) turnsIn(g Group, facts []*fact) (turns []turn) {
	for _, f := range facts {
		for _, j := range f.jobs {
			t := turn{Job: j, of: f}
			for _, a := range f.attempts {
				if a.Group == g.Name && a.Run == j.Run && a.Offset == j.Offset {
					t.from = min(cmp.Or(t.from, a.Ended), a.Ended)
					t.to = max(t.to, min(a.Reported, a.Began+h.Lock))
				}
			}
			if t.from != 0 {
				turns = append(turns, t)
			}
		}
	}
	return turns
}
