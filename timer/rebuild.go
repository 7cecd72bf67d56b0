package timer

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// rebuild makes the index of the partition anew from the two logs. It notes what is applied only
// with its last change: after a crash in between the next start begins again.
func (s *Schedule) rebuild() error {
	began := s.o.Clock.Elapsed()
	if err := s.o.Index.Drop(s.o.Partition); err != nil {
		return err
	}
	stagingLog, visible := s.o.Staging, s.o.Visible
	a := index.Applied{Staging: stagingLog.End(), Visible: visible.End(), Low: entry.MaxKey}
	if stagingLog.Start() == stagingLog.End() {
		// Nothing was ever staged, or all of it is gone and settled: no delivery has to be found.
		a.SettledTo = visible.End()
		return s.rebuilt(a)
	}
	s.o.OnRebuild(int(stagingLog.Size()), 0)
	settled, states := newSettledSet(), staging.NewKnownStates()
	settledTo, err := s.collectSettlements(settled, states)
	if err != nil {
		return err
	}
	a.SettledTo = min(settledTo, visible.End())
	// The settlements speak of every delivery below SettledTo.
	err = eachMarked(visible, a.SettledTo, visible.End(), func(b batch.Batch) error {
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			settled.add(d.Position)
			return nil
		})
	})
	if err != nil {
		return err
	}
	landings, err := s.addPending(settled, states, &a)
	if err == nil {
		err = s.findLandings(&a, landings)
	}
	if err != nil {
		return err
	}
	if err := s.rebuilt(a); err != nil {
		return err
	}
	records, took := int64(stagingLog.End()-stagingLog.Start()), s.o.Clock.Elapsed()-began
	s.stats.rebuilt(records, took)
	s.logger.Info("schedule index is made anew", zap.Int64("records", records),
		zap.Duration("took", took), zap.Int64("records_per_second", perSecond(records, took)))
	return nil
}

// rebuilt notes that the index is whole.
func (s *Schedule) rebuilt(a index.Applied) error {
	a.DueNowFrom = s.step.dueNowUnlanded.Low(a.Staging)
	s.step.applied = a
	if a.Staging > 0 { // of a partition that begins, nobody has to know
		s.logger.Info("schedule index is built", zap.Int64("pending", a.Pending),
			zap.Int64("staging", int64(a.Staging)), zap.Int64("visible", int64(a.Visible)))
	}
	stored := s.step.awaiting.replayed(a)
	return s.o.Index.Apply(s.o.Partition, &index.Change{Applied: &stored})
}

// collectSettlements puts all settled positions into the set, and all record states into past. It
// returns the greatest SettledTo.
func (s *Schedule) collectSettlements(
	settled *settledSet, states *staging.KnownStates,
) (settledTo Offset, err error) {
	stagingLog := s.o.Staging
	err = stagingLog.Headers(stagingLog.Start(), stagingLog.End(), func(h batch.Batch, _ int) error {
		if h.Kind() != batch.KindSettlement {
			return nil
		}
		return stagingLog.Batches(h.BaseOffset(), h.LastOffset()+1, func(b batch.Batch) error {
			one, err := staging.ReadSettlement(b)
			if err != nil {
				return err
			}
			one.Each(settled.add)
			states.Add(&one.States)
			settledTo = max(settledTo, one.SettledTo)
			return nil
		})
	})
	return settledTo, err
}

// addPending adds every staged record that is not settled to the index, and counts them in a. It
// returns how many of them were delivered and have no next time yet.
func (s *Schedule) addPending(
	settled *settledSet, states *staging.KnownStates, a *index.Applied,
) (landings int64, err error) {
	var c index.Change
	l := newApplier(s.o.Index, s.o.Partition)
	l.isDelivered, l.onForgone = settled.has, s.forgoDueNow
	l.states, l.paused = states, states.IsPaused()
	apply := func() error {
		c.Reset()
		l.take(&c, a)
		a.Paused = l.paused
		entry.Sort(c.Add) // The index takes them faster in order.
		for i := range c.Add {
			a.Low = entry.Min(a.Low, c.Add[i].Key)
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
				s.step.dueNow.Add(b.BaseOffset(), dueNow)
				s.step.dueNow.Expect(l.dueNowAt)
				s.step.dueNowUnlanded.Add(b.BaseOffset(), dueNow)
			}
		default:
			err = staging.UnknownKind(b)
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
