package timer

import (
	"time"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file has the goroutine that runs the steps. A step is one round of the schedule's work, and
// runs under the step lock.

// sleepMax limits one sleep while records are pending. Timers measure elapsed time, which stops
// while the machine is suspended. Due times use the wall clock, which can also jump forward.
const sleepMax = time.Second

// Start starts the goroutine that runs steps until Close. It does nothing if Options.Manual is set.
// It must be called only once.
func (s *Schedule) Start() {
	if s.o.Manual {
		return
	}
	s.stopped = make(chan struct{})
	// Stopped by Close, which closes stop and waits for stopped.
	go s.loop()
}

func (s *Schedule) loop() {
	defer close(s.stopped)
	for {
		if _, err := s.Step(); err != nil {
			s.o.OnFailure(err)
			return
		}
		if !s.sleep() {
			return
		}
	}
}

// sleep blocks until a high watermark advances or the wake time arrives, unless the last step left
// work. It sets no timer if no record is pending. It returns false when the schedule closes.
func (s *Schedule) sleep() bool {
	var timer <-chan time.Time
	if at := s.wakeAt(); at != entry.Never {
		wait := at.Time().Sub(s.o.Clock.Now())
		if wait > sleepMax || at.Sub(0) == 1<<63-1 {
			wait = sleepMax
		}
		t := s.o.Clock.NewTimer(max(wait, 0))
		defer t.Stop()
		timer = t.C()
	}
	select {
	case <-s.wake:
		return !s.isStopping()
	case <-timer:
		return !s.isStopping()
	case <-s.stop:
		return false
	}
}

func (s *Schedule) isStopping() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// wakeAt returns the time of the next step, as computed by the last step.
func (s *Schedule) wakeAt() UnixMs {
	s.step.Lock()
	defer s.step.Unlock()
	return s.step.wakeAt
}
