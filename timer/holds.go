package timer

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A hold stops the runs of a recurring record from the lookup of an edit until the edit replaces
// the record. No clock ends a hold: if the record stays, the partition checks that no edit can
// arrive any more, and then releases it. See "Holds" in DESIGN.md.

const (
	// holdCheckAfter is the age at which a hold is checked, and holdSweep how often that is repeated.
	holdCheckAfter, holdSweep = 5 * time.Second, time.Second
	// holdsMax is the number of holds in a partition from which lookups are refused.
	holdsMax = 1 << 16
	// untilHoldEnds is the deferredEntry.until of a held run. Other deferred entries wait until the
	// index has applied the staging offset in that field. This value is never reached, so only
	// ReleaseHolds ends the wait.
	untilHoldEnds Offset = math.MaxInt64
)

// holds has a leader's holds. Times are Clock.Elapsed values. The step lock guards the struct.
type holds struct {
	byID     map[string]hold
	isLoaded bool // byID includes the holds of earlier leaders
	sweepAt  time.Duration
	// deliveredTo is the partition-log offset below which lookups have counted runs as delivered.
	deliveredTo Offset
}

type hold struct {
	checkAt  time.Duration
	isStored bool // the staging log has it
	// isUnmerged keeps the hold after a release. It then isLifted, and lets the record run.
	isUnmerged, isLifted bool
}

func (h *holds) has(id string) bool {
	one, ok := h.byID[id]
	return ok && !one.isLifted
}

func (h *holds) put(id string, one hold) {
	if h.byID == nil {
		h.byID = map[string]hold{}
	}
	h.byID[id] = one
}

// endHold implements applier.onSuperseded.
func (s *Schedule) endHold(id string) { delete(s.step.holds.byID, id) }

// loadHolds reads the holds of earlier leaders, before this one delivers anything.
func (s *Schedule) loadHolds() error {
	h := &s.step.holds
	if h.isLoaded {
		return nil
	}
	marks, err := s.index.ListHolds(s.partition)
	if err != nil {
		return err
	}
	if marks[index.EndedMark] == index.HasEnded && s.step.applied.Ended == 0 {
		// Version 0.5.0 has run, and has passed no cancellation on to the ended records. A rebuild must
		// not bring them back. After a failure, the mark stays for the next leader.
		_ = s.annotate(staging.AnnotateAllForgotten, []string{""})
	}
	delete(marks, index.EndedMark)
	for id, mark := range marks {
		h.put(id, hold{isStored: true, isUnmerged: mark == index.Unmerged})
	}
	h.isLoaded = true
	return nil
}

// hold holds a record. A producer that keeps retrying cannot postpone the check.
func (s *Schedule) hold(id string) {
	if h := &s.step.holds; !h.has(id) {
		one := h.byID[id]
		one.checkAt, one.isLifted = s.o.Clock.Elapsed()+holdCheckAfter, false
		h.put(id, one)
	}
}

// SecureHolds follows EachContinuedJob, and returns the offsets up to which the logs must be
// committed before its results may be used. The holds of movingIDs are then known to later leaders.
// Its errors are those of the Sink, and ErrIndexBehind.
func (s *Schedule) SecureHolds(
	ctx context.Context, movingIDs []string,
) (stagingEnd, partitionEnd Offset, err error) {
	if !s.lockStep(ctx, math.MaxInt64) {
		return 0, 0, ErrIndexBehind
	}
	defer s.step.Unlock()
	h := &s.step.holds
	if len(movingIDs) == 0 || !s.o.Replicated {
		return 0, h.deliveredTo, nil
	}
	ids := slices.DeleteFunc(slices.Clone(movingIDs),
		func(id string) bool { return !h.has(id) || h.byID[id].isStored })
	if err := s.annotate(staging.AnnotateHeld, ids); err != nil {
		return 0, 0, err
	}
	for _, id := range ids {
		h.put(id, hold{checkAt: h.byID[id].checkAt, isStored: true})
	}
	return s.stagingLog.End(), h.deliveredTo, nil
}

