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

// behindNAT is an Authenticator whose clients share an address.
type behindNAT struct {
	*Authenticator
	t    *testing.T
	addr netip.Addr
}

func newBehindNAT(t *testing.T) behindNAT {
	a, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	a.pool.slots = make(chan struct{}, 1)
	return behindNAT{a, t, netip.MustParseAddr("192.0.2.1")}
}

func (n behindNAT) throttle() {
	for range rememberedFailuresMax {
		n.limiter.addFailure(n.addr, runningTime(n.o.Clock))
	}
}

// checkOf returns a check that takes 1 ms.
func checkOf(ctx context.Context, result func() error) func(*attempt) (Identity, error) {
	return func(t *attempt) (Identity, error) {
		return Identity{}, t.compute(ctx, func() error {
			<-time.After(time.Millisecond)
			return result()
		})
	}
}

func (n behindNAT) login(user string, result func() error) time.Duration {
	start := time.Now()
	_, _ = n.passwordAttempt(n.t.Context(), n.addr, user, checkOf(n.t.Context(), result))
	return time.Since(start)
}

func correct() error { return nil }

func wrong() error { return refused("wrong") }

func TestRegularIsExemptUntilItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newBehindNAT(t)
		want := func(user string, result func() error, delay time.Duration) {
			t.Helper()
			n.throttle()
			if took := n.login(user, result).Round(failureDelay); took != delay {
				t.Errorf("%s took %v, want %v", user, took, delay)
			}
		}
		want("alice", correct, throttleDelay)
		want("alice", correct, 0)
		want("nobody", wrong, throttleDelay+failureDelay)
		want("alice", wrong, throttleDelay+failureDelay)
		want("alice", correct, throttleDelay)
		want("alice", correct, throttleDelay) // The user's own logins give a guesser no new try.
		<-time.After(suspectFor)
		want("alice", correct, 0)
		n.addr = n.addr.Next()
		want("alice", correct, throttleDelay)
	})
}

func TestParallelGuessesGetOneExemption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newBehindNAT(t)
		n.login("alice", correct)
		n.throttle()
		for want, result := range []func() error{correct, wrong} {
			var early atomic.Int64
			var logins sync.WaitGroup
			start := time.Now()
			for range 100 {
				logins.Go(func() {
					n.login("alice", func() error {
						if time.Since(start) < throttleDelay {
							early.Add(1)
						}
						return result()
					})
				})
			}
			logins.Wait()
			if early.Load() != []int64{100, 1}[want] {
				t.Errorf("%d passwords with the result %v were checked without a delay", early.Load(), result())
			}
		}
	})
}

func TestTokenDoesNotWaitBehindGuessedPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newBehindNAT(t)
		n.throttle()
		var flood sync.WaitGroup
		for range 1000 {
			flood.Go(func() { n.login("alice", wrong) })
		}
		<-time.After(throttleDelay + failureDelay)
		start := time.Now()
		_, err := n.tokenAttempt(t.Context(), n.addr, checkOf(t.Context(), correct))
		if took := time.Since(start); err != nil || took > 10*time.Millisecond {
			t.Errorf("the token took %v: %v", took, err)
		}
		flood.Wait()
	})
}

func TestCachesAreBounded(t *testing.T) {
	var r regulars
	var c tokenCache
	addr := netip.MustParseAddr("10.0.0.0")
	for i := range 2 * regularsMax {
		addr = addr.Next()
		r.add(addr, "alice")
		c.add([32]byte{byte(i), byte(i >> 8)}, verifiedToken{bytes: TokenBytesMax})
	}
	if len(r.all) != regularsMax || len(c.tokens) > cachedTokenBytesMax/TokenBytesMax {
		t.Errorf("%d regulars and %d tokens are remembered", len(r.all), len(c.tokens))
	}
}
