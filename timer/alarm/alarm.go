package alarm

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// Interval is the time between two readings of the wall clock.
	Interval = time.Second
	// Lead is how early an alarm may ring. It exceeds Interval, so that a late reading does not make
	// the goroutine late. The goroutine waits for the rest with a timer of its own.
	Lead = 2 * Interval
)

// Set holds the alarms of many goroutines. Its timer runs only while it has an alarm. It is safe
// for concurrent use.
type Set struct {
	clock clock.Clock
	mu    struct {
		lockorder.Mutex[lockorder.Leaf]
		alarms map[chan<- struct{}]alarm // at most one for each goroutine
		ticks  bool                      // the timer is armed, or its function is running
	}
}

// alarm holds the time at which a goroutine wants to wake, and the latest reading of the clock.
type alarm struct{ at, seen clock.UnixMs }

// NewSet returns an empty Set.
func NewSet(c clock.Clock) *Set {
	s := &Set{clock: c}
	s.mu.alarms = map[chan<- struct{}]alarm{}
	return s
}

// Add sets the alarm of a channel, which must have a buffer. The alarm rings once, by a send that
// does not block: when the wall clock is within Lead of at, or has gone back. now is the caller's
// reading of the clock.
func (s *Set) Add(ring chan<- struct{}, at, now clock.UnixMs) {
	s.mu.Lock()
	s.mu.alarms[ring] = alarm{at: at, seen: now}
	ticks := s.mu.ticks
	s.mu.ticks = true
	s.mu.Unlock()
	if !ticks {
		s.clock.AfterFunc(Interval, s.tick) // The ticks end when no alarm is left.
	}
}

// Remove removes the alarm of a channel, if it has not rung.
func (s *Set) Remove(ring chan<- struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.alarms, ring)
}

func (s *Set) tick() {
	if s.ring(clock.ToMs(s.clock.Now())) {
		s.clock.AfterFunc(Interval, s.tick)
	}
}

// ring rings the alarms that are due, and reports whether others are left.
func (s *Set) ring(now clock.UnixMs) (ticks bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ring, a := range s.mu.alarms {
		if now >= a.seen && a.at > now.Add(Lead) {
			s.mu.alarms[ring] = alarm{at: a.at, seen: now}
			continue
		}
		delete(s.mu.alarms, ring)
		select {
		case ring <- struct{}{}:
		default:
		}
	}
	s.mu.ticks = len(s.mu.alarms) > 0
	return s.mu.ticks
}
