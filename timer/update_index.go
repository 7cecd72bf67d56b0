package timer

import (
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file brings the index up to date for a reader. A step is one round of the schedule's work,
// and runs under the step lock. The fence blocks the delivery of a record while a change to it is
// in the staging log but not yet in the index.

// ErrIndexBehind means that the index could not be brought up to date in time.
var ErrIndexBehind = errors.New("the schedule index has not applied all acknowledged records yet")

const (
	// updateRetry is the pause before UpdateIndex tries again.
	updateRetry = 5 * time.Millisecond
	// lockRetry is the pause between attempts to acquire the step lock.
	lockRetry = time.Millisecond
)

// UpdateIndex applies the staging log to the index up to the high watermark, so that a lookup sees
// every acknowledged batch. If id is not empty, it applies only as much as a lookup of that ID
// needs. It delivers nothing. If the index cannot accept changes, UpdateIndex waits, and returns
// ErrIndexBehind when ctx ends. A Manual schedule does not wait.
func (s *Schedule) UpdateIndex(ctx context.Context, id string) error {
	to := s.watermarks().staging
	if id != "" {
		fencedTo, _ := s.fence.blocked(staging.HashIDString(id))
		to = min(to, max(fencedTo, Offset(s.rows.unfencedEnd.Load())))
	}
	return s.updateTo(ctx, to)
}

// updateTo is UpdateIndex up to a staging offset.
func (s *Schedule) updateTo(ctx context.Context, to Offset) error {
	if err := s.AwaitRecovery(ctx); err != nil {
		return err
	}
	if s.hasApplied(to) {
		return nil
	}
	for {
		if !s.lockStep(ctx, to) {
			if s.hasApplied(to) {
				return nil
			}
			return ErrIndexBehind
		}
		done, advanced, err := s.tailLocked(to)
		s.step.Unlock()
		switch {
		case done || err != nil:
			return err
		case ctx.Err() != nil, !advanced && s.o.Manual:
			return ErrIndexBehind
		case !advanced:
			task.Sleep(s.o.Clock, updateRetry, ctx.Done())
		}
	}
}

func (s *Schedule) hasApplied(to Offset) bool {
	_, applied := s.Progress()
	return applied >= to
}

// lockStep acquires the step lock, which a step may hold indefinitely while it waits for the disk.
// It gives up when ctx ends, or when the staging log has been applied up to the given offset.
func (s *Schedule) lockStep(ctx context.Context, to Offset) (isLocked bool) {
	for !s.step.TryLock() {
		if ctx.Err() != nil || s.hasApplied(to) {
			return false
		}
		// The wait is for another goroutine, which does not depend on the schedule's clock.
		<-clock.Real().NewTimer(lockRetry).C()
	}
	return true
}

// tailLocked applies the next part of the staging log, unless the index has reached the given
// offset. On a non-leader it reports done immediately, because lookups there are not authoritative.
func (s *Schedule) tailLocked(to Offset) (done, advanced bool, err error) {
	st := &s.step
	before := st.applied.Staging
	if st.failed != nil || st.role != roleLeader || before >= to {
		return true, false, st.failed
	}
	defer s.wakeLoop() // The loop delivers any due records, or reports the failure.
	if _, err := s.tail(); err != nil {
		return false, false, s.failLocked(err)
	}
	s.publishPending()
	return st.applied.Staging >= to, st.applied.Staging > before, nil
}
