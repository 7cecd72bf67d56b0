package budget

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestGreedyMembersGetEqualShares(t *testing.T) {
	const total, members = 100_000, 100
	p, rng := NewPool(total), rand.New(rand.NewPCG(1, 1))
	var all []*Share
	for range members {
		all = append(all, p.Join())
	}
	if got := all[0].Limit(); got != total/2 {
		t.Errorf("the only busy member may hold %d", got)
	}
	for range 100 * members {
		s := all[rng.IntN(members)]
		s.Hold(s.Limit())
		if p.Used() >= 2*total {
			t.Fatalf("the members hold %d", p.Used())
		}
	}
	for _, s := range all {
		if s.Held() != total/members {
			t.Fatalf("a member holds %d", s.Held())
		}
		s.Leave()
	}
	if got := p.Join().Limit(); got != total || p.Used() != 0 {
		t.Errorf("a sole member may hold %d, and %d are in use", got, p.Used())
	}
}

func TestTurnsBoundBlockedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, stop, blocked := NewTurns(2, 4, time.Second), make(chan struct{}), make(chan struct{})
		var started atomic.Int64
		want := func(n int64) {
			t.Helper()
			synctest.Wait()
			if started.Load() != n {
				t.Errorf("%d pieces have started, want %d", started.Load(), n)
			}
		}
		for range 6 {
			go turns.Do("", stop, func() {}, func() { started.Add(1); <-blocked })
		}
		want(2)
		<-time.After(time.Hour)
		want(4)
		close(stop)
		want(4)
		close(blocked)
		want(4)
	})
}

func TestTopicsAlternate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, ran := NewTurns(1, 4, time.Second), make(chan string)
		topics := append(slices.Repeat([]string{"burst"}, 100), "other")
		for _, topic := range topics {
			go turns.Do(topic, nil, func() {}, func() { ran <- topic })
			synctest.Wait()
		}
		for i := range topics {
			if <-ran == "other" && i > 2 {
				t.Errorf("the other topic waited for %d pieces", i)
			}
		}
		synctest.Wait()
		if len(turns.mu.lines) > 0 {
			t.Errorf("%d lines are left", len(turns.mu.lines))
		}
	})
}
