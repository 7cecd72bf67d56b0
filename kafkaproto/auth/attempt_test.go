package auth

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestFloodLeavesRoomForOthers has 1,000 connections of one address fail checks of 1 ms.
func TestFloodLeavesRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := New(Options{})
		if err != nil {
			t.Fatal(err)
		}
		a.pool.slots = make(chan struct{}, 1)
		ctx, stop := context.WithCancel(t.Context())
		var checks atomic.Int64
		login := func(from netip.Addr, result error) (time.Duration, error) {
			start := time.Now()
			_, err := a.attempt(ctx, from, func(at *attempt) (Identity, error) {
				return Identity{}, at.compute(ctx, func() error {
					checks.Add(1)
					<-time.After(time.Millisecond)
					return result
				})
			})
			return time.Since(start), err
		}
		attacker := netip.MustParseAddr("192.0.2.1")
		if took, _ := login(attacker, refused("wrong")); took != failureDelay {
			t.Errorf("a failure took %v, which reveals the duration of its check", took)
		}
		var flood sync.WaitGroup
		for range 1000 {
			flood.Go(func() {
				for ctx.Err() == nil {
					_, _ = login(attacker, refused("wrong"))
				}
			})
		}
		<-time.After(10 * time.Second)
		if n := checks.Load(); n > 2510 {
			t.Errorf("the flood used %d ms of CPU time in 10 s, want a quarter", n)
		}
		if took, err := login(attacker.Next(), nil); err != nil || took > 10*time.Millisecond {
			t.Errorf("a login from another address took %v: %v", took, err)
		}
		if took, err := login(attacker, nil); err != nil || took > 5*time.Second {
			t.Errorf("a correct login from the same address took %v: %v", took, err)
		}
		stop()
		flood.Wait()
	})
}

func TestLimiterGroupsAndBoundsAddresses(t *testing.T) {
	var l limiter
	for range 1000 {
		l.addFailure(netip.MustParseAddr("2001:db8::1"), 0)
		l.addFailure(netip.MustParseAddr("::ffff:192.0.2.1"), 0)
	}
	for text, want := range map[string]bool{
		"2001:db8::2": true, "2001:db8:0:1::1": false, "192.0.2.1": true, "::ffff:192.0.2.2": false,
	} {
		if addr := netip.MustParseAddr(text); l.isThrottled(addr, 0) != want || l.isThrottled(addr, 10*time.Second) {
			t.Errorf("%s: want throttled=%v at first, and not after 10 s", text, want)
		}
	}
	addr := netip.MustParseAddr("10.0.0.0")
	for range 2 * addressesMax {
		addr = addr.Next()
		l.addFailure(addr, 0)
	}
	if len(l.forgottenAt) != addressesMax {
		t.Errorf("the limiter holds %d addresses", len(l.forgottenAt))
	}
}

func TestHangingUpDoesNotAvoidTheRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := New(Options{})
		if err != nil {
			t.Fatal(err)
		}
		a.pool.slots = nil // No slot ever becomes free.
		ctx, hangUp := context.WithCancel(t.Context())
		hangUp()
		for range failureBurst + 2 {
			if _, err := a.Password(ctx, netip.IPv6Loopback(), "alice", "guess"); err == nil || !FailureOf(err).Temporary {
				t.Fatalf("got %#v", err)
			}
		}
		if s := a.Stats(); s.Throttled != 1 {
			t.Errorf("got %+v", s)
		}
	})
}
