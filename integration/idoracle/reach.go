package idoracle

import "slices"

// A cancellation reaches the earlier jobs of every queue. So does a single record if the topic
// replaces jobs, except in a unique queue. A recurring record reaches no job.
//
// A later queue or a reset replays every record, so only the operations from then on reach its
// jobs. Below feature level 5, the manual does not promise that any operation reaches a job.

// jobsLevel is the feature level from which a cancellation is guaranteed for jobs.
const jobsLevel = 5

type reach int

const (
	never reach = iota
	maybe
	always
)

// reachOf says whether an operation applies to the earlier jobs of its ID in a group.
func (h *History) reachOf(f *fact, g Group) reach {
	replacesJobs := h.ReplacesJobs && !g.IsUnique && !f.recurs()
	switch {
	case f.Kind == Put && !replacesJobs, f.inForce < g.Invoked:
		return never
	case h.Level < jobsLevel, f.Invoked < g.Acked:
		return maybe
	}
	return always
}

// reachOfRepeats is like reachOf, for the duplicates of a cancellation. Below feature level 5, each
// repeats the sweep of the jobs before its original, which may have failed. That reaches a replay.
func (s *search) reachOfRepeats(original *fact, g Group) reach {
	repeats := func(f *fact) bool {
		return f.Kind == Cancel && f.MessageID == original.MessageID && s.reachOf(f, g) != never
	}
	if s.Level < jobsLevel && original.Kind == Cancel && original.MessageID != "" &&
		slices.ContainsFunc(s.facts, repeats) {
		return maybe
	}
	return never
}
