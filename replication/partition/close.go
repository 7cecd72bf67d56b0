package partition

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Close stops the partition cleanly: what was appended is flushed and answered first. It waits for
// a checkpoint or a look at retention that is under way.
func (p *Partition) Close() error {
	p.shut(fmt.Errorf("%w: %s", ErrClosed, p.Name()))
	p.compacting.Lock() // the compaction that holds it has seen that the partition is shut
	defer p.compacting.Unlock()
	p.work.Lock()
	defer p.work.Unlock()
	var all []error // each counts: a full disk at the checkpoint does not hide a failed log
	keep := func(what string, err error) {
		if err != nil {
			all = append(all, fmt.Errorf("close %s of partition %s: %w", what, p.Name(), err))
		}
	}
	s := p.stage.Load()
	if s != nil {
		keep("schedule", s.schedule.Close())
	}
	keep("checkpoint", p.checkpointLogs(nil))
	p.flushed(progress.Visible, p.log.FlushedEnd())
	if s != nil {
		p.flushed(progress.Staging, s.log.FlushedEnd())
	}
	p.member.Leave()
	keep("log", p.log.Close())
	if s != nil {
		s.member.Leave()
		keep("staging log", s.log.Close())
	}
	p.fail(ErrClosed)
	return errors.Join(all...)
}

// CloseDeleted is close for a partition whose topic is deleted, durably.
func (p *Partition) CloseDeleted() error {
	err := p.Close()
	p.log.Forget()
	if s := p.stage.Load(); s != nil {
		s.log.Forget()
	}
	return err
}

// shut refuses appends from now on; the first reason stays.
func (p *Partition) shut(reason error) {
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

// fail is shut that also fails what waits.
func (p *Partition) fail(err error) {
	p.shut(err)
	p.failWaiting(err)
}

// failWaiting answers all who wait with an error.
func (p *Partition) failWaiting(err error) {
	p.mu.Lock()
	var all []progress.Waiting
	all = p.mu.acks[progress.Visible].PopAll(all)
	all = p.mu.acks[progress.Staging].PopAll(all)
	all = p.mu.nowAcks.PopAll(all)
	for i := range p.mu.untold {
		all = append(all, p.mu.untold[i].w)
	}
	if len(p.mu.untold) > 0 && p.mu.closed != nil && p.mu.forsaken == nil {
		p.mu.forsaken = &untold{base: p.mu.untold[0].base}
	}
	p.mu.untold = nil
	p.mu.Unlock()
	for _, w := range all {
		w.Ack.Complete(err)
	}
	p.watchers.WakeAll()
}

// goOffline takes this partition out of service; the rest of the node goes on.
func (p *Partition) goOffline(err error) {
	offline := &OfflineError{Partition: p.Name(), Err: err}
	p.Logger().Error("partition goes offline", zap.Error(err))
	// The group hears first. Other partitions give up telling one that is shut, and their bounds must
	// not say so to members that have it whole.
	if mutant.On(mutant.BrokenMarked) {
		defer p.report(err)
	} else {
		p.report(err)
	}
	p.fail(offline)
	p.node.OnOffline(p)
}

// Offline returns why the partition has gone offline, nil if it has not.
func (p *Partition) Offline() (reason *OfflineError) {
	errors.As(p.inService(), &reason)
	return reason
}

// IsClosed says that the partition is served no more: it was closed, or has gone offline.
func (p *Partition) IsClosed() bool { return p.closed.Load() }

// inService returns why a partition is not served, if it is not.
func (p *Partition) inService() error {
	if !p.closed.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.closed
}

// ending returns why a wait has ended.
func (p *Partition) ending(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := p.inService(); err != nil {
		return err
	}
	return p.notLeader()
}
