package auth

import (
	"context"
	"math"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// suspectFor is how long a failure costs a regular its exemption. A guesser therefore gains one
	// undelayed guess for each regular in this time.
	suspectFor  = time.Minute
	regularsMax = 16384
)

// regulars remembers which users have logged in with a password from which addresses.
type regulars struct {
	mu  lockorder.Mutex[lockorder.Leaf]
	all map[regularKey]*regular
}

type regularKey struct {
	addr netip.Addr
	user string
}

// regular is one user at one address. It is exempt from the throttling of that address.
type regular struct {
	// turn is a semaphore. Exempt checks run one at a time, so that a failure stops parallel guesses.
	turn         chan struct{}
	suspectUntil atomic.Int64 // a running time
}

func (r *regulars) find(addr netip.Addr, user string) *regular {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all[regularKey{limiterKey(addr), user}]
}

func (r *regulars) add(addr netip.Addr, user string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := regularKey{limiterKey(addr), user}
	if r.all[key] != nil {
		return
	}
	if r.all == nil {
		r.all = map[regularKey]*regular{}
	}
	for victim := range r.all { // A full map drops a random entry.
		if len(r.all) < regularsMax {
			break
		}
		delete(r.all, victim)
	}
	key.user = strings.Clone(user) // The name may be a substring of a message with the password.
	r.all[key] = &regular{turn: make(chan struct{}, 1)}
	r.all[key].suspectUntil.Store(math.MinInt64)
}

// enter takes the turn, unless the regular is suspect or ctx ends. r may be nil.
func (r *regular) enter(ctx context.Context, c clock.Clock) bool {
	if r == nil {
		return false
	}
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if int64(runningTime(c)) < r.suspectUntil.Load() {
		r.leave()
		return false
	}
	return true
}

func (r *regular) leave() { <-r.turn }

// passwordAttempt is like attempt, but does not delay a regular's correct password.
func (a *Authenticator) passwordAttempt(
	ctx context.Context, addr netip.Addr, user string, check func(*attempt) (Identity, error),
) (Identity, error) {
	r, t := a.regulars.find(addr, user), a.begin(addr)
	recorded := func(t *attempt) (Identity, error) {
		id, err := check(t)
		if err == nil {
			a.regulars.add(addr, user)
		} else if r != nil {
			r.suspectUntil.Store(int64(runningTime(t.clock) + suspectFor))
		}
		return id, err
	}
	if !t.throttled || !r.enter(ctx, t.clock) {
		return a.attempt(ctx, addr, recorded)
	}
	t.throttled = false
	id, err := a.run(ctx, addr, t, func(t *attempt) (Identity, error) {
		defer r.leave()
		return recorded(t)
	})
	if err != nil { // A quicker failure would reveal that the user exists.
		a.throttled.Add(1)
		wait(ctx, t.clock, throttleDelay)
	}
	return id, err
}
