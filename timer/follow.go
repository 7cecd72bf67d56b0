package timer

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// errEnough ends a scan that has taken its share.
var errEnough = errors.New("enough for one step")

// follow takes staged batches below the staging log's high watermark into the index, and deliveries
// below the partition log's out of it, in one change; an operator's commands begin another.
func (s *Schedule) follow() (worked bool, err error) {
	st := &s.step
	before, to := st.applied, s.marks()
	if err := s.takeLanded(to.visible); err != nil {
		return false, err
	}
	for _, e := range st.drops {
		st.applier.drop(e)
	}
	st.drops = st.drops[:0]
	for more := true; more; before = st.applied {
		if more, err = s.takeStaged(to.staging); err != nil {
			return worked, err
		}
		applied, err := s.applyTaken(before)
		if err != nil {
			return worked, err
		}
		worked = worked || applied
	}
	return worked, nil
}

// applyTaken makes a change of what was taken since before.
func (s *Schedule) applyTaken(before index.Applied) (worked bool, err error) {
	st := &s.step
	c := &st.change
	c.Reset()
	if st.applied.Staging == before.Staging && st.applier.length() == 0 {
		s.landedTo.Store(int64(st.applied.Visible))
		return false, nil
	}
	st.applier.take(c, &st.applied)
	st.touched.note(c)
	s.stats.count(&st.applier.count)
	// In order, the index takes them with far fewer comparisons.
	entry.Sort(c.Add)
	for i := range c.Add {
		s.arrive(c.Add[i])
	}
	st.awaiting.release(st.applied.Staging, st.window.Arrive)
	st.window.Sweep()
	st.window.Evict()
	st.applied.Low = entry.Min(st.window.Low(), st.awaiting.low)
	c.MergeRemovals(before.Low, st.applied.Low)
	st.applied.SettledTo = max(st.applied.SettledTo, s.SettledTo())
	st.applied.DueNowFrom = st.dueNowUnlanded.Low(st.applied.Staging)
	st.applied.Paused = st.applier.paused
	applied := st.awaiting.replayed(st.applied)
	c.Applied = &applied
	if err := s.index.Apply(s.partition, c); err != nil {
		return false, err
	}
	// Behind the index: who looks for an id sees it in the one or in the other.
	s.fence.follow(applied.Staging)
	s.landedTo.Store(int64(st.applied.Visible))
	s.futures.answer()
	if applied.Staging > before.Staging && s.index.IsBehind() {
		st.followAt = max(st.followAt, s.o.Clock.Elapsed()) + time.Duration(c.Len())*followPace
	}
	return true, nil
}

// followPause is how long staged batches still wait because the index is behind. What has been
// taken in before is delivered meanwhile. Where many ids wait to be followed they do not wait: the
// fence would soon have no room, and hold up every record with an id.
func (s *Schedule) followPause() time.Duration {
	if s.step.followAt == 0 {
		return 0
	}
	left := s.step.followAt - s.o.Clock.Elapsed()
	if left <= followSlack || s.fence.isFilling() {
		return 0
	}
	return left
}

// takeStaged takes the staging log's batches below the high watermark. more says that it has
// stopped before a batch that can only be taken when the index has what is before it.
func (s *Schedule) takeStaged(bound Offset) (more bool, err error) {
	st := &s.step
	if mutant.On(mutant.DueNowBeforeStagingHW) || mutant.On(mutant.IndexAboveHW) {
		bound = s.stagingLog.End()
	}
	// What is due or in flight cannot leave memory: when it fills it, as it may while the disk is
	// full, the rest waits in the staging log.
	if st.applied.Staging >= bound || st.window.IsFull() || s.followPause() > 0 {
		st.stalled = false
		return false, nil
	}
	taken := 0
	err = s.stagingLog.Batches(st.applied.Staging, bound, func(b batch.Batch) error {
		if taken >= followBytesMax || st.applier.length() >= index.ChangeOperationsMax ||
			b.LastOffset() >= bound {
			return errEnough
		}
		if more, err = st.applier.mustApply(b); err != nil {
			return err
		}
		if more {
			return errEnough
		}
		taken += len(b)
		if err := s.takeBatch(b); err != nil {
			return err
		}
		st.applied.Staging = b.LastOffset() + 1
		return nil
	})
	if st.stalled = log.IsTransient(err); st.stalled {
		s.retryLater(st.window.Now(), err) // with the batches before it, all is whole
		return false, nil
	}
	if err != nil && !errors.Is(err, errEnough) {
		return false, err
	}
	return more, nil
}

