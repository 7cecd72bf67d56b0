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

// recover brings the index to the ends of both logs, and the schedule to where its first step can
// begin. A crash during it leaves an index that the next recovery goes on from.
func (s *Schedule) recover() error {
	// The index follows high watermarks only. Once flushed, all of both logs is below them.
	if _, err := s.stagingLog.Flush(); err != nil {
		return err
	}
	if _, err := s.partitionLog.Flush(); err != nil {
		return err
	}
	found, ok, err := s.index.Load(s.partition)
	if err != nil {
		return err
	}
	switch {
	case !ok: // The partition is new, the index was lost, or a rebuild was cut off.
		err = s.rebuild()
	case s.isAhead(found):
		err = s.replaceIndex(found)
	default:
		err = s.catchUp(found)
	}
	if err != nil {
		return err
	}
	if s.quotedIDs, err = s.findQuotedIDs(); err != nil {
		return err
	}
	s.arm()
	return nil
}

// isAhead says whether the index ran ahead of a log whose tail was lost, or is another partition's:
// what it says about the lost offsets is not true of those that will get the same numbers.
func (s *Schedule) isAhead(a index.Applied) bool {
	return a.Staging > s.stagingLog.End() || max(a.Visible, a.SettledTo) > s.partitionLog.End()
}

// replaceIndex rebuilds an index that is ahead of its logs.
func (s *Schedule) replaceIndex(found index.Applied) error {
	s.logger.Warn("schedule index is ahead of its logs; rebuilding it",
		zap.Int64("indexStaging", int64(found.Staging)),
		zap.Int64("staging", int64(s.stagingLog.End())),
		zap.Int64("indexVisible", int64(found.Visible)),
		zap.Int64("visible", int64(s.partitionLog.End())))
	if err := s.rebuild(); err != nil {
		return err
	}
	// A crash after the logs have grown again would bring the old index back, and by then nothing
	// shows that it is untrue.
	return s.index.Flush()
}

// arm sets up the steps on an index that is at the ends of both logs, and publishes where it is.
func (s *Schedule) arm() {
	st := &s.step
	s.stagingHW.Store(int64(s.stagingLog.End()))
	s.visibleHW.Store(int64(s.partitionLog.End()))
	s.landedTo.Store(int64(st.applied.Visible))
	raise(&s.settledTo, st.applied.SettledTo)
	s.nowDone.Store(int64(st.dueNow.Low(st.applied.Staging)))

	st.suspended = st.applied.Paused // there is nothing in memory yet
	st.applier = newApplier(s.index, s.partition)
	st.applier.onDrop, st.applier.onForgone = s.forget, s.forgoDueNow
	st.applier.onMove, st.applier.paused = s.rekey, st.applied.Paused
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
	applied index.Applied // as of the changes so far
	change  index.Change  // scratch
}

func (s *Schedule) newReplay(from index.Applied) replay {
	r := replay{storage: s.storage, s: s, applier: newApplier(s.index, s.partition), applied: from}
	r.applier.paused = from.Paused
	return r
}

// isFull says whether enough was collected for one change.
func (r *replay) isFull() bool { return r.applier.length() >= recoverOperationsMax }

// takeChange returns what was collected, for the caller to apply.
func (r *replay) takeChange() *index.Change {
	c := &r.change
	c.Reset()
	r.applier.take(c, &r.applied)
	r.applied.Paused = r.applier.paused
	entry.Sort(c.Add) // The index takes them faster in order.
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
