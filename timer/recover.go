package timer

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// recoverOperationsMax is index.ChangeOperationsMax for a start, which has no deliveries to be in
// time for: the index writes changes of this size to files without a detour through a memtable, and
// the fewer and larger they are, the less has to be merged.
const recoverOperationsMax = 500_000

// recoverAll is the recovery of a partition with one replica.
func (s *Schedule) recoverAll() error {
	// The index follows high watermarks only. Once flushed, all of both logs is below them.
	if _, err := s.stagingLog.Flush(); err != nil {
		return err
	}
	if _, err := s.partitionLog.Flush(); err != nil {
		return err
	}
	s.step.found = s.partitionLog.End()
	return s.recover(ends{s.stagingLog.End(), s.partitionLog.End()})
}

// recover brings the index up to the high watermarks, and the schedule to where its first step can
// begin. A crash during it leaves an index that the next recovery goes on from.
func (s *Schedule) recover(to ends) error {
	found, ok, err := s.index.Load(s.partition)
	if err != nil {
		return err
	}
	switch {
	case !ok: // The partition is new, the index was lost, or a rebuild was cut off.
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
	s.Advance(s.step.applied.Staging, s.step.applied.Visible)
	s.arm()
	return nil
}

// isAhead says whether the index ran ahead of a log whose tail was lost, or is another partition's:
// what it says about the lost offsets is not true of those that will get the same numbers.
func (s *Schedule) isAhead(a index.Applied) bool {
	return a.Staging > s.stagingLog.End() || max(a.Visible, a.SettledTo) > s.partitionLog.End()
}

// replaceIndex rebuilds an index that is ahead of its logs.
func (s *Schedule) replaceIndex(found index.Applied, to ends) error {
	s.logger.Warn("schedule index is ahead of its logs; rebuilding it",
		zap.Int64("indexStaging", int64(found.Staging)),
		zap.Int64("staging", int64(s.stagingLog.End())),
		zap.Int64("indexVisible", int64(found.Visible)),
		zap.Int64("visible", int64(s.partitionLog.End())))
	if err := s.rebuild(to); err != nil {
		return err
	}
	// A crash after the logs have grown again would bring the old index back, and by then nothing
	// shows that it is untrue.
	return s.index.Flush()
}

// arm sets up the steps on an index that is at the high watermarks, and publishes where it is.
func (s *Schedule) arm() {
	st := &s.step
	s.landedTo.Store(int64(st.applied.Visible))
	raise(&s.settledTo, st.applied.SettledTo)
	s.nowDone.Store(int64(st.dueNow.Low(st.applied.Staging)))

	st.suspended = st.applied.Paused // there is nothing in memory yet
	st.applier = newApplier(s.index, s.partition)
	st.applier.onDrop, st.applier.onForgone = s.forget, s.forgoDueNow
	st.applier.onMove, st.applier.paused = s.rekey, st.applied.Paused
	if st.role == follows {
		s.publishFollowed()
		return
	}
	now := s.wall()
	st.window.Reset(now, st.applied.Low)
	s.publish(now, false)
}

// replay is what a catch-up and a rebuild have in common: what the logs say goes through an applier
// into the index, in large changes.
type replay struct {
	storage
	s       *Schedule
	applier *applier
	to      ends          // up to where it goes
	applied index.Applied // as of the changes so far
	change  index.Change  // scratch
}

func (s *Schedule) newReplay(from index.Applied, to ends) replay {
	return replay{storage: s.storage, s: s, to: to, applied: from}
}

// ownApplier gives the replay an applier that knows nothing of what is in memory.
func (r *replay) ownApplier() {
	r.applier = newApplier(r.index, r.partition)
	r.applier.paused = r.applied.Paused
}

// isFull says whether enough was collected for one change.
func (r *replay) isFull() bool { return r.applier.length() >= recoverOperationsMax }

// takeChange returns what was collected, for the caller to apply.
func (r *replay) takeChange() *index.Change {
	c := &r.change
	c.Reset()
	r.applier.take(c, &r.applied)
	r.applied.Paused = r.applier.paused
	r.s.step.touched.note(c)
	r.s.step.follower.removed += len(c.Remove)
	r.applied.Low = entry.Min(r.applied.Low, r.s.step.awaiting.low) // one of them may have been moved
	// The index takes them faster in order.
	entry.Sort(c.Add)
	if len(c.Add) > 0 {
		r.applied.Low = entry.Min(r.applied.Low, c.Add[0].Key)
	}
	return c
}

// commands replays a command batch. It calls apply first if the index must have what came before.
func (r *replay) commands(b batch.Batch, apply func() error) error {
	must, err := r.applier.mustApply(b)
	if err == nil && must {
		err = apply()
	}
	if err != nil {
		return err
	}
	_, err = r.applier.commands(b)
	return err
}
