package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// renewInterval is much shorter than the lock duration, because renewals are also how the worker
	// detects a lost connection or a leader change.
	renewInterval = 500 * time.Millisecond
	// lockMargin is how long before its lock expires a command is killed.
	lockMargin = 50 * time.Millisecond
	// renewalConfig appears in the error message for a group that does not allow renewals. The error
	// code is the same as for a lost lock.
	//
	// The text is part of the protocol and must not be reworded.
	renewalConfig = "share.renew.acknowledge.enable"
)

// ClientOption keeps the client from closing the connection to a slow broker while the lock is
// still valid. The worker bounds each request itself.
func ClientOption() kgo.Opt { return kgo.RequestTimeoutOverhead(time.Minute) }

var errLockExpired = errors.New("it was not renewed in time")

// lease is the worker's view of a lock. It counts from when the request was sent, so it never ends
// later than the lock on the server.
type lease struct{ from, length time.Duration }

func (l lease) end() time.Duration { return l.from + l.length - lockMargin }

func (l lease) renewalPause() time.Duration {
	return min(max(l.length/3, time.Millisecond), renewInterval)
}

// losesLock reports whether a renewal error means that the worker no longer holds the record's
// lock.
func losesLock(err error) bool {
	return err != nil && !hasCode(err, kerr.RequestTimedOut) &&
		!strings.Contains(err.Error(), renewalConfig)
}

// confirmLock returns an error if the job must not start because its lock is lost. The fetch
// response may be stale, for example if the worker was suspended.
func (w *worker) confirmLock(ctx context.Context, j *job) error {
	if j.from.epoch != 0 && w.Clock.Elapsed() < j.lease.from+j.lease.length/2 {
		return nil
	}
	if w.Clock.Elapsed() >= j.lease.end() {
		// After expiry, a successful renewal does not show that the lock is held. A renewal also succeeds
		// if another worker has finished the job.
		_ = w.m.acknowledge(ctx, j, kgo.AckRelease)
		return errLockExpired
	}
	if err := w.m.acknowledge(ctx, j, kgo.AckRenew); losesLock(err) {
		return err
	}
	return nil
}

// renewal is the result of one attempt to renew a lock.
type renewal struct {
	lease lease
	err   error
}

// supervise keeps the lock until the command has ended. If the lock is lost before that, supervise
// kills the command and returns the reason. It sends no request itself, so no broker can delay it.
func (w *worker) supervise(
	ctx context.Context, j *job, group processGroup, ended <-chan struct{},
) (lost error) {
	// Cancelling a request closes its connection, so only a lost lock cancels a renewal.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held, renewals := j.lease, make(chan renewal)
	// The end of the command stops this goroutine.
	go w.keepRenewing(ctx, j, ended, renewals)
	for hasWarned, running := false, ended; lost == nil; {
		timer := w.Clock.NewTimer(held.end() - w.Clock.Elapsed())
		select {
		case <-w.Signals:
			w.handleSignal(j, group)
		case <-running: // A renewal may still be in flight, but there is nothing left to kill.
			running, group = nil, 0
			w.guard(group, held)
		case <-timer.C():
			lost = errLockExpired
		case r, isRunning := <-renewals:
			switch {
			case w.Clock.Elapsed() >= held.end():
				lost = errLockExpired
			case !isRunning:
				timer.Stop()
				return nil
			case losesLock(r.err):
				lost = r.err
			case r.err == nil:
				held, hasWarned = r.lease, false
				w.guard(group, held)
			case !hasWarned:
				hasWarned = true
				w.logf("%s: the lock was not renewed, and the command is killed if it expires: %v", j, r.err)
			}
		}
		timer.Stop()
	}
	group.kill()
	cancel()
	for isRunning := true; isRunning; {
		_, isRunning = <-renewals
	}
	return lost
}

// guard arms the watchdog to kill the process group when the lease ends.
func (w *worker) guard(group processGroup, l lease) {
	if err := w.watchdog.watch(group, l.end()-w.Clock.Elapsed()); err != nil {
		w.logf("the command may keep running if this worker is killed: %v", err)
	}
}

func (w *worker) handleSignal(j *job, group processGroup) {
	if w.isStopping {
		group.kill()
	} else {
		w.logf("%s: stopping after this job; another signal kills it", j)
	}
	w.isStopping = true
}

// keepRenewing renews the lock periodically and sends each outcome to results. It closes results
// once the command has ended and no renewal is in flight. Until then it owns the job's lease and
// session.
func (w *worker) keepRenewing(
	ctx context.Context, j *job, ended <-chan struct{}, results chan<- renewal,
) {
	defer close(results)
	for w.m.pause(j.lease.renewalPause(), ended) && ctx.Err() == nil {
		err := w.m.renew(ctx, j)
		results <- renewal{j.lease, err}
	}
	<-ended
}

// renew renews a lock. A leader that hangs or is cut off cannot report that it has been replaced,
// so the other brokers are asked while its response is overdue.
func (m *member) renew(ctx context.Context, j *job) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var checker sync.WaitGroup
	defer checker.Wait()
	defer cancel(nil)
	others := slices.DeleteFunc(slices.Clone(m.brokers),
		func(n int32) bool { return n == j.from.node })
	checker.Go(func() {
		for i := 0; len(others) > 0 && m.pause(retryBackoff, ctx.Done()); i++ {
			if err := m.checkLeader(ctx, j, others[i%len(others)]); err != nil {
				cancel(err)
			}
		}
	})
	err := m.acknowledge(ctx, j, kgo.AckRenew)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkLeader returns an error if the broker knows of a newer leader of the job's partition.
func (m *member) checkLeader(ctx context.Context, j *job, broker int32) error {
	ctx, cancel := context.WithTimeout(ctx, renewInterval)
	defer cancel()
	if a, err := m.metadata(ctx, m.client.Broker(int(broker))); err == nil {
		for _, p := range a.Topics[0].Partitions {
			if p.Partition == j.Partition && p.Leader >= 0 && p.Leader != j.from.node &&
				p.LeaderEpoch > m.leaderEpochs[p.Partition] {
				return fmt.Errorf("broker %d has become the partition's leader", p.Leader)
			}
		}
	}
	return nil
}

// pause returns false if done is closed before the time has passed.
func (m *member) pause(d time.Duration, done <-chan struct{}) bool {
	timer := m.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-done:
		return false
	}
}
