package health

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// stalledTimeout is how long a Sampler waits for a new read while the disk hangs.
const stalledTimeout = 500 * time.Millisecond

// Sampler wraps a function that reads statistics and may need a lock that is held during disk I/O.
// While the disk hangs, it returns the last result, so that /health and /metrics keep responding.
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

// Get returns a fresh result, or the previous result if the disk hangs and the read does not
// return. Callers share the result and must not modify the data that it refers to.
func (s *Sampler[T]) Get() T {
	done, isNew := s.startRead()
	select {
	case <-done:
	case <-s.stalled():
		if isNew {
			timer := s.clock.NewTimer(stalledTimeout)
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

// startRead starts a read unless one is in progress.
func (s *Sampler[T]) startRead() (done chan struct{}, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.running != nil {
		return s.mu.running, false
	}
	done = make(chan struct{})
	s.mu.running = done
	// The goroutine ends when read returns. Get waits for it unless the disk hangs.
	go func() {
		defer close(done)
		result := s.read()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.last, s.mu.running = result, nil
	}()
	return done, true
}
