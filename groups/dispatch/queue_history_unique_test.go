package dispatch_test

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the part of TestQueueHistories that checks unique jobs.

func (h *queueHistory) isUnique(j *queueJob) bool { return h.settings.IsUnique && j.name != "" }

// excludes reports whether b is dropped if it arrives in a's partition while a is unfinished.
func (h *queueHistory) excludes(a, b *queueJob) bool {
	return h.sharesSeries(a, b) && !a.isRedriven && !b.isRedriven
}

// sharesSeries reports whether two jobs of a partition must not run at once.
func (h *queueHistory) sharesSeries(a, b *queueJob) bool {
	return a.overlap == batch.OverlapSkip && b.overlap == batch.OverlapSkip || h.isUnique(a) && a.name == b.name
}

// mayHaveFreedID reports whether a later job may have got j's ID although j is still running.
func (h *queueHistory) mayHaveFreedID(j *queueJob) bool { return h.isUnique(j) && j.mayBeCancelled }

// mayBeDuplicate is called when j arrives. The job must run if each earlier one with its ID is
// stored as finished, has expired, or has a confirmed cancellation.
func (h *queueHistory) mayBeDuplicate(j *queueJob) bool {
	if !h.isUnique(j) {
		return false
	}
	stored := h.state(h.parts[j.part])
	return slices.ContainsFunc(h.jobs[j.part], func(old *queueJob) bool {
		return old != nil && h.excludes(old, j) && !old.isCancelled && !old.isExpired(j.appendedAt) &&
			!isFinishedIn(stored, old.offset)
	})
}

func isFinishedIn(s share.State, offset batch.Offset) bool {
	return offset < s.Next && len(s.Select([]batch.Offset{offset})) == 0
}
