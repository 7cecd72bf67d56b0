package timer

import "go.uber.org/zap"

// recoverOperationsMax is index.ChangeOperationsMax for a start, which has no deliveries to be in
// time for: the index writes changes of this size to files without a detour through a memtable, and
// the fewer and larger they are, the less has to be merged.
const recoverOperationsMax = 500_000

// recover brings the index to the ends of both logs, which are flushed and so below the high
// watermarks. A crash during it leaves an index that the next recovery goes on from.
func (s *Schedule) recover() error {
	if _, err := s.o.Staging.Flush(); err != nil {
		return err
	}
	if _, err := s.o.Visible.Flush(); err != nil {
		return err
	}
	stagingLog, visible := s.o.Staging, s.o.Visible
	a, ok, err := s.o.Index.Load(s.o.Partition)
	if err != nil {
		return err
	}
	// The index ran ahead of a log whose tail was lost, or it is another partition's: what it says
	// about the lost offsets is not true of those that will get the same numbers.
	ahead := a.Staging > stagingLog.End() || a.Visible > visible.End() || a.SettledTo > visible.End()
	if ok && !ahead {
		err = s.catchUp(a)
	} else {
		if ok {
			s.logger.Warn("schedule index is ahead of its logs; rebuilding it",
				zap.Int64("indexStaging", int64(a.Staging)),
				zap.Int64("staging", int64(stagingLog.End())),
				zap.Int64("indexVisible", int64(a.Visible)),
				zap.Int64("visible", int64(visible.End())))
		}
		if err = s.rebuild(); ok && err == nil {
			// A crash after the logs have grown again would bring the old index back, and by then
			// nothing shows that it is untrue.
			err = s.o.Index.Flush()
		}
	}
	if err != nil {
		return err
	}
	t := &s.step
	s.stagingHW.Store(int64(stagingLog.End()))
	s.visibleHW.Store(int64(visible.End()))
	s.landedTo.Store(int64(t.applied.Visible))
	raise(&s.settledTo, t.applied.SettledTo)
	t.suspended = t.applied.Paused // there is nothing in memory yet
	s.nowDone.Store(int64(t.dueNow.Low(t.applied.Staging)))
	return nil
}
