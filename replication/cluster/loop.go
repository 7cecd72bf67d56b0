package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file runs the broker's background work and its waits. In manual mode (Options.Await is set),
// the broker has no goroutines: a simulation calls Step, and a wait calls Await to run all brokers
// for one tick.

// loop runs a function whenever it is signaled. Signals that arrive during a run are coalesced.
type loop struct {
	wake   task.Signal
	isBusy bool // prevents reentry in manual mode
}

func newLoop() loop { return loop{wake: task.NewSignal()} }

// signal requests a run. It never blocks.
func (l *loop) signal() { l.wake.Notify() }

func (l *loop) run(ctx context.Context, do func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
			do()
		}
	}
}

// step replaces run in manual mode. do may call Options.Await, which calls step recursively.
func (l *loop) step(do func()) {
	if l.isBusy || len(l.wake) == 0 {
		return
	}
	<-l.wake
	l.isBusy = true
	defer func() { l.isBusy = false }()
	do()
}

// spawn runs f in the background, or returns false if the broker is closed. f must return soon
// after b.ctx is cancelled.
func (b *Broker) spawn(f func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.mu.isClosed:
		return false
	case b.o.Await != nil:
		b.mu.jobs = append(b.mu.jobs, f)
	default:
		b.running.Go(f) // Close waits for it.
	}
	return true
}

// Step does the pending work of all the broker's goroutines in manual mode. It may call
// Options.Await.
func (b *Broker) Step() (err error) {
	if !b.isOpen.Load() {
		return nil
	}
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) {
		if err == nil {
			err = r.Step()
		}
	})
	if err != nil {
		return err
	}
	b.reconciler.step(b.reconcile)
	b.heartbeater.step(b.heartbeat)
	b.maintainer.step(b.maintain)
	b.repairs.step(b.repair)
	for job := b.nextJob(); job != nil; job = b.nextJob() {
		job()
	}
	return nil
}

// StepHeartbeat is the part of Step that never waits for the disk. A simulation calls it instead of
// Step while an earlier Step is blocked in a write.
func (b *Broker) StepHeartbeat() {
	if b.isOpen.Load() {
		b.heartbeater.step(b.heartbeat)
	}
}

func (b *Broker) nextJob() (job func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.mu.jobs) > 0 && !b.mu.isClosed {
		job, b.mu.jobs = b.mu.jobs[0], b.mu.jobs[1:]
	}
	return job
}

var (
	errTimeout = errors.New("timeout")
	errClosed  = errors.Join(metadata.ErrClosed, context.Canceled)
)

// wait blocks until done is closed, or returns errTimeout after d. done may be nil.
func (b *Broker) wait(ctx context.Context, done <-chan struct{}, d time.Duration) error {
	if b.o.Await != nil {
		return b.waitByAwait(done, d)
	}
	timer := b.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return nil
	case <-timer.C():
		return errTimeout
	case <-ctx.Done():
		return ctx.Err()
	case <-b.ctx.Done():
		return errClosed
	}
}

func (b *Broker) waitByAwait(done <-chan struct{}, d time.Duration) error {
	for left := ticksIn(d); ; left-- {
		switch {
		case task.IsClosed(done):
			return nil
		case b.ctx.Err() != nil:
			return errClosed
		case left == 0:
			return errTimeout
		}
		if err := b.o.Await(); err != nil {
			return err
		}
	}
}

func (b *Broker) pause(ctx context.Context, d time.Duration) error {
	if err := b.wait(ctx, nil, d); !errors.Is(err, errTimeout) {
		return err
	}
	return nil
}

// until waits until cond holds. It returns errTimeout once b.now() reaches the deadline, end.
func (b *Broker) until(ctx context.Context, end topology.Ticks, cond func() bool) error {
	for {
		changed := b.Changed()
		if cond() {
			return nil
		}
		if b.now() >= end {
			return errTimeout
		}
		if err := b.wait(ctx, changed, tick); err != nil && !errors.Is(err, errTimeout) {
			return err
		}
	}
}

// Retry calls try whenever the view may have changed, until try returns true or the timeout
// expires. A timeout is not an error.
func (b *Broker) Retry(ctx context.Context, timeout time.Duration, try func() bool) error {
	if err := b.until(ctx, b.now()+ticksIn(timeout), try); !errors.Is(err, errTimeout) {
		return err
	}
	return nil
}

// Changed returns a channel that is closed when the view or metadata may have changed, and at the
// next tick at the latest.
func (b *Broker) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.changed
}

func (b *Broker) notifyChanged() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.mu.changed)
	b.mu.changed = make(chan struct{})
}
