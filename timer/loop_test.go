package timer

import (
	"sync/atomic"
	"testing"
	"time"
)

// An idle loop takes no steps, but still notices a wall clock that is set past its due time.
func TestIdleLoopTakesNoSteps(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(3_600_000)
	w.idle()
	w.must(w.s.Close())
	o := w.s.o
	var steps atomic.Int64
	o.Manual, o.ClockTrusted = false, func() bool { steps.Add(1); return true }
	sent := make(chan struct{})
	w.beforeSend = func() { close(sent) }
	s, err := Open(o)
	w.must(err)
	w.s = s
	select {
	case <-s.wake: // Open has requested a step, and the loop begins with one anyway.
	default:
	}
	s.Start()
	w.clock.WaitArmed(1)
	before := steps.Load()
	for range 600 {
		w.advance(1000)
		w.clock.WaitArmed(1)
	}
	if n := steps.Load() - before; n != 0 {
		t.Fatalf("%d steps in ten idle minutes", n)
	}
	w.clock.Set(w.clock.Now().Add(time.Hour))
	w.advance(1000)
	<-sent
}
