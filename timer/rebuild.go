package timer

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file recreates a lost index from the logs. A position identifies a record by leader epoch,
// staging offset and occurrence. A settlement is a staging-log batch that lists deliveries, so that
// they can be deleted from the partition log. A record state is a checkpoint of a pending record
// that replaces the commands about it.

// rebuild recreates the partition's index from the two logs. Only its last change stores Applied,
// so a rebuild that a crash interrupts starts over.
func (s *Schedule) rebuild(to ends) error {
	began := s.o.Clock.Elapsed()
	if err := s.index.Drop(s.partition); err != nil {
		return err
	}
	all := index.Applied{Staging: to.staging, PartitionLog: to.partitionLog, Low: entry.MaxKey}
	records := int64(to.staging - s.stagingLog.Start())
	if records == 0 {
		// The staging log is empty, so no delivery can belong to a pending record.
		all.SettledTo = all.PartitionLog
		return s.finishRebuild(all)
	}
	s.o.OnRebuild(int(s.stagingLog.Size()), 0)
	r := rebuilder{
		replay: s.newReplay(all, to), delivered: entry.NewSet(), states: staging.NewKnownStates(),
		restorer: history.Restorer{
			Journal: s.step.journal, To: history.Ends{Staging: to.staging, PartitionLog: to.partitionLog},
		},
	}
	r.initApplier()

	// Collect the delivered positions: from the settlements up to SettledTo, and from the partition
	// log after that.
	if err := r.readSettlements(); err != nil {
		return err
	}
	// A replica may have cleaned records that ended after the leader's last archive.
	r.applier.isUnsure = r.restorer.Finish() || r.wasCleaned && s.o.Replicated
	if err := r.readDeliveries(); err != nil {
		return err
	}
	// Index every staged record that was neither delivered nor ended by a later batch.
	if err := r.addPending(); err != nil {
		return err
	}
	// Find the delivery times of the recurring records that have no next due time yet.
	if err := s.findDeliveries(&r.applied, r.applier.awaitingNext); err != nil {
		return err
	}
	if err := s.finishRebuild(r.applied); err != nil {
		return err
	}

	took := s.o.Clock.Elapsed() - began
	s.stats.rebuilt(records, took)
	s.logger.Info("rebuilt the schedule index", zap.Int64("records", records),
		zap.Duration("took", took), zap.Int64("records_per_second", perSecond(records, took)))
	return nil
}

// rebuilder replays the whole staging log into an empty index.
type rebuilder struct {
	replay
	delivered *entry.Set
	states    *staging.KnownStates

	restorer   history.Restorer
	wasCleaned bool // a cleaning of the staging log has begun
}

// readSettlements collects the settled positions and the record states of all settlements. It
// also restores the archived history.
func (r *rebuilder) readSettlements() error {
	collect := func(b batch.Batch) error {
		if staging.IsArchive(b) {
			return r.restoreHistory(b, &staging.Settlement{})
		}
		settled, err := staging.ReadSettlement(b)
		if err != nil {
			return err
		}
		settled.Each(r.delivered.Add)
		r.states.Add(&settled.States)
		r.applied.SettledTo = max(r.applied.SettledTo, min(settled.SettledTo, r.applied.PartitionLog))
		return r.restoreHistory(b, &settled)
	}
	from, to := r.stagingLog.Start(), r.to.staging
	return r.stagingLog.Headers(from, to, func(h batch.Batch, _ int) error {
		if h.Kind() != batch.KindSettlement && !staging.IsArchive(h) {
			return nil
		}
		return r.stagingLog.Batches(h.BaseOffset(), h.LastOffset()+1, collect)
	})
}

// readDeliveries collects the positions of the deliveries that no settlement covers.
func (r *rebuilder) readDeliveries() error {
	from, to := r.applied.SettledTo, r.applied.PartitionLog
	return eachDeliveryBatch(r.partitionLog, from, to, func(b batch.Batch) error {
		err := staging.EachDelivered(b, func(d staging.Delivered) error {
			r.delivered.Add(d.Position)
			r.applier.noteDelivered(&d, deliveryInfoOf(b).at)
			return nil
		})
		if err != nil {
			return err
		}
		return r.applyIfFull()
	})
}

// addPending replays the whole staging log, skipping the delivered records.
func (r *rebuilder) addPending() error {
	r.applier.isDelivered, r.applier.onDueNowDone = r.delivered.Has, r.s.releaseDueNow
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
		if !staging.IsArchive(b) {
			err = r.commands(b, r.apply)
		}
	case batch.KindStaged:
		var dueNow int
		dueNow, err = r.applier.applyStaged(b)
		r.s.expectDueNow(b.BaseOffset(), dueNow, r.applier.dueNowAt)
	default:
		err = staging.UnknownKind(b)
	}
	if err != nil {
		return err
	}
	return r.applyIfFull()
}

func (r *rebuilder) applyIfFull() error {
	if !r.isFull() {
		return nil
	}
	return r.apply()
}

// apply writes the buffered changes without storing Applied.
func (r *rebuilder) apply() error { return r.s.storeChange(r.nextChange(), nil) }

// finishRebuild stores Applied, which marks the index as complete.
func (s *Schedule) finishRebuild(a index.Applied) error {
	a.DueNowFrom = s.step.dueNowUncommitted.Low(a.Staging)
	s.step.applied = a
	if a.Staging > 0 { // Do not log for a new partition.
		s.logger.Info("schedule index is built", zap.Int64("pending", a.Pending),
			zap.Int64("staging", int64(a.Staging)), zap.Int64("visible", int64(a.PartitionLog)))
	}
	return s.storeChange(&index.Change{}, &a)
}
