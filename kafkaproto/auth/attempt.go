package auth

import (
	"context"
	"net/netip"
	"runtime"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// failureDelay is the time from the start of a check to the report of its failure. It hides how
	// long the check took.
	failureDelay = 100 * time.Millisecond
	// throttleDelay is how long an attempt from a throttled address waits before it is checked.
	throttleDelay = time.Second

	coresPerSlot = 4
	// After a failure, a slot of the pool stays unused for pauseFactor times the duration of the
	// check. On two cores, failed logins therefore get a quarter of one core.
	pauseFactor = 3
	pauseMax    = 50 * time.Millisecond
	// queueTimeMax limits the wait for a slot. The callers' connection limits bound the queue.
	queueTimeMax = 8 * time.Second
)

// pool limits the CPU time of expensive checks. All channels are semaphores.
type pool struct {
	slots     chan struct{}
	throttled chan struct{} // an attempt from a throttled address acquires this first
	// throttledTokens replaces throttled for tokens, so that none waits behind guessed passwords.
	throttledTokens chan struct{}
}

func newPool() pool {
	slots := max(1, runtime.GOMAXPROCS(0)/coresPerSlot)
	return pool{
		slots: make(chan struct{}, slots), throttled: make(chan struct{}, 1),
		throttledTokens: make(chan struct{}, 1),
	}
}

// attempt is one check of a client's credentials.
type attempt struct {
	clock     clock.Clock
	pool      pool
	throttled bool
	began     time.Duration // when the check started, after any waiting
	// leftQueue means that the attempt ended without getting a slot. That counts against the address,
	// because having to queue tells the client that its password is not the cached one.
	leftQueue bool
	// isNoGuess means that the issuer has signed the token, or that its issuer is unknown.
	isNoGuess bool
}

// attempt runs check under the rate limit of addr, counts the result, and delays a failure.
func (a *Authenticator) attempt(
	ctx context.Context, addr netip.Addr, check func(*attempt) (Identity, error),
) (Identity, error) {
	t := a.begin(addr)
	if t.throttled {
		a.throttled.Add(1)
		if !wait(ctx, t.clock, throttleDelay) {
			return a.count(Identity{}, unavailable("too many logins from this address have failed"))
		}
	}
	return a.run(ctx, addr, t, check)
}

// tokenAttempt is like attempt, but delays only the failures of a throttled address. Nobody can
// guess a signature, so a quick success reveals nothing.
func (a *Authenticator) tokenAttempt(
	ctx context.Context, addr netip.Addr, check func(*attempt) (Identity, error),
) (Identity, error) {
	t := a.begin(addr)
	t.pool.throttled = t.pool.throttledTokens
	id, err := a.run(ctx, addr, t, check)
	if err != nil && t.throttled {
		a.throttled.Add(1)
		wait(ctx, t.clock, throttleDelay)
	}
	return id, err
}

func (a *Authenticator) begin(addr netip.Addr) *attempt {
	throttled := a.limiter.isThrottled(addr, runningTime(a.o.Clock))
	return &attempt{clock: a.o.Clock, pool: a.pool, throttled: throttled}
}

func (a *Authenticator) run(
	ctx context.Context, addr netip.Addr, t *attempt, check func(*attempt) (Identity, error),
) (Identity, error) {
	t.began = runningTime(t.clock)
	id, err := a.count(check(t))
	if err != nil && (t.leftQueue || !FailureOf(err).Temporary) {
		if !t.isNoGuess {
			a.limiter.addFailure(addr, runningTime(t.clock))
		}
		wait(ctx, t.clock, t.began+failureDelay-runningTime(t.clock))
	}
	return id, err
}

// wait reports false if ctx ends before d has elapsed.
func wait(ctx context.Context, c clock.Clock, d time.Duration) bool {
	return d <= 0 || task.Sleep(c, d, ctx.Done())
}

// compute runs work in a slot of the pool. work must not wait for the network.
func (t *attempt) compute(ctx context.Context, work func() error) (err error) {
	t.leftQueue = !t.acquireSlot(ctx)
	if t.leftQueue {
		return unavailable("too many logins are waiting")
	}
	t.began = runningTime(t.clock)
	defer func() {
		release := func() { <-t.pool.slots }
		if took := runningTime(t.clock) - t.began; err != nil && took > 0 {
			t.clock.AfterFunc(min(pauseFactor*took, pauseMax), release)
		} else {
			release()
		}
	}()
	return work()
}

func (t *attempt) acquireSlot(ctx context.Context) bool {
	timeout := t.clock.NewTimer(queueTimeMax)
	defer timeout.Stop()
	acquire := func(semaphore chan struct{}) bool {
		select {
		case semaphore <- struct{}{}:
			return true
		case <-timeout.C():
		case <-ctx.Done():
		}
		return false
	}
	if t.throttled {
		if !acquire(t.pool.throttled) {
			return false
		}
		defer func() { <-t.pool.throttled }()
	}
	return acquire(t.pool.slots)
}

// runningTime returns the monotonic time that the clock's timers use.
func runningTime(c clock.Clock) time.Duration {
	_, running := c.Read()
	return running
}
