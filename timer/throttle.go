package timer

import (
	"context"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// stuckAfter is how long producers wait for an index that applies nothing, for example on a full
// disk. They then go on without waiting until it moves again, so that no request times out.
const stuckAfter = 5 * time.Second

// IsIndexBehind reports whether the index lacks more of the staging log than the schedule's share
// of Limits.Unapplied, and will reduce that without a further commit. It never waits for a step.
func (s *Schedule) IsIndexBehind() bool {
	s.progress.Lock()
	defer s.progress.Unlock()
	return s.isIndexBehindLocked()
}

func (s *Schedule) isIndexBehindLocked() bool {
	p := &s.progress
	if !p.isLeader {
		s.shares.unapplied.Hold(0)
		return false
	}
	lag := int(s.stagingLog.End() - p.applied)
	s.shares.unapplied.Hold(lag)
	return lag > s.shares.unapplied.Limit() && Offset(s.stagingHW.Load()) > p.applied
}

// AwaitIndex slows down a producer of scheduled records: it waits while IsIndexBehind is true. A
// record cannot be delivered before the index has all earlier ones, and a start must replay them.
// A Manual schedule does not wait. The only error is that of ctx.
func (s *Schedule) AwaitIndex(ctx context.Context) error {
	for moved := s.indexMoved(); moved != nil; moved = s.indexMoved() {
		s.wakeLoop()                               // It may be resting.
		stuck := clock.Real().NewTimer(stuckAfter) // The wait is for another goroutine.
		select {
		case <-moved:
		case <-ctx.Done():
		case <-stuck.C():
			s.progress.Lock()
			s.progress.isStuck = true
			s.progress.Unlock()
		}
		stuck.Stop()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// indexMoved returns a channel that is closed at the next progress, or nil if no producer has to
// wait.
func (s *Schedule) indexMoved() <-chan struct{} {
	p := &s.progress
	p.Lock()
	defer p.Unlock()
	if s.o.Manual || !s.isIndexBehindLocked() || p.isStuck {
		return nil
	}
	if p.moved == nil {
		p.moved = make(chan struct{})
	}
	return p.moved
}

// wakeProducers is called when the index has advanced, or the schedule's role has changed.
func (s *Schedule) wakeProducers(isLeader bool) {
	p := &s.progress
	p.Lock()
	defer p.Unlock()
	p.isLeader, p.isStuck = isLeader, false
	s.isIndexBehindLocked() // This updates the share.
	if p.moved != nil {
		close(p.moved)
		p.moved = nil
	}
}