// annotate appends the same annotation for each ID. The caller has the step lock, so the log has
// the holds and releases of an ID in the order in which they took effect.
func (s *Schedule) annotate(kind staging.AnnotationKind, ids []string) error {
	for part := range slices.Chunk(ids, commandsMax) {
		all := make([]staging.Annotation, len(part))
		for i, id := range part {
			all[i] = staging.Annotation{Kind: kind, ID: id}
		}
		b := staging.WithAnnotations(staging.BuildCommands(s.wall(), nil), all)
		if _, err := s.o.Sink.Command(b); err != nil {
			return err
		}
	}
	return nil
}

// CheckHoldsSoon says that an edit of the records with the given IDs will not follow after all.
func (s *Schedule) CheckHoldsSoon(ctx context.Context, ids []string) error {
	if !s.lockStep(ctx, math.MaxInt64) {
		return ErrIndexBehind
	}
	defer s.wakeLoop()
	defer s.step.Unlock()
	h := &s.step.holds
	for _, id := range ids {
		if one, isHeld := h.byID[id]; isHeld {
			one.checkAt = 0
			h.byID[id], h.sweepAt = one, 0
		}
	}
	return nil
}

// sweepHolds asks for a check if a hold is old enough.
func (s *Schedule) sweepHolds() error {
	h := &s.step.holds
	if err := s.loadHolds(); err != nil || len(h.byID) == 0 {
		h.byID = nil
		return err
	}
	now := s.o.Clock.Elapsed()
	if now < h.sweepAt {
		return nil
	}
	h.sweepAt = now + holdSweep
	if len(h.sorted(func(one hold) bool { return one.checkAt <= now })) > 0 {
		s.o.OnStaleHolds()
	}
	return nil
}

func (h *holds) sorted(selects func(hold) bool) []string {
	ids := slices.Collect(maps.Keys(h.byID))
	ids = slices.DeleteFunc(ids, func(id string) bool { return !selects(h.byID[id]) })
	slices.Sort(ids)
	return ids
}

// StaleHolds returns the schedule IDs whose holds have to be checked.
func (s *Schedule) StaleHolds(ctx context.Context) ([]string, error) {
	if !s.lockStep(ctx, math.MaxInt64) {
		return nil, ErrIndexBehind
	}
	defer s.step.Unlock()
	now := s.o.Clock.Elapsed()
	return s.step.holds.sorted(func(one hold) bool { return one.checkAt <= now }), nil
}

// ReleaseHolds lets records run again. The caller must have the topic-wide locks of their IDs, and
// must have waited until all earlier edits have reached this partition. isLeader runs under the
// step lock, and returns an error if the leadership has changed since then.
func (s *Schedule) ReleaseHolds(ctx context.Context, ids []string, isLeader func() error) error {
	if !s.lockStep(ctx, math.MaxInt64) {
		return ErrIndexBehind
	}
	defer s.wakeLoop()
	defer s.step.Unlock()
	if err := isLeader(); err != nil {
		return err
	}
	st := &s.step
	var stored []string
	for _, id := range ids {
		one := st.holds.byID[id]
		if one.isUnmerged {
			one.checkAt, one.isLifted = s.o.Clock.Elapsed()+holdCheckAfter, true
			st.holds.put(id, one)
			continue
		}
		if one.isStored {
			stored = append(stored, id)
		}
		s.endHold(id)
	}
	for p, e := range st.deferred.entries.All {
		if e.until == untilHoldEnds && !st.holds.has(e.id) {
			st.window.Arrive(e.Entry)
			st.deferred.remove(p)
		}
	}
	return s.annotate(staging.AnnotateReleased, stored) // Without it, the next leader checks again.
}

// repeatHolds appends the stored holds again, because the pass may delete their batches.
func (c *cleaner) repeatHolds() error {
	s := c.s
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.role != roleLeader {
		return nil // The pass fails at its next append.
	}
	if err := s.loadHolds(); err != nil {
		return err
	}
	ids := s.step.holds.sorted(func(one hold) bool { return one.isStored && !one.isUnmerged })
	if err := s.annotate(staging.AnnotateHeld, ids); err != nil {
		return err
	}
	ids = s.step.holds.sorted(func(one hold) bool { return one.isUnmerged })
	return s.annotate(staging.AnnotateUnmerged, ids)
}
