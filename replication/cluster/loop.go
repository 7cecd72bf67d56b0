package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// loop is a goroutine that does one thing whenever it is asked to.
type loop struct {
	wake   chan struct{} // capacity 1
	isBusy bool          // of a broker without goroutines
}

func newLoop() loop { return loop{wake: make(chan struct{}, 1)} }

// nudge never blocks.
func (l *loop) nudge() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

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

// step is run for a broker without goroutines, where do may wait, and so come here again.
func (l *loop) step(do func()) {
	if l.isBusy || len(l.wake) == 0 {
		return
	}
	<-l.wake
	l.isBusy = true
	defer func() { l.isBusy = false }()
	do()
}

// spawn runs f beside the caller, and reports false if the broker is closed. f ends soon after
// life.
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

// Step lets a broker without goroutines do what they would have to. It may call Await.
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
	b.tender.step(b.tend)
	b.pulse.step(b.beat)
	b.steerer.step(b.steer)
	b.repairs.step(b.repair)
	for job := b.nextJob(); job != nil; job = b.nextJob() {
		job()
	}
	return nil
}

// StepHeartbeat is the part of Step that never waits for the disk. The owner of a broker without
// goroutines calls it instead of Step while an earlier Step is blocked in a write.
func (b *Broker) StepHeartbeat() {
	if b.isOpen.Load() {
		b.pulse.step(b.beat)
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
	errTimeUp = errors.New("the time is up")
	errClosed = errors.Join(metadata.ErrClosed, context.Canceled)
)

// wait waits until a channel is closed, which may be nil; for d at most: errTimeUp.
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
		return errTimeUp
	case <-ctx.Done():
		return ctx.Err()
	case <-b.life.Done():
		return errClosed
	}
}

func (b *Broker) waitByAwait(done <-chan struct{}, d time.Duration) error {
	for left := ticksIn(d); ; left-- {
		select {
		case <-done:
			return nil
		default:
		}
		switch {
		case b.life.Err() != nil:
			return errClosed
		case left == 0:
			return errTimeUp
		}
		if err := b.o.Await(); err != nil {
			return err
		}
	}
}

func (b *Broker) pause(ctx context.Context, d time.Duration) error {
	if err := b.wait(ctx, nil, d); !errors.Is(err, errTimeUp) {
		return err
	}
	return nil
}

// until waits until something is so, or a tick has come: errTimeUp.
func (b *Broker) until(ctx context.Context, end ticks, isSo func() bool) error {
	for {
		changed := b.Changed()
		if isSo() {
			return nil
		}
		if b.now() >= end {
			return errTimeUp
		}
		if err := b.wait(ctx, changed, tick); err != nil && !errors.Is(err, errTimeUp) {
			return err
		}
	}
}

// Retry calls try, and again whenever the view may be another one, until it says that it is done or
// patience is over. Neither is an error.
func (b *Broker) Retry(ctx context.Context, patience time.Duration, try func() bool) error {
	if err := b.until(ctx, b.now()+ticksIn(patience), try); !errors.Is(err, errTimeUp) {
		return err
	}
	return nil
}

// Changed is closed when the view or the metadata may be another one: at once after a change, and
// with each tick.
func (b *Broker) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.changed
}

func (b *Broker) announce() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.mu.changed)
	b.mu.changed = make(chan struct{})
}