// takeBatch reads one batch of the staging log.
func (s *Schedule) takeBatch(b batch.Batch) error {
	switch b.Kind() {
	case batch.KindSettlement:
		// Its deliveries are out of the index already: Settle stays below what has landed.
		settled, err := staging.ReadSettlement(b)
		if err != nil {
			return err
		}
		raise(&s.settledTo, settled.SettledTo)
		return nil
	case batch.KindMessageIDs, batch.KindTransaction: // nothing of the schedule's
		return nil
	case batch.KindStaged:
		dueNow, err := s.step.applier.staged(b)
		if err != nil {
			return err
		}
		s.expectDueNow(b.BaseOffset(), dueNow, s.step.applier.dueNowAt)
		return nil
	case batch.KindCommand:
		outcomes, err := s.step.applier.commands(b)
		s.futures.take(b.BaseOffset(), outcomes)
		return err
	default:
		return staging.UnknownKind(b)
	}
}

// takeLanded takes the deliveries that the partition log's high watermark has passed.
func (s *Schedule) takeLanded(visible Offset) error {
	st := &s.step
	if mutant.On(mutant.IndexAboveHW) {
		visible = s.partitionLog.End()
	}
	if visible < st.window.NextLanding() {
		// Nothing of ours lies between: the index need not be told before it changes anyway.
		st.applied.Visible = max(st.applied.Visible, visible)
		return nil
	}
	now := s.o.Clock.Now()
	var failed error
	st.window.Land(visible, func(f window.Sent) {
		if f.Flags.Has(entry.HasTerms) || len(st.inFlight) > 0 && st.inFlight[f.Position] != nil {
			failed = errors.Join(failed, s.landWithTerms(f.Key))
		} else {
			st.applier.land(entry.Entry{Key: f.Key, Length: f.Length, Flags: f.Flags})
		}
		if f.Flags.Has(entry.DueNow) {
			st.dueNowUnlanded.Done(f.Offset)
		}
		if f.LateFrom != window.NoLateness {
			s.stats.observe(now.Sub(f.LateFrom.Time()))
		}
	})
	st.applied.Visible = max(st.applied.Visible, visible)
	return failed
}

// landWithTerms takes the landing of a record that is in inFlight.
func (s *Schedule) landWithTerms(k entry.Key) error {
	st := &s.step
	f := st.inFlight[k.Position]
	if f == nil {
		return fmt.Errorf("%w: %s has landed and was not in flight", index.ErrFailed, k.Position)
	}
	delete(st.inFlight, k.Position)
	if f.Flags.Has(entry.Recurs) && !f.doomed {
		st.awaiting.put(awaitingEntry{Entry: f.Entry, keptTerms: f.keptTerms, verb: staging.VerbNext})
	}
	return st.applier.landed(f.Entry, f.id, f.doomed)
}

// arrive takes an entry that has just come into the index.
func (s *Schedule) arrive(e entry.Entry) {
	if e.Flags.Has(entry.Landed) && s.step.window.Covers(e.Key) {
		s.step.awaiting.put(awaitingEntry{Entry: e, verb: staging.VerbNext})
		return
	}
	s.step.window.Arrive(e)
}

// forget takes an entry that goes without a delivery, or whose time changes, out of memory. It
// returns false for one that is on its way to the partition log: it stays in the index until it
// lands.
func (s *Schedule) forget(e entry.Entry) bool {
	st := &s.step
	if st.awaiting.remove(e.Position) {
		return true
	}
	if f := st.inFlight[e.Position]; f != nil {
		f.doomed = true
		return false
	}
	if !e.Flags.Has(entry.HasTerms) && st.window.IsInFlight(e.Key) {
		return false
	}
	st.window.Remove(e.Key)
	return true
}

// rekey takes note that an operator has moved a record, and returns whether it stays where it is in
// memory: on its way, or awaiting its next time.
func (s *Schedule) rekey(e, moved entry.Entry) bool {
	st := &s.step
	if st.awaiting.rekey(moved) {
		return true
	}
	if st.awaiting.remove(e.Position) {
		return false
	}
	if f := st.inFlight[e.Position]; f != nil {
		f.Entry = moved
		st.window.Rekey(f.sentAs, moved.Key)
		return true
	}
	if !e.Flags.Has(entry.HasTerms) && st.window.IsInFlight(e.Key) {
		st.inFlight[e.Position] = &termsInFlight{Entry: moved, sentAs: e.Key}
		st.window.Rekey(e.Key, moved.Key)
		return true
	}
	st.window.Remove(e.Key)
	return false
}
