package partition

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/progress"
)

// Close stops the partition cleanly. It flushes and acknowledges the appended batches first. It
// waits for a checkpoint or retention check in progress.
func (p *Partition) Close() error {
	p.markClosed(fmt.Errorf("%w: %s", ErrClosed, p.Name()))
	p.compacting.Lock() // A running compaction sees the closed flag and stops.
	defer p.compacting.Unlock()
	p.work.Lock()
	defer p.work.Unlock()
	// All errors are returned, so that a full disk during the checkpoint does not hide a failed log.
	var all []error
	keep := func(operation string, err error) {
		if err != nil {
			all = append(all, fmt.Errorf("close %s of partition %s: %w", operation, p.Name(), err))
		}
	}
	s := p.staging.Load()
	if s != nil {
		keep("schedule", s.schedule.Close())
	}
	keep("checkpoint", p.checkpointLogs(nil))
	p.onFlushed(progress.PartitionLog, p.log.FlushedEnd())
	if s != nil {
		p.onFlushed(progress.Staging, s.log.FlushedEnd())
	}
	p.participant.Leave()
	keep("log", p.log.Close())
	if s != nil {
		s.participant.Leave()
		keep("staging log", s.log.Close())
	}
	p.fail(ErrClosed)
	return errors.Join(all...)
}

// CloseDeleted closes a partition of a deleted topic. The deletion must already be durable in the
// metadata.
func (p *Partition) CloseDeleted() error {
	err := p.Close()
	p.log.Forget()
	if s := p.staging.Load(); s != nil {
		s.log.Forget()
	}
	return err
}

// markClosed rejects all further appends. The first reason is kept.
func (p *Partition) markClosed(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed == nil {
		p.mu.closed = reason
		close(p.ended)
	}
	p.closed.Store(true)
	p.resetTailLocked()
	p.wakeWaitersLocked()
}

// fail marks the partition as closed and fails all outstanding acks.
func (p *Partition) fail(err error) {
	p.markClosed(err)
	p.failWaiting(err)
}

// failWaiting completes all outstanding acks with err, and wakes the waiting fetches.
func (p *Partition) failWaiting(err error) {
	p.mu.Lock()
	var all []progress.QueuedAck
	all = p.mu.acks[progress.PartitionLog].PopAll(all)
	all = p.mu.acks[progress.Staging].PopAll(all)
	all = p.mu.nowAcks.PopAll(all)
	for i := range p.mu.unpropagated {
		all = append(all, p.mu.unpropagated[i].ack)
	}
	if len(p.mu.unpropagated) > 0 && p.mu.closed != nil && p.mu.firstAbandoned == nil {
		p.mu.firstAbandoned = &unpropagated{base: p.mu.unpropagated[0].base}
	}
	p.mu.unpropagated = nil
	p.mu.Unlock()
	for _, w := range all {
		w.Ack.Complete(err)
	}
	p.watchers.WakeAll()
}

// goOffline takes this partition out of service. The node keeps serving its other partitions.
func (p *Partition) goOffline(err error) {
	offline := &OfflineError{Partition: p.Name(), Err: err}
	p.Logger().Error("taking partition offline", zap.Error(err))
	// Report to the Raft group before closing, which drops the queue of unpropagated batches. No mark
	// may replicate a state without them.
	p.report(err)
	p.fail(offline)
	p.report(err) // A regroup may have replaced the Raft group meanwhile.
	p.node.OnOffline(p)
}

// Offline returns the reason why the partition is offline, or nil if it is not.
func (p *Partition) Offline() (reason *OfflineError) {
	errors.As(p.checkOpen(), &reason)
	return reason
}

// IsClosed reports whether the partition is closed or offline.
func (p *Partition) IsClosed() bool { return p.closed.Load() }

// checkOpen returns an error if the partition is closed or offline.
func (p *Partition) checkOpen() error {
	if !p.closed.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.closed
}

// interruptedError returns the reason why a wait ended early.
func (p *Partition) interruptedError(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := p.checkOpen(); err != nil {
		return err
	}
	return p.notLeader()
}
