package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file appends operator commands, such as pause, cancel and move, to the staging log. The
// staging log is the partition's hidden log of scheduled records. The schedule (package timer)
// delivers those records to the partition log when they are due. In manual mode, a test drives the
// work of the background goroutines.

// commandsMax bounds the concurrent calls of Command in one partition. Further calls wait.
const commandsMax = 1024

// Pause pauses or resumes the deliveries of the partition.
func (p *Partition) Pause(ctx context.Context, pause bool) error {
	if err := p.checkLeader(p.LeaderEpoch()); err != nil || p.staging.Load() == nil && !pause {
		return err
	}
	_, err := p.ensureStaging() // A partition without scheduled records must store the pause too.
	if err != nil {
		return err
	}
	c := staging.Command{Op: staging.OpResume}
	if pause {
		c.Op = staging.OpPause
		defer p.stopDetaching(ctx)()
	}
	_, err = p.Command(ctx, []staging.Command{c})
	return err
}

// detachedWaitMax bounds the time for which a backlog before a detached record can delay a pause.
const detachedWaitMax = 2 * time.Second

// stopDetaching waits for the delivery of this leader's detached records, because no cancellation
// could remove them during a pause. Until end is called, a batch that would detach another waits.
func (p *Partition) stopDetaching(ctx context.Context) (end func()) {
	p.mu.Lock()
	p.mu.pauses++
	// A pause does not wait for an earlier leader's records, which follow all the overdue ones.
	hasDetached := p.mu.dueIDs.HasDetached()
	staged := p.endsLocked()[progress.Staging]
	p.mu.Unlock()
	if hasDetached {
		ctx, cancel := context.WithTimeout(ctx, detachedWaitMax)
		defer cancel()
		_ = p.awaitDue(ctx, staged) // The pause is more urgent, and reports a lasting failure itself.
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.pauses--
		p.wakeWaitersLocked()
	}
}

// awaitPauses waits until no pause is in progress.
func (p *Partition) awaitPauses(ctx context.Context) error {
	isOver := func() bool { return p.mu.pauses == 0 }
	if p.node.Manual {
		return p.stepWhileDue(ctx, isOver)
	}
	if ok, err := p.await(ctx.Done(), isOver); ok || err != nil {
		return err
	}
	return p.interruptedError(ctx)
}

// IsPaused reports whether deliveries are paused.
func (p *Partition) IsPaused() bool {
	s := p.Schedule()
	return s != nil && s.IsPaused()
}

// IsRecovering reports whether the partition has a schedule that is recovering.
func (p *Partition) IsRecovering() bool {
	s := p.Schedule()
	return s != nil && s.IsRecovering()
}

// AwaitSchedule waits until the partition's schedule, if it has one, has finished its recovery. See
// timer.Schedule.IsRecovering.
func (p *Partition) AwaitSchedule(ctx context.Context) error {
	s := p.Schedule()
	if s == nil {
		return nil
	}
	switch err := s.AwaitRecovery(ctx); {
	case err == nil:
		return nil
	case ctx.Err() != nil, p.closed.Load():
		return p.interruptedError(ctx)
	case errors.Is(err, log.ErrCorrupt):
		return p.readError(err) // The schedule's loop may not have taken the partition offline yet.
	default:
		return fmt.Errorf("%w: partition %s: %w; retry the request", ErrStorage, p.Name(), err)
	}
}

// UpdateIndex makes every acknowledged batch visible to lookups in the schedule. If id is not
// empty, only the batches with that schedule ID are guaranteed to be visible. The partition must
// have a schedule. See timer.Schedule.UpdateIndex.
func (p *Partition) UpdateIndex(ctx context.Context, id string) error {
	s := p.staging.Load()
	if _, applied := s.schedule.Progress(); int64(applied) >= p.hw[progress.Staging].Load() {
		return nil // This is the usual case, and a count visits thousands of partitions.
	}
	if p.node.FsyncMode == log.Periodic && int64(s.log.FlushedEnd()) < p.hw[progress.Staging].Load() {
		// The schedule index applies only durable batches, and the next fsync may be a long time away.
		if err := p.flushLogs(); err != nil {
			return err
		}
	}
	p.advanceSchedule(s) // Producers are acknowledged before the schedule is notified.
	return s.schedule.UpdateIndex(ctx, id)
}

