package clock

import (
	"testing"
	"time"
)

func TestGuardDetectsJumps(t *testing.T) {
	m := NewManual(start)
	var change Change
	g := NewGuard(m, GuardOptions{
		Jump: time.Minute, OnChange: func(c Change, _ time.Duration) { change = c },
	})
	set := func(d time.Duration) { m.Set(m.Now().Add(d)) }
	for i, c := range []struct {
		do      func()
		trusted bool
		change  Change
		jump    time.Duration
	}{
		{func() {}, true, Unchanged, 0},
		{func() { m.Advance(100 * time.Hour) }, true, Unchanged, 0}, // a night, or a suspended machine
		{func() { set(time.Minute) }, true, Adjusted, 0},
		{func() { set(time.Minute) }, true, Adjusted, 0}, // the limit applies to each adjustment
		{func() { set(time.Minute + 1) }, false, Jumped, time.Minute + 1},
		{func() { m.Advance(time.Hour) }, false, Unchanged, time.Minute + 1},
		{func() { set(time.Hour) }, false, Unchanged, time.Hour + time.Minute + 1},
		{func() { set(-time.Hour - 1) }, true, TrustRestored, 0},
		{func() { set(-10 * time.Hour) }, true, SetBack, 0},
		{func() { m.Advance(time.Hour) }, true, Unchanged, 0},
		{func() { set(-time.Second) }, true, Adjusted, 0},
		{func() { set(time.Second) }, true, Adjusted, 0},
		{func() { set(10 * time.Hour) }, true, Returned, 0}, // back where it was trusted
		{func() { set(48 * time.Hour) }, false, Jumped, 48 * time.Hour},
		{func() { g.Accept() }, true, Unchanged, 0},
		{func() { set(time.Minute) }, true, Adjusted, 0},
	} {
		change = Unchanged
		c.do()
		s := g.State()
		g.Settle(g.Unsettled(), true)
		if g.Trusts() != c.trusted || change != c.change || s.Jump != c.jump {
			t.Fatalf("step %d: trusted %v, change %v, jump %v; want %+v", i, g.Trusts(), change, s.Jump, c)
		}
	}
}

// The correction of a delay must be exact, even after a tiny earlier adjustment of the clock.
func TestGuardTracksSmallAdjustmentsWhileSkewed(t *testing.T) {
	m := NewManual(start)
	g := NewGuard(m, GuardOptions{Jump: time.Minute})
	set := func(d time.Duration) {
		m.Set(m.Now().Add(d))
		g.Now()
	}
	set(-time.Hour)
	set(-2 * time.Millisecond)
	stamp, epoch := g.Stamp()
	set(time.Hour)
	if correction, _ := g.Correction(epoch, stamp); epoch == 0 || correction != time.Hour {
		t.Fatalf("correction for epoch %d is %v, want 1h", epoch, correction)
	}
}

func TestGuardDisabled(t *testing.T) {
	m := NewManual(start)
	g := NewGuard(m, GuardOptions{})
	m.Set(m.Now().Add(1000 * time.Hour))
	if !g.Trusts() || !g.Now().Equal(m.Now()) || g.State().Jump != 0 || g.Accept() != 0 {
		t.Fatal("a disabled guard distrusts the clock")
	}
}

func TestElapsedAdvances(t *testing.T) {
	c := Real()
	before, at := c.Elapsed(), time.Now()
	for time.Since(at) < time.Millisecond {
	}
	if d := c.Elapsed() - before; d < time.Millisecond/2 || d > time.Hour {
		t.Fatalf("%v elapsed", d)
	}
}

// BenchmarkNow compares the guard with the clock that it reads.
func BenchmarkNow(b *testing.B) {
	guard := NewGuard(Real(), GuardOptions{Jump: time.Minute})
	for _, c := range []struct {
		name  string
		clock Clock
	}{{"real", Real()}, {"guard", guard}} {
		b.Run(c.name, func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					c.clock.Now()
				}
			})
		})
	}
}
