package timer

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// rebuild makes the index of the partition anew from the two logs. It notes what is applied only
// with its last change: after a crash in between the next start begins again.
func (s *Schedule) rebuild() error {
	began := s.o.Clock.Elapsed()
	if err := s.o.Index.Drop(s.o.Partition); err != nil {
		return err
	}
	staging, visible := s.o.Staging, s.o.Visible
	a := Applied{Staging: staging.End(), Visible: visible.End(), Low: maxKey}
	if staging.Start() == staging.End() {
		// Nothing was ever staged, or all of it is gone and settled: no delivery has to be found.
		a.SettledTo = visible.End()
		return s.rebuilt(a)
	}
	s.o.OnRebuild(int(staging.Size()), 0)
	settled, past := newSettledSet(), newPast()
	settledTo, err := s.collectSettlements(settled, past)
	if err != nil {
		return err
	}
	a.SettledTo = min(settledTo, visible.End())
	// The settlements speak of every delivery below settledTo.
	err = eachMarked(visible, a.SettledTo, visible.End(), func(b batch.Batch) error {
		return EachDelivered(b, func(d Delivered) error {
			settled.add(d.Position)
			return nil
		})
	})
	if err != nil {
		return err
	}
	landings, err := s.addPending(settled, past, &a)
	if err == nil {
		err = s.findLandings(&a, landings)
	}
	if err != nil {
		return err
	}
	if err := s.rebuilt(a); err != nil {
		return err
	}
	records, took := int64(staging.End()-staging.Start()), s.o.Clock.Elapsed()-began
	s.stats.rebuilt(records, took)
	s.logger.Info("schedule index is made anew", zap.Int64("records", records),
		zap.Duration("took", took), zap.Int64("records_per_second", perSecond(records, took)))
	return nil
}

// rebuilt notes that the index is whole.
func (s *Schedule) rebuilt(a Applied) error {
	a.OwedFrom = s.turn.aloft.done(a.Staging)
	s.turn.applied = a
	if a.Staging > 0 { // of a partition that begins, nobody has to know
		s.logger.Info("schedule index is built", zap.Int64("pending", a.Pending),
			zap.Int64("staging", int64(a.Staging)), zap.Int64("visible", int64(a.Visible)))
	}
	stored := s.turn.limbo.replayed(a)
	return s.o.Index.Apply(s.o.Partition, &Change{Applied: &stored})
}

// collectSettlements puts all settled positions into the set, and all standings into past. It
// returns the greatest settledTo.
func (s *Schedule) collectSettlements(
	settled *settledSet, past *past,
) (settledTo Offset, err error) {
	staging := s.o.Staging
	err = staging.Headers(staging.Start(), staging.End(), func(h batch.Batch, _ int) error {
		if h.Kind() != batch.KindSettlement {
			return nil
		}
		return staging.Batches(h.BaseOffset(), h.LastOffset()+1, func(b batch.Batch) error {
			one, err := settlementOf(b)
			if err != nil {
				return err
			}
			one.each(settled.add)
			past.add(&one.standings)
			settledTo = max(settledTo, one.settledTo)
			return nil
		})
	})
	return settledTo, err
}

// addPending adds every staged record that is not settled to the index, and counts them in a. It
// returns how many of them were delivered and have no next time yet.
func (s *Schedule) addPending(
	settled *settledSet, past *past, a *Applied,
) (landings int64, err error) {
	var c Change
	l := newLedger(s.o.Index, s.o.Partition)
	l.isDelivered, l.onUnowed = settled.has, s.unowe
	l.past, l.paused = past, past.IsPaused()
	apply := func() error {
		c.reset()
		l.take(&c, a)
		a.Paused = l.paused
		sortEntries(c.Add) // The index takes them faster in order.
		for i := range c.Add {
			a.Low = minOf(a.Low, c.Add[i].Key)
		}
		return s.o.Index.Apply(s.o.Partition, &c)
	}
	add := func(b batch.Batch) (err error) {
		s.o.OnRebuild(0, len(b))
		switch b.Kind() {
		case batch.KindSettlement, batch.KindMessageIDs, batch.KindTransaction:
		case batch.KindCommand:
			var must bool
			if must, err = l.mustApply(b); err == nil && must {
				err = apply()
			}
			if err == nil {
				_, err = l.commands(b)
			}
		case batch.KindStaged:
			var dueNow int
			if dueNow, err = l.staged(b); dueNow > 0 {
				s.turn.owed.add(b.BaseOffset(), dueNow)
				s.turn.owed.expect(l.dueNowAt)
				s.turn.aloft.add(b.BaseOffset(), dueNow)
			}
		default:
			err = unknownKind(b)
		}
		if err != nil || l.length() < recoverOperationsMax {
			return err
		}
		return apply()
	}
	if err := s.o.Staging.Batches(s.o.Staging.Start(), s.o.Staging.End(), add); err != nil {
		return 0, err
	}
	return l.landings, apply()
}