// IsStagingEmpty reports whether the staging log is absent, or has never held a record or a
// command. A crash or a truncation can leave an empty staging log.
func (p *Partition) IsStagingEmpty() bool {
	s := p.staging.Load()
	return s == nil || s.log.End() == 0
}

// WarnIfPauseFailed logs the error of an attempt to pause the partition, and reports whether there
// was one.
func (p *Partition) WarnIfPauseFailed(err error) bool {
	if err != nil {
		p.node.Logger.Warn("cannot pause this partition of a paused topic; pause the topic again",
			zap.String("partition", p.Name()), zap.Error(err))
	}
	return err != nil
}

// EnsureSchedule creates the partition's schedule if it has none.
func (p *Partition) EnsureSchedule() error {
	_, err := p.ensureStaging()
	return err
}

// BeginPause appends a pause command without waiting for it to take effect. The partition must have
// a schedule.
func (p *Partition) BeginPause() error {
	_, err := p.appendCommands(p.staging.Load(), []staging.Command{{Op: staging.OpPause}})
	return err
}

func (p *Partition) appendCommands(
	s *stagingState, commands []staging.Command,
) (future *timer.CommandFuture, err error) {
	b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), commands)
	_, err = sink{p}.append(progress.Staging, b, nil, func(base, end batch.Offset) {
		future = s.schedule.CommandsAppended(base, end, commands)
	})
	return future, err
}

// Command appends an operator's commands and waits until they have taken effect. The partition must
// have a schedule.
func (p *Partition) Command(
	ctx context.Context, commands []staging.Command,
) ([]timer.Outcome, error) {
	return p.runCommands(ctx, func(s *stagingState) (*timer.CommandFuture, error) {
		return p.appendCommands(s, commands)
	})
}

// runCommands calls write, which appends an operator's batch, and waits for its outcomes.
func (p *Partition) runCommands(
	ctx context.Context, write func(*stagingState) (*timer.CommandFuture, error),
) ([]timer.Outcome, error) {
	if err := p.checkRoom(upkeepRefusedFrom); err != nil {
		return nil, err
	}
	s := p.staging.Load()
	if !p.node.Manual { // The RPC handlers of a simulation get a context that has already ended.
		select {
		case s.commandSlots <- struct{}{}:
			defer func() { <-s.commandSlots }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	future, err := write(s)
	if err != nil {
		return nil, err
	}
	return p.awaitOutcomes(ctx, future)
}

// awaitOutcomes waits until an operator's batch has taken effect.
func (p *Partition) awaitOutcomes(
	ctx context.Context, future *timer.CommandFuture,
) ([]timer.Outcome, error) {
	if p.node.Manual {
		if err := p.stepUntil(p.staging.Load(), future); err != nil {
			return nil, err
		}
	}
	outcomes, err := future.Wait(ctx)
	if errors.Is(err, timer.ErrClosed) || err != nil && p.closed.Load() {
		err = fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	}
	return outcomes, err
}

// commandStepsMax bounds stepUntil. Only a bug can keep a command from taking effect for that long.
const commandStepsMax = 50_000

// stepUntil runs commits and schedule steps until a command has taken effect. It replaces the
// background goroutines in manual mode.
func (p *Partition) stepUntil(s *stagingState, future *timer.CommandFuture) error {
	for range commandStepsMax {
		if task.IsClosed(future.Done()) {
			return nil
		}
		if err := p.node.CommitOnce(); err != nil {
			return err
		}
		worked, err := s.schedule.Step()
		if err != nil {
			return err
		}
		if !worked && p.isReplica() && !p.highWatermarks().Covers(p.position().Ends) {
			return p.uncommittedError()
		}
	}
	return nil
}
