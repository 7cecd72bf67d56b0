package task

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestStopWaitsAndRefusesNewGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, hasEnded := NewGroup(), false
		g.Go(func() {
			<-g.Done()
			if g.Go(func() { t.Error("a goroutine started during Stop") }) {
				t.Error("Go returned true during Stop")
			}
			hasEnded = Sleep(clock.Real(), time.Hour, nil)
		})
		g.Stop()
		if !hasEnded || g.Context().Err() == nil {
			t.Errorf("after Stop: ended %v, context %v", hasEnded, g.Context().Err())
		}
		g.Stop()
	})
}

func TestStopWaitsForAConcurrentGo(t *testing.T) {
	for range 1000 {
		var hasRun atomic.Bool
		g, accepted := NewGroup(), make(chan bool)
		// The test waits for its result.
		go func() { accepted <- g.Go(func() { hasRun.Store(true) }) }()
		g.Stop()
		if ran := hasRun.Load(); ran != <-accepted {
			t.Fatalf("ran before Stop returned: %v, but Go returned the opposite", ran)
		}
	}
}

func TestCancelDoesNotWait(t *testing.T) {
	g, release := NewGroup(), make(chan struct{})
	defer g.Stop()
	defer close(release)
	g.Go(func() { <-release })
	g.Cancel()
	if !IsClosed(g.Done()) || g.Go(func() {}) {
		t.Error("the group is still open after Cancel")
	}
}

func TestGoUnderALeafLock(t *testing.T) {
	g := NewGroup()
	defer g.Stop()
	var leaf lockorder.Mutex[lockorder.Leaf]
	leaf.Lock()
	defer leaf.Unlock()
	if !g.Go(func() {}) {
		t.Error("Go returned false before Stop")
	}
}

func TestLoopPausesUntilItsTimeOrItsSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, wake, c := NewGroup(), NewSignal(), clock.Real()
		began, pauses := c.Now(), []time.Duration{2, 15, UntilWoken, UntilWoken}
		var steps []time.Duration
		g.Loop(c, 1, wake, func() time.Duration {
			steps = append(steps, c.Now().Sub(began))
			return pauses[len(steps)-1]
		})
		for range 2 {
			Sleep(c, 10, nil)
			wake.Notify()
		}
		synctest.Wait()
		g.Stop()
		if want := []time.Duration{1, 3, 10, 20}; !slices.Equal(steps, want) {
			t.Errorf("steps at %v, want %v", steps, want)
		}
	})
}

func TestSleepEndsWithQuit(t *testing.T) {
	quit := make(chan struct{})
	if IsClosed(quit) || IsClosed(nil) {
		t.Error("an open channel counts as closed")
	}
	close(quit)
	if !IsClosed(quit) || Sleep(clock.Real(), time.Hour, quit) {
		t.Error("a closed channel counts as open")
	}
}

func TestSignalMergesWithoutAllocating(t *testing.T) {
	s := NewSignal()
	if n := testing.AllocsPerRun(10, s.Notify); n != 0 || len(s) != 1 {
		t.Errorf("%v allocations and %d notifications, want 0 and 1", n, len(s))
	}
}
