package staging

import "time"

// This file merges a recurring record with those that its declaration has missed, because their
// partitions were offline. See "Unmerged records" in ../DESIGN.md.

// MergeQuery returns the declaration with which a pending recurring record looks up its own state,
// and that of the records which it has missed.
func (r *Record) MergeQuery() (Declaration, error) {
	options, err := r.Decision.Options()
	return declarationOrNone(withoutDecision(r.Record, &r.Decision), &options).Changed(), err
}

// mergeMargin is the difference between two brokers' clocks that a merge allows for.
const mergeMargin = time.Minute

// IsNewest reports whether r was certainly appended after the other pending records with its ID.
// One of them may instead be its successor, which has missed it in turn. found includes r.
func (r *Record) IsNewest(found []Running) bool {
	candidates := 0
	for _, job := range found {
		isOlder := job.Appended > 0 && job.Appended.Add(mergeMargin) < r.Decision.Appended
		if !isOlder && !job.HasEnded {
			candidates++
		}
	}
	return candidates == 1
}

// Merge returns the state with which the record that has d goes on. It keeps its own run times, and
// the fewest runs that any record has left. A sum could count an inherited run twice.
func (d Declaration) Merge(own Running, missed []Running, now UnixMs) Running {
	for _, job := range missed {
		if d.Count > 0 && !job.Restarts {
			own.Left = min(own.Left, job.Left)
		}
	}
	if d.Count > 0 && own.Left == 0 {
		own.Ends, own.Memory = true, d.End(d.Count, now)
	}
	return own
}
