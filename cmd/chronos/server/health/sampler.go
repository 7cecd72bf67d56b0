package health

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// stalledPatience is how long a Sampler waits for a new read while the disk hangs.
const stalledPatience = 500 * time.Millisecond

// Sampler reads figures that may need a lock which is held across a disk operation. It keeps
// /health and /metrics responding while the disk hangs, with the last figures that it could read.
type Sampler[T any] struct {
	read    func() T
	clock   clock.Clock
	stalled func() <-chan struct{}

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		last    T
		running chan struct{} // closed when the one read in progress ends; nil if there is none
	}
}

// NewSampler returns a Sampler that calls read, one call at a time. stalled returns a channel that
// is closed once the disk hangs.
func NewSampler[T any](read func() T, c clock.Clock, stalled func() <-chan struct{}) *Sampler[T] {
	return &Sampler[T]{read: read, clock: c, stalled: stalled}
}

// Get returns new figures, or the previous ones if the disk hangs and the read does not return.
// Callers share the result and must not change what it refers to.
func (s *Sampler[T]) Get() T {
	done, isNew := s.begin()
	select {
	case <-done:
	case <-s.stalled():
		if isNew {
			timer := s.clock.NewTimer(stalledPatience)
			defer timer.Stop()
			select {
			case <-done:
			case <-timer.C():
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.last
}

// begin starts a read unless one is in progress.
func (s *Sampler[T]) begin() (done chan struct{}, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.running != nil {
		return s.mu.running, false
	}
	done = make(chan struct{})
	s.mu.running = done
	// It ends when read returns. Get waits for that, unless the disk hangs.
	go func() {
		defer close(done)
		figures := s.read()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.last, s.mu.running = figures, nil
	}()
	return done, true
}
