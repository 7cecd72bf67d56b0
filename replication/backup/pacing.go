package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// cleanupTimeout limits each step that runs even after a cancellation.
	cleanupTimeout = 10 * time.Second
	// waitSliceMax is the longest that an inline pacer waits without looking at its chores.
	waitSliceMax = 5 * time.Second
)

var backoff = task.NewBackoff(50*time.Millisecond, 2*time.Second)

// pacer does all waiting of a command, and runs its periodic chores. An inline pacer has no
// goroutines or timers. It runs the chores when the command waits or calls poll.
type pacer struct {
	clock    clock.Clock
	wait     func(context.Context, time.Duration) error // nil means a timer of the clock
	isInline bool
	chores   []*chore // only if inline
}

type chore struct {
	every, due time.Duration
	run        func(context.Context) error
	isStopped  bool
}

// repeat runs f at an interval until stop is called. Each chore has its own goroutine, so a slow
// store cannot delay the renewal of a lease. A chore that fails is simply run again at its next
// time: the command's own steps notice a lost lease or lock, and a store that keeps failing.
func (p *pacer) repeat(
	ctx context.Context, every time.Duration, f func(context.Context) error,
) (stop func()) {
	if p.isInline {
		c := &chore{every: every, due: p.clock.Elapsed() + every, run: f}
		p.chores = append(p.chores, c)
		return func() { c.isStopped = true }
	}
	ctx, cancel := context.WithCancel(ctx)
	timer := p.clock.NewTimer(every)
	var running sync.WaitGroup
	// The goroutine ends when stop cancels it, and stop waits for it.
	running.Go(func() {
		defer timer.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-timer.C():
				timer.Reset(every)
				_ = f(ctx) // See the function's comment.
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// poll runs the chores of an inline pacer that are due.
func (p *pacer) poll(ctx context.Context) {
	for _, c := range p.chores {
		if now := p.clock.Elapsed(); !c.isStopped && now >= c.due {
			c.due = now + c.every
			_ = c.run(ctx) // See repeat.
		}
	}
}

// sleep waits for d, or until ctx ends.
func (p *pacer) sleep(ctx context.Context, d time.Duration) error {
	if p.wait == nil && d > 0 {
		task.Sleep(p.clock, d, ctx.Done())
		return ctx.Err()
	}
	for ; d > 0; d -= waitSliceMax {
		if err := p.wait(ctx, min(d, waitSliceMax)); err != nil {
			return err
		}
		p.poll(ctx)
	}
	return ctx.Err()
}

// retry repeats f while it fails with the given error, until the timeout.
func (p *pacer) retry(
	ctx context.Context, transient error, timeout time.Duration, f func() error,
) error {
	began := p.clock.Elapsed()
	for attempt := 0; ; attempt++ {
		err := f()
		if !errors.Is(err, transient) {
			return err
		}
		left := timeout - (p.clock.Elapsed() - began)
		if left <= 0 {
			return fmt.Errorf("no progress for %v: %w", timeout, err)
		}
		if err := p.sleep(ctx, min(left, backoff.After(attempt))); err != nil {
			return err
		}
	}
}

// within cancels the context of f after d, and reports whether it has done so.
func (p *pacer) within(
	ctx context.Context, d time.Duration, f func(context.Context) error,
) (timedOut bool, err error) {
	if p.isInline {
		return false, f(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := p.clock.AfterFunc(d, cancel)
	err = f(ctx)
	return !timer.Stop(), err
}

// cleanUp runs f for a limited time, even if ctx has ended.
func (p *pacer) cleanUp(ctx context.Context, f func(context.Context) error) error {
	_, err := p.within(context.WithoutCancel(ctx), cleanupTimeout, f)
	return err
}

// rateLimit spaces reads evenly. Idle time earns at most rateCredit, so no burst follows a stall.
type rateLimit struct {
	bytesPerSecond int64 // 0 is unlimited
	paidUntil      time.Duration
}

const (
	// rateCredit lets the time that a read takes count towards its pause.
	rateCredit = 100 * time.Millisecond
	// readsPerSecond is the number of reads into which a rate is divided.
	readsPerSecond = 50
	// readBytesMin keeps a low rate from causing tiny requests.
	readBytesMin = 16 << 10
)

// readBytes returns the size of a read, which is at most limit.
func (r *rateLimit) readBytes(limit int) int {
	if r.bytesPerSecond == 0 {
		return limit
	}
	return int(min(int64(limit), max(readBytesMin, r.bytesPerSecond/readsPerSecond)))
}

// charge returns how long the reader of n bytes must pause.
func (r *rateLimit) charge(n int, now time.Duration) time.Duration {
	if r.bytesPerSecond == 0 {
		return 0
	}
	cost := time.Duration(int64(n) * int64(time.Second) / r.bytesPerSecond)
	r.paidUntil = max(r.paidUntil, now-rateCredit) + cost
	return max(0, r.paidUntil-now)
}
