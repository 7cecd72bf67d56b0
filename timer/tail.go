package timer

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// This file tails the logs on the leader: it applies newly committed batches to the index. The
// window holds the index entries that are due soon in memory. The fence blocks the delivery of a
// record while a change to it is in the staging log but not yet in the index. A deferred entry is
// set aside until a cancellation or command for it has been applied.

// errStopScan stops a log scan early. It is never returned to callers.
var errStopScan = errors.New("scan limit reached")

// tail applies both logs to the index, up to their high watermarks. It adds staged records and
// removes committed deliveries in one atomic change. An operator command may require a further
// change.
func (s *Schedule) tail() (worked bool, err error) {
	st := &s.step
	before, to := st.applied, s.watermarks()
	if err := s.commitDeliveries(to.partitionLog); err != nil {
		return false, err
	}
	for _, e := range st.drops {
		st.applier.drop(e)
	}
	st.drops = st.drops[:0]
	for more := true; more; before = st.applied {
		if more, err = s.tailStaging(to.staging); err != nil {
			return worked, err
		}
		applied, err := s.applyBuffered(before)
		if err != nil {
			return worked, err
		}
		worked = worked || applied
	}
	return worked, nil
}

// applyBuffered writes the applier's buffered changes to the index and updates the window. before
// is the index progress prior to these changes.
func (s *Schedule) applyBuffered(before index.Applied) (worked bool, err error) {
	st := &s.step
	c := &st.change
	c.Reset()
	if st.applied.Staging == before.Staging && st.applier.length() == 0 {
		s.committedTo.Store(int64(st.applied.PartitionLog))
		return false, nil
	}
	st.applier.moveTo(c, &st.applied)
	st.touched.track(c)
	s.stats.count(&st.applier.count)
	for i := range c.Add {
		s.arrive(c.Add[i])
	}
	st.deferred.release(st.applied.Staging, st.window.Arrive)
	st.window.Sweep()
	st.window.Evict()
	st.deferred.raiseLow(len(c.RemoveRecurring))
	st.applied.Low = entry.Min(st.window.Low(), st.deferred.low)
	c.MergeRemovals(before.Low, st.applied.Low)
	st.applied.SettledTo = max(st.applied.SettledTo, s.SettledTo())
	st.applied.DueNowFrom = st.dueNowUncommitted.Low(st.applied.Staging)
	st.applied.Paused = st.applier.paused
	st.journal.Decide() // A record with a delivery in flight is still in the index.
	if err := s.storeChange(c, &st.applied); err != nil {
		return false, err
	}
	// Release the fence only after the index is updated, so that a concurrent lookup finds an ID in at
	// least one of them.
	s.fence.release(st.applied.Staging)
	s.committedTo.Store(int64(st.applied.PartitionLog))
	s.stats.paused.Store(st.applied.Paused) // An append that follows the command must see it.
	s.futures.resolve()
	if st.applied.Staging > before.Staging && s.index.IsBehind() {
		st.tailAt = max(st.tailAt, s.o.Clock.Elapsed()) + time.Duration(c.Len())*tailPace
	}
	return true, nil
}

// tailPause returns how long tailing is still throttled because the index has a compaction backlog.
// Deliveries continue meanwhile. Tailing is not throttled while the fence is half full, because an
// overflow would block every record with an ID.
func (s *Schedule) tailPause() time.Duration {
	if s.step.tailAt == 0 {
		return 0
	}
	left := s.step.tailAt - s.o.Clock.Elapsed()
	if left <= tailSlack || s.fence.isHalfFull() {
		return 0
	}
	return left
}

// tailStaging passes the staging-log batches below bound to the applier. more is true if it stopped
// at a batch that requires the buffered changes to be written first.
func (s *Schedule) tailStaging(bound Offset) (more bool, err error) {
	st := &s.step
	// Due and in-flight entries cannot be evicted. If they fill the window, as when appends fail,
	// new batches wait in the staging log.
	if st.applied.Staging >= bound || st.window.IsFull() || s.tailPause() > 0 {
		st.stalled = false
		return false, nil
	}
	bytes := 0
	err = s.stagingLog.Batches(st.applied.Staging, bound, func(b batch.Batch) error {
		if bytes >= tailBytesMax || st.applier.length() >= index.ChangeOperationsMax ||
			b.LastOffset() >= bound {
			return errStopScan
		}
		if more, err = st.applier.mustApply(b); err != nil {
			return err
		}
		if more {
			return errStopScan
		}
		bytes += len(b)
		if err := s.applyBatch(b); err != nil {
			return err
		}
		st.applied.Staging = b.LastOffset() + 1
		return nil
	})
	st.stalled = log.IsTransient(err)
	if st.stalled {
		s.retryLater(st.window.Now(), err) // The earlier batches were applied completely.
		return false, nil
	}
	if err != nil && !errors.Is(err, errStopScan) {
		return false, err
	}
	return more, nil
}

