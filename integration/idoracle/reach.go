package idoracle

// A cancellation reaches the earlier jobs of every queue. So does a single record if the topic
// replaces jobs, except in a unique queue. A recurring record reaches no job.
//
// A later queue or a reset replays every record, so only the operations from then on reach its
// jobs.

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
	case f.Invoked < g.Acked:
		return maybe
	}
	return always
}
