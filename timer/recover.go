package timer

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file recovers the index, by catching up with the logs or by a rebuild. A step is one round
// of the schedule's work, and runs under the step lock. The window holds the index entries that are
// due soon in memory.

// recoverOperationsMax replaces index.ChangeOperationsMax during recovery, when no deliveries can
// be delayed. Pebble writes changes of this size to files without copying them into a memtable, and
// fewer, larger files need less compaction.
const recoverOperationsMax = 500_000

// journalOperationsMax limits the events of one such change to 8 MiB.
const journalOperationsMax = 65_536

// recoverAll recovers an unreplicated partition up to the ends of its logs.
func (s *Schedule) recoverAll() error {
	// The index may only apply data below the high watermarks. Without replication, that is all
	// flushed data.
	if _, err := s.stagingLog.Flush(); err != nil {
		return err
	}
	if _, err := s.partitionLog.Flush(); err != nil {
		return err
	}
	s.step.endAtStart = s.partitionLog.End()
	to := ends{s.stagingLog.End(), s.partitionLog.End()}
	found, ok, err := s.index.Load(s.partition)
	if err != nil {
		return err
	}
	if ok && !s.isAhead(found) && !s.o.Recoveries.admit(catchUpWork(found, to)) {
		s.postponeRecovery(found, to)
		return nil
	}
	return s.recoverFrom(found, ok, to)
}

// recover brings the index up to the high watermarks and prepares the first step. It is safe to
// crash at any point during recovery.
func (s *Schedule) recover(to ends) error {
	found, ok, err := s.index.Load(s.partition)
	if err != nil {
		return err
	}
	return s.recoverFrom(found, ok, to)
}

// recoverFrom is recover for the result of Index.Load.
func (s *Schedule) recoverFrom(found index.Applied, ok bool, to ends) (err error) {
	s.resetJournal()
	switch {
	case !ok: // The partition is new, the index was lost, or a rebuild was interrupted.
		err = s.rebuild(to)
	case s.isAhead(found):
		err = s.replaceIndex(found, to)
	default:
		err = s.catchUp(found, to)
	}
	if err != nil {
		return err
	}
	quoted, err := s.findQuotedIDs()
	if err != nil {
		return err
	}
	s.quotedIDs.Store(quoted)
	s.sorting.mustCount.Store(true)
	s.Advance(s.step.applied.Staging, s.step.applied.PartitionLog)
	s.initStep()
	return nil
}

// isAhead reports whether the index has applied offsets beyond the end of a log. Either the log
// lost its tail or the index belongs to another partition. The index is then invalid, because new
// records will reuse those offsets.
func (s *Schedule) isAhead(a index.Applied) bool {
	return a.Staging > s.stagingLog.End() || max(a.PartitionLog, a.SettledTo) > s.partitionLog.End()
}

// replaceIndex rebuilds an index that is ahead of its logs.
func (s *Schedule) replaceIndex(found index.Applied, to ends) error {
	s.logger.Warn("schedule index is ahead of its logs; rebuilding it",
		zap.Int64("indexStaging", int64(found.Staging)),
		zap.Int64("staging", int64(s.stagingLog.End())),
		zap.Int64("indexVisible", int64(found.PartitionLog)),
		zap.Int64("visible", int64(s.partitionLog.End())))
	if err := s.rebuild(to); err != nil {
		return err
	}
	// Flush now. Otherwise a crash could restore the old index after the logs have grown past it, and
	// isAhead would not detect that.
	return s.index.Flush()
}

// initStep initializes the step state from an up-to-date index and publishes the progress.
func (s *Schedule) initStep() {
	st := &s.step
	s.committedTo.Store(int64(st.applied.PartitionLog))
	raise(&s.settledTo, st.applied.SettledTo)
	s.nowDone.Store(int64(st.dueNow.Low(st.applied.Staging)))

	st.suspended = st.applied.Paused // The window is empty and needs no rewind.
	st.applier = s.newApplier()
	st.applier.onDrop, st.applier.onDueNowDone = s.dropFromMemory, s.releaseDueNow
	st.applier.onMove, st.applier.paused = s.rekey, st.applied.Paused
	st.applier.onStaged, st.applier.deferred = s.noteStaged, s.deferredAt
	st.applier.onFlags, st.applier.onSuperseded = s.updateFlags, s.endHold
	st.applier.onUnmerged = s.noteUnmerged
	if st.role == roleFollower {
		s.publishAsFollower()
		return
	}
	s.beginJobs()
	now := s.wall()
	st.window.Reset(now, st.applied.Low)
	s.publish(now, false)
}

// replay is the state shared by catch-up and rebuild. Both pass log batches through an applier and
// write the result to the index in large changes.
type replay struct {
	storage
	s         *Schedule
	applier   *applier
	to        ends          // offsets at which the replay stops
	applied   index.Applied // progress including the changes so far
	change    index.Change  // scratch
	changeMax int           // operations of one change
}

func (s *Schedule) newReplay(from index.Applied, to ends) replay {
	return replay{storage: s.storage, s: s, to: to, applied: from, changeMax: recoverOperationsMax}
}

// initApplier gives the replay its own applier, which has no callbacks into the in-memory state.
func (r *replay) initApplier() {
	r.applier = r.s.newApplier()
	r.applier.paused = r.applied.Paused
}

// isFull reports whether enough operations are buffered for one change.
func (r *replay) isFull() bool {
	return r.applier.length() >= r.changeMax || r.applier.journal.Operations() >= journalOperationsMax
}

// nextChange moves the buffered operations into a change, which the caller must apply.
func (r *replay) nextChange() *index.Change {
	c := &r.change
	c.Reset()
	r.applier.moveTo(c, &r.applied)
	r.applied.Paused = r.applier.paused
	r.s.step.touched.track(c)
	r.s.step.follower.removed += len(c.Remove)
	// A deferred entry may have been moved to a lower key.
	r.applied.Low = entry.Min(r.applied.Low, r.s.step.deferred.low)
	if len(c.Add) > 0 {
		r.applied.Low = entry.Min(r.applied.Low, c.Add[0].Key)
	}
	return c
}

// commands replays a command batch. It first calls apply if the commands need the buffered changes
// to be in the index.
func (r *replay) commands(b batch.Batch, apply func() error) error {
	must, err := r.applier.mustApply(b)
	if err == nil && must {
		err = apply()
	}
	if err != nil {
		return err
	}
	_, err = r.applier.applyCommands(b)
	return err
}
