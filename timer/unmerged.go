package timer

import (
	"context"
	"math"
	"slices"
)

// A recurring record is unmerged if version 0.6.0 has accepted its declaration without an offline
// partition, which may have a record with the same ID. Its mark is a stored hold, which the first
// check after that partition's return ends. See "Unmerged records" in DESIGN.md.

// noteUnmerged implements applier.onUnmerged.
func (s *Schedule) noteUnmerged(id string) {
	h := &s.step.holds
	if !h.isLoaded {
		return // loadHolds finds the mark in the index.
	}
	one, ok := h.byID[id]
	if !ok {
		one = hold{checkAt: s.o.Clock.Elapsed() + holdCheckAfter, isLifted: true}
	}
	one.isStored, one.isUnmerged = true, true
	h.put(id, one)
}

// Unmerged returns those of the IDs that have a mark.
func (s *Schedule) Unmerged(ctx context.Context, ids []string) ([]string, error) {
	if !s.lockStep(ctx, math.MaxInt64) {
		return nil, ErrIndexBehind
	}
	defer s.step.Unlock()
	isMerged := func(id string) bool { return !s.step.holds.byID[id].isUnmerged }
	return slices.DeleteFunc(slices.Clone(ids), isMerged), nil
}

// EndUnmerged turns marks into ordinary holds, which ReleaseHolds then ends.
func (s *Schedule) EndUnmerged(ctx context.Context, ids []string) error {
	if !s.lockStep(ctx, math.MaxInt64) {
		return ErrIndexBehind
	}
	defer s.step.Unlock()
	h := &s.step.holds
	for _, id := range ids {
		if one, ok := h.byID[id]; ok {
			one.isUnmerged = false
			h.put(id, one)
		}
	}
	return nil
}
