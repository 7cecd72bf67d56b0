package ids

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// violationsShown bounds the histories that a failed run prints for each complaint.
const violationsShown = 3

// judge completes the history, and fails the test if the oracle rejects it or if it says too little.
func (r *run) judge() {
	h, acked := &r.history, r.acked
	h.Lock, h.Skew, h.HasPauses, h.Drained = lockTime, r.skewMax, r.has(pauses), r.now()
	extendFetches(h)
	for _, o := range r.ops {
		h.Ops = append(h.Ops, *o)
	}
	for _, g := range r.passes {
		h.Groups = append(h.Groups, *g)
	}
	result := idoracle.Check(h)
	complaints := map[idoracle.Complaint]int{}
	var report strings.Builder
	for _, v := range result.Violations {
		complaints[v.Complaint]++
		if complaints[v.Complaint] <= violationsShown {
			fmt.Fprintf(&report, "\nID %s, %s: %s\n%s", v.ID, v.Complaint, v.Reason, h.Describe(v.ID))
			if v.Other != "" && v.Other != v.ID {
				fmt.Fprintf(&report, "The other ID is %s:\n%s", v.Other, h.Describe(v.Other))
			}
		}
	}
	summary := fmt.Sprintf("seed %d %v: %d operations, acknowledged %v; %d IDs, %d undecided; %d jobs, %d attempts; "+
		"load until %.0f s, recovered at %.0f s, drained at %.0f s", r.seed, r.features, len(h.Ops), acked, result.IDs,
		result.Undecided, len(h.Jobs), len(h.Attempts), r.loadEnded.Seconds(), h.Recovered.Seconds(),
		h.Drained.Seconds())
	isIdle := acked[idoracle.Put] < 50 || len(h.Attempts) < 20 || result.Undecided > result.IDs/10
	isUncontested := r.has(reuse) && acked[idoracle.Cancel] < 20
	switch {
	case len(result.Violations) > 0:
		r.t.Errorf("%s\ncomplaints: %v\n%s\n%s", summary, complaints, strings.Join(r.faults, "\n"), &report)
	case isIdle || isUncontested:
		r.t.Errorf("the run was too idle to mean anything: %s\n%s", summary, strings.Join(r.faults, "\n"))
	default:
		r.t.Log(summary)
	}
}

// extendFetches allows for a fault that has held up a broker's request for jobs beyond the end of its poll.
func extendFetches(h *idoracle.History) {
	for i := range h.Fetches {
		f := &h.Fetches[i]
		for _, fault := range h.Faults {
			if !f.IsExact && fault.From < f.To && f.From < fault.To {
				f.To = max(f.To, fault.To+takeTimeMax)
				break
			}
		}
	}
}