// applyBatch passes one staging-log batch to the applier.
func (s *Schedule) applyBatch(b batch.Batch) error {
	switch b.Kind() {
	case batch.KindSettlement:
		// Settle only covers committed deliveries, whose entries are already removed.
		settled, err := staging.ReadSettlement(b)
		if err != nil {
			return err
		}
		raise(&s.settledTo, settled.SettledTo)
		_, err = s.step.applier.applyHistory(b)
		return err
	case batch.KindMessageIDs, batch.KindTransaction: // These do not affect the schedule.
		return nil
	case batch.KindStaged:
		dueNow, err := s.step.applier.applyStaged(b)
		if err != nil {
			return err
		}
		s.expectDueNow(b.BaseOffset(), dueNow, s.step.applier.dueNowAt)
		if outcomes := s.step.applier.outcomes; outcomes != nil {
			s.futures.buffer(b.BaseOffset(), outcomes)
		}
		return nil
	case batch.KindCommand:
		outcomes, err := s.step.applier.applyCommands(b)
		s.futures.buffer(b.BaseOffset(), outcomes)
		return err
	default:
		return staging.UnknownKind(b)
	}
}

// commitDeliveries applies the deliveries that the partition log's high watermark has passed.
func (s *Schedule) commitDeliveries(highWatermark Offset) error {
	st := &s.step
	if highWatermark < st.window.NextCommit() {
		// No delivery has committed. The new offset is stored with the next index change.
		st.applied.PartitionLog = max(st.applied.PartitionLog, highWatermark)
		return nil
	}
	now := s.o.Clock.Now()
	var failed error
	var late Lateness // Other schedules share the totals, so those are not updated for each record.
	st.window.Commit(highWatermark, func(f window.Sent) {
		if f.Flags.Has(entry.HasOptions) || st.inFlight.Get(f.Position) != nil {
			failed = errors.Join(failed, s.commitTracked(f.Key))
		} else {
			st.applier.commitPlain(entry.Entry{Key: f.Key, Length: f.Length, Flags: f.Flags})
		}
		if f.Flags.Has(entry.DueNow) {
			st.dueNowUncommitted.Done(f.Offset)
		}
		if f.LateFrom != window.NoLateness {
			late[s.stats.observe(now.Sub(f.LateFrom.Time()))]++
		}
	})
	s.o.Totals.addLateness(&late)
	st.applied.PartitionLog = max(st.applied.PartitionLog, highWatermark)
	return failed
}

// commitTracked applies the committed delivery of a record that step.inFlight tracks.
func (s *Schedule) commitTracked(k entry.Key) error {
	st := &s.step
	f := st.inFlight.Delete(k.Position)
	if f == nil {
		return fmt.Errorf("%w: delivery %s committed but was not in flight", index.ErrFailed, k.Position)
	}
	defer spareInFlight.giveBack(f)
	st.ids = append(append(st.ids[:0], f.id...), f.extraOf...)
	st.applier.noteDelivered(&staging.Delivered{
		ID: st.ids, Position: k.Position, Due: f.dueAs, Offset: f.offset,
	}, f.delivery.at)
	if f.Flags.Has(entry.Recurs) && !f.cancelled {
		st.deferred.put(&deferredEntry{
			Entry: f.Entry, cachedOptions: f.cachedOptions, op: staging.OpNext,
		})
		if !f.Flags.Has(entry.DueNow) {
			// The flag Committed would cost a key. The deferred set has the same information, and a
			// recovery reads the delivery again.
			return nil
		}
	}
	st.applier.commitWithOptions(f.Entry, f.id, f.cancelled)
	return nil
}

// arrive passes a newly indexed entry to the window, or defers it if it waits for its next due
// time.
func (s *Schedule) arrive(e entry.Entry) {
	if e.Flags.Has(entry.Committed) && s.step.window.Covers(e.Key) {
		s.step.deferred.put(&deferredEntry{Entry: e, op: staging.OpNext})
		return
	}
	s.step.window.Arrive(e)
}

// dropFromMemory implements applier.onDrop. It removes a cancelled or rescheduled entry from the
// window or the deferred set. It returns false if the entry is in flight and must stay in the index
// until its delivery commits.
func (s *Schedule) dropFromMemory(e entry.Entry) bool {
	st := &s.step
	if st.deferred.remove(e.Position) {
		return true
	}
	if f := st.inFlight.Get(e.Position); f != nil {
		f.cancelled = true
		return false
	}
	if !e.Flags.Has(entry.HasOptions) && st.window.IsInFlight(e.Key) {
		return false
	}
	st.window.Remove(e.Key)
	return true
}

// rekey implements applier.onMove. If the record is in flight or waits for its next due time, rekey
// updates its key and returns true. Otherwise it removes the old entry from memory.
func (s *Schedule) rekey(e, moved entry.Entry) bool {
	st := &s.step
	if st.deferred.rekey(moved) {
		return true
	}
	if st.deferred.remove(e.Position) {
		return false
	}
	if f := st.inFlight.Get(e.Position); f != nil {
		f.Entry = moved
		st.window.Rekey(f.sentAs, moved.Key)
		return true
	}
	if !e.Flags.Has(entry.HasOptions) && st.window.IsInFlight(e.Key) {
		st.inFlight.Set(e.Position, &inFlightRecord{Entry: moved, sentAs: e.Key})
		st.window.Rekey(e.Key, moved.Key)
		return true
	}
	st.window.Remove(e.Key)
	return false
}
