package recordid

import (
	"context"
	"sync"
	"sync/atomic"
)

// FastPath lets the batches of a single-partition topic skip ID locking, because no other partition
// can accept the same ID. It must be disabled before a second partition is added.
type FastPath struct {
	state atomic.Int64 // the number of batches in flight, plus fastPathDisabled
	last  sync.Once    // closes done
	done  chan struct{}
}

// fastPathDisabled is added to FastPath.state once, and is never removed.
const fastPathDisabled = 1 << 62

// NewFastPath returns an enabled FastPath.
func NewFastPath() *FastPath { return &FastPath{done: make(chan struct{})} }

// Enter reports whether a batch may skip locking. If so, the caller must call Leave.
func (s *FastPath) Enter() bool {
	if s.state.Add(1) < fastPathDisabled {
		return true
	}
	s.Leave()
	return false
}

// Leave is called when a batch that has entered is appended or rejected.
func (s *FastPath) Leave() {
	if s.state.Add(-1) == fastPathDisabled {
		s.last.Do(func() { close(s.done) })
	}
}

// IsDisabled reports whether Disable has been called.
func (s *FastPath) IsDisabled() bool { return s.state.Load() >= fastPathDisabled }

// Disable makes all later batches lock their IDs, and waits for the batches in flight that did not.
// Calls of Disable must not overlap.
func (s *FastPath) Disable(ctx context.Context) error {
	if !s.IsDisabled() && s.state.Add(fastPathDisabled) == fastPathDisabled {
		s.last.Do(func() { close(s.done) })
	}
	select {
	case <-s.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
