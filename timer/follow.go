package timer

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// errEnough ends a scan that has taken its share.
var errEnough = errors.New("enough for one turn")

// follow takes staged batches below the staging log's high watermark into the index, and deliveries
// below the partition log's out of it, in one change; an operator's commands begin another.
func (s *Schedule) follow() (worked bool, err error) {
	t := &s.turn
	before := t.applied
	if err := s.takeLanded(); err != nil {
		return false, err
	}
	for _, e := range t.drops {
		t.ledger.drop(e)
	}
	t.drops = t.drops[:0]
	for more := true; more; before = t.applied {
		if more, err = s.takeStaged(); err != nil {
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
func (s *Schedule) applyTaken(before Applied) (worked bool, err error) {
	t := &s.turn
	c := &t.change
	c.reset()
	if t.applied.Staging == before.Staging && t.ledger.length() == 0 {
		s.landedTo.Store(int64(t.applied.Visible))
		return false, nil
	}
	t.ledger.take(c, &t.applied)
	t.touched.note(c)
	s.stats.count(&t.ledger.count)
	// In order, the index takes them with far fewer comparisons.
	sortEntries(c.Add)
	for i := range c.Add {
		s.arrive(c.Add[i])
	}
	t.limbo.release(t.applied.Staging, t.near.arrive)
	t.near.bury()
	t.near.evict()
	t.applied.Low = minOf(t.near.low(), t.limbo.low)
	c.mergeRemovals(before.Low, t.applied.Low)
	t.applied.SettledTo = max(t.applied.SettledTo, s.SettledTo())
	t.applied.OwedFrom = t.aloft.done(t.applied.Staging)
	t.applied.Paused = t.ledger.paused
	applied := t.limbo.replayed(t.applied)
	c.Applied = &applied
	if err := s.o.Index.Apply(s.o.Partition, c); err != nil {
		return false, err
	}
	// Behind the index: who looks for an id sees it in the one or in the other.
	s.fence.follow(applied.Staging)
	s.landedTo.Store(int64(t.applied.Visible))
	s.steerings.answer()
	if applied.Staging > before.Staging && s.o.Index.IsBehind() {
		t.followAt = max(t.followAt, s.o.Clock.Elapsed()) + time.Duration(c.length())*followPace
	}
	return true, nil
}

// followPause is how long staged batches still wait because the index is behind. What has been
// taken in before is delivered meanwhile. Where many ids wait to be followed they do not wait: the
// fence would soon have no room, and hold up every record with an id.
func (s *Schedule) followPause() time.Duration {
	if s.turn.followAt == 0 {
		return 0
	}
	left := s.turn.followAt - s.o.Clock.Elapsed()
	if left <= followSlack || s.fence.isFilling() {
		return 0
	}
	return left
}

// takeStaged takes the staging log's batches below the high watermark. more says that it has
// stopped before a batch that can only be taken when the index has what is before it.
func (s *Schedule) takeStaged() (more bool, err error) {
	t := &s.turn
	bound := Offset(s.stagingHW.Load())
	if mutant.On(mutant.DueNowBeforeStagingHW) || mutant.On(mutant.IndexAboveHW) {
		bound = s.o.Staging.End()
	}
	// What is due or in flight cannot leave memory: when it fills it, as it may while the disk is
	// full, the rest waits in the staging log.
	if t.applied.Staging >= bound || t.near.isFull() || s.followPause() > 0 {
		t.stalled = false
		return false, nil
	}
	taken := 0
	err = s.o.Staging.Batches(t.applied.Staging, bound, func(b batch.Batch) error {
		if taken >= followBytesMax || t.ledger.length() >= changeOperationsMax ||
			b.LastOffset() >= bound {
			return errEnough
		}
		if more, err = t.ledger.mustApply(b); err != nil {
			return err
		}
		if more {
			return errEnough
		}
		taken += len(b)
		if err := s.takeBatch(b); err != nil {
			return err
		}
		t.applied.Staging = b.LastOffset() + 1
		return nil
	})
	if t.stalled = log.IsTransient(err); t.stalled {
		s.retryLater(t.near.Now(), err) // with the batches before it, all is whole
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
		settled, err := settlementOf(b)
		if err != nil {
			return err
		}
		raise(&s.settledTo, settled.settledTo)
		return nil
	case batch.KindMessageIDs, batch.KindTransaction: // nothing of the schedule's
		return nil
	case batch.KindStaged:
		dueNow, err := s.turn.ledger.staged(b)
		if err != nil {
			return err
		}
		if dueNow > 0 {
			s.turn.owed.add(b.BaseOffset(), dueNow)
			s.turn.owed.expect(s.turn.ledger.dueNowAt)
			s.turn.aloft.add(b.BaseOffset(), dueNow)
		}
		return nil
	case batch.KindCommand:
		outcomes, err := s.turn.ledger.commands(b)
		s.steerings.take(b.BaseOffset(), outcomes)
		return err
	default:
		return unknownKind(b)
	}
}

// takeLanded takes the deliveries that the partition log's high watermark has passed.
func (s *Schedule) takeLanded() error {
	t := &s.turn
	visible := Offset(s.visibleHW.Load())
	if mutant.On(mutant.IndexAboveHW) {
		visible = s.o.Visible.End()
	}
	if visible < t.near.nextLanding() {
		// Nothing of ours lies between: the index need not be told before it changes anyway.
		t.applied.Visible = max(t.applied.Visible, visible)
		return nil
	}
	now := s.o.Clock.Now()
	var failed error
	t.near.land(visible, func(f flown) {
		if f.flags.has(EntryTerms) || len(t.flying) > 0 && t.flying[f.Position] != nil {
			failed = errors.Join(failed, s.landSpecial(f.Key))
		} else {
			t.ledger.land(Entry{Key: f.Key, Length: f.length, Flags: f.flags})
		}
		if f.flags.has(EntryDueNow) {
			t.aloft.paid(f.Offset)
		}
		if f.lateFrom != noLateness {
			s.stats.observe(now.Sub(f.lateFrom.Time()))
		}
	})
	t.applied.Visible = max(t.applied.Visible, visible)
	return failed
}

// landSpecial takes the landing of a record that is in flying.
func (s *Schedule) landSpecial(k Key) error {
	t := &s.turn
	f := t.flying[k.Position]
	if f == nil {
		return fmt.Errorf("%w: %s has landed and was not in flight", ErrIndex, k.Position)
	}
	delete(t.flying, k.Position)
	if f.Flags.has(EntryRecurs) && !f.doomed {
		t.limbo.put(limboEntry{Entry: f.Entry, special: f.special, verb: VerbNext})
	}
	return t.ledger.landed(f.Entry, f.id, f.doomed)
}

// arrive takes an entry that has just come into the index.
func (s *Schedule) arrive(e Entry) {
	if e.Flags.has(EntryLanded) && s.turn.near.Covers(e.Key) {
		s.turn.limbo.put(limboEntry{Entry: e, verb: VerbNext})
		return
	}
	s.turn.near.arrive(e)
}

// forget takes an entry that goes without a delivery, or whose time changes, out of memory. It
// returns false for one that is on its way to the partition log: it stays in the index until it
// lands.
func (s *Schedule) forget(e Entry) bool {
	t := &s.turn
	if t.limbo.remove(e.Position) {
		return true
	}
	if f := t.flying[e.Position]; f != nil {
		f.doomed = true
		return false
	}
	if !e.Flags.has(EntryTerms) && t.near.IsInFlight(e.Key) {
		return false
	}
	t.near.kill(e.Key)
	return true
}

// rekey takes note that an operator has moved a record, and returns whether it stays where it is in
// memory: on its way, or in limbo until it is due again.
func (s *Schedule) rekey(e, moved Entry) bool {
	t := &s.turn
	if t.limbo.rekey(moved) {
		return true
	}
	if t.limbo.remove(e.Position) {
		return false
	}
	if f := t.flying[e.Position]; f != nil {
		f.Entry = moved
		t.near.rekey(f.flown, moved.Key)
		return true
	}
	if !e.Flags.has(EntryTerms) && t.near.IsInFlight(e.Key) {
		t.flying[e.Position] = &flyingRecord{Entry: moved, flown: e.Key}
		t.near.rekey(e.Key, moved.Key)
		return true
	}
	t.near.kill(e.Key)
	return false
}
