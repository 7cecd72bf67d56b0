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
func (s *Schedule) rebuild(to ends) error {
	began := s.o.Clock.Elapsed()
	if err := s.index.Drop(s.partition); err != nil {
		return err
	}
	all := index.Applied{Staging: to.staging, Visible: to.visible, Low: entry.MaxKey}
	records := int64(to.staging - s.stagingLog.Start())
	if records == 0 {
		// Nothing was ever staged, or all of it is gone and settled: no delivery has to be found.
		all.SettledTo = all.Visible
		return s.rebuilt(all)
	}
	s.o.OnRebuild(int(s.stagingLog.Size()), 0)
	r := rebuilder{
		replay: s.newReplay(all, to), delivered: entry.NewSet(), states: staging.NewKnownStates(),
	}
	r.ownApplier()

	// What was delivered: the settlements say it up to an offset, the partition log from there on.
	if err := r.readSettlements(); err != nil {
		return err
	}
	if err := r.readDeliveries(); err != nil {
		return err
	}
	// What is pending: all that was staged, but for that and for what the staging log ends itself.
	if err := r.addPending(); err != nil {
		return err
	}
	// When those recurring records were delivered that have no next time yet.
	if err := s.findLandings(&r.applied, r.applier.landings); err != nil {
		return err
	}
	if err := s.rebuilt(r.applied); err != nil {
		return err
	}

	took := s.o.Clock.Elapsed() - began
	s.stats.rebuilt(records, took)
	s.logger.Info("schedule index is made anew", zap.Int64("records", records),
		zap.Duration("took", took), zap.Int64("records_per_second", perSecond(records, took)))
	return nil
}

// rebuilder replays the whole staging log into an empty index.
type rebuilder struct {
	replay
	delivered *entry.Set
	states    *staging.KnownStates
}

// readSettlements collects the settled positions and the record states of all settlements.
func (r *rebuilder) readSettlements() error {
	take := func(b batch.Batch) error {
		one, err := staging.ReadSettlement(b)
		if err != nil {
			return err
		}
		one.Each(r.delivered.Add)
		r.states.Add(&one.States)
		r.applied.SettledTo = max(r.applied.SettledTo, min(one.SettledTo, r.applied.Visible))
		return nil
	}
	from, to := r.stagingLog.Start(), r.to.staging
	return r.stagingLog.Headers(from, to, func(h batch.Batch, _ int) error {
		if h.Kind() != batch.KindSettlement {
			return nil
		}
		return r.stagingLog.Batches(h.BaseOffset(), h.LastOffset()+1, take)
	})
}

// readDeliveries collects the positions of the deliveries that no settlement speaks of.
func (r *rebuilder) readDeliveries() error {
	from, to := r.applied.SettledTo, r.applied.Visible
	return eachMarked(r.partitionLog, from, to, func(b batch.Batch) error {
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			r.delivered.Add(d.Position)
			return nil
		})
	})
}

// addPending gives the staging log to an applier that knows what was delivered.
func (r *rebuilder) addPending() error {
	r.applier.isDelivered, r.applier.onForgone = r.delivered.Has, r.s.forgoDueNow
	r.applier.states, r.applier.paused = r.states, r.states.IsPaused()
	err := r.stagingLog.Batches(r.stagingLog.Start(), r.to.staging, r.stagingBatch)
	if err != nil {
		return err
	}
	return r.apply()
}

// stagingBatch replays one batch of the staging log.
func (r *rebuilder) stagingBatch(b batch.Batch) (err error) {
	r.s.o.OnRebuild(0, len(b))
	switch b.Kind() {
	case batch.KindSettlement, batch.KindMessageIDs, batch.KindTransaction:
	case batch.KindCommand:
		err = r.commands(b, r.apply)
	case batch.KindStaged:
		var dueNow int
		dueNow, err = r.applier.staged(b)
		r.s.expectDueNow(b.BaseOffset(), dueNow, r.applier.dueNowAt)
	default:
		err = staging.UnknownKind(b)
	}
	if err != nil || !r.isFull() {
		return err
	}
	return r.apply()
}

// apply makes the changes collected so far, without a word on how far they go.
func (r *rebuilder) apply() error { return r.index.Apply(r.partition, r.takeChange()) }

// rebuilt notes that the index is whole.
func (s *Schedule) rebuilt(a index.Applied) error {
	a.DueNowFrom = s.step.dueNowUnlanded.Low(a.Staging)
	s.step.applied = a
	if a.Staging > 0 { // of a partition that begins, nobody has to know
		s.logger.Info("schedule index is built", zap.Int64("pending", a.Pending),
			zap.Int64("staging", int64(a.Staging)), zap.Int64("visible", int64(a.Visible)))
	}
	stored := s.step.awaiting.replayed(a)
	return s.index.Apply(s.partition, &index.Change{Applied: &stored})
}
