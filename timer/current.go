package timer

import (
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// ErrIndexBehind means that the index could not be brought up to date in time.
var ErrIndexBehind = errors.New("the schedule index has not applied all acknowledged records yet")

const (
	// updateRetry is the pause before UpdateIndex tries again.
	updateRetry = 5 * time.Millisecond
	// lockRetry is the pause before it tries again to take the step's lock.
	lockRetry = time.Millisecond
)

// UpdateIndex applies the staging log to the index up to the high watermark, so that a lookup sees
// every acknowledged batch. With an id, it applies only as much as a lookup of that id needs. It
// delivers nothing. While the index cannot take more, it waits until ctx ends, and then returns
// ErrIndexBehind. A Manual schedule does not wait.
func (s *Schedule) UpdateIndex(ctx context.Context, id string) error {
	to := s.marks().staging
	if id != "" {
		named, _ := s.fence.blocked(staging.HashName(id))
		to = min(to, named)
	}
	return s.updateTo(ctx, to)
}

// updateTo is UpdateIndex up to a staging offset.
func (s *Schedule) updateTo(ctx context.Context, to Offset) error {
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
		done, advanced, err := s.followLocked(to)
		s.step.Unlock()
		switch {
		case done || err != nil:
			return err
		case ctx.Err() != nil, !advanced && s.o.Manual:
			return ErrIndexBehind
		case !advanced:
			pause := s.o.Clock.NewTimer(updateRetry)
			select {
			case <-pause.C():
			case <-ctx.Done():
			}
			pause.Stop()
		}
	}
}

func (s *Schedule) hasApplied(to Offset) bool {
	_, applied := s.Waiting()
	return applied >= to
}

// lockStep takes the step's lock, which a step may hold for as long as the disk makes it wait. It
// gives up when ctx ends, or when the steps have applied the staging log up to an offset.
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

// followLocked applies the next part of the staging log, unless the index has it up to an offset. A
// schedule that does not lead is done at once, because nobody may trust a lookup there.
func (s *Schedule) followLocked(to Offset) (done, advanced bool, err error) {
	st := &s.step
	before := st.applied.Staging
	if st.failed != nil || st.role != leads || before >= to {
		return true, false, st.failed
	}
	defer s.nudge() // The loop delivers what has become due, or reports the failure.
	if _, err := s.follow(); err != nil {
		return false, false, s.failLocked(err)
	}
	s.publishPending()
	return st.applied.Staging >= to, st.applied.Staging > before, nil
}
