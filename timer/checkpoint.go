package timer

import "github.com/chronosdb/chronosdb/timer/index"

// Checkpoint stores the applied offsets in the index. If flush is set it also flushes the index, so
// that the next recovery starts at those offsets. The partition calls it when it checkpoints its
// logs. It does nothing during a long catch-up, which stores its own progress, because an election
// and the checkpoints of other partitions would wait too.
func (s *Schedule) Checkpoint(flush bool) error {
	if s.isStarting() || s.isFarBehind() {
		return nil
	}
	s.step.Lock()
	defer s.step.Unlock()
	if err := s.checkpointLocked(); err != nil {
		return err
	}
	if !flush {
		return nil
	}
	return s.index.Flush()
}

func (s *Schedule) checkpointLocked() error {
	st := &s.step
	switch {
	case st.failed != nil, st.role == roleIdle, s.isStarting():
		return st.failed
	case st.role == roleFollower:
		if _, err := s.catchUpAgain(); err != nil {
			return s.failUnlessTransient(err)
		}
	default:
		if _, err := s.tail(); err != nil {
			return s.failLocked(err)
		}
		s.publishPending() // The loop may be resting.
	}
	st.applied.SettledTo = max(st.applied.SettledTo, s.SettledTo())
	st.applied.DueNowFrom = st.dueNowUncommitted.Low(st.applied.Staging)
	if err := s.storeChange(&index.Change{}, &st.applied); err != nil {
		return s.failLocked(err)
	}
	return nil
}
