package partition

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// commandsMax bounds the orders that are on their way in one partition; more wait.
const commandsMax = 1024

// Pause pauses or resumes one partition.
func (p *Partition) Pause(ctx context.Context, pause bool) error {
	if err := p.leadsIn(p.LeaderEpoch()); err != nil || p.stage.Load() == nil && !pause {
		return err
	}
	_, err := p.stageOf() // one to which nothing was sent yet must know it as well
	if err != nil {
		return err
	}
	c := staging.Command{Verb: staging.VerbResume}
	if pause {
		c.Verb = staging.VerbPause
	}
	_, err = p.Command(ctx, []staging.Command{c})
	return err
}

// IsPaused says whether its deliveries are.
func (p *Partition) IsPaused() bool {
	s := p.Schedule()
	return s != nil && s.IsPaused()
}

// UpdateIndex makes lookups in the schedule see every acknowledged batch; with an id, every such
// batch that names it. There must be a schedule. See timer.Schedule.UpdateIndex.
func (p *Partition) UpdateIndex(ctx context.Context, id string) error {
	s := p.stage.Load()
	if p.node.FsyncMode == log.Periodic && int64(s.log.FlushedEnd()) < p.hw[progress.Staging].Load() {
		// The index applies only what is durable, and the next fsync may be far.
		if err := p.flushLogs(); err != nil {
			return err
		}
	}
	p.advanceSchedule(s) // Producers get their responses before the schedule is told.
	return s.schedule.UpdateIndex(ctx, id)
}

// IsNewcomer says that its staging log never had anything: neither a record nor a pause. A crash or
// a cut can leave such a log.
func (p *Partition) IsNewcomer() bool {
	s := p.stage.Load()
	return s == nil || s.log.End() == 0
}

// FailsToPause says whether there is an error, and tells the operator of it.
func (p *Partition) FailsToPause(err error) bool {
	if err != nil {
		p.node.Logger.Warn("the topic is paused, and this partition is not: pause it again",
			zap.String("partition", p.Name()), zap.Error(err))
	}
	return err != nil
}

// MakeSchedule gives a partition a schedule, if it has none.
func (p *Partition) MakeSchedule() error {
	_, err := p.stageOf()
	return err
}

// BeginPause pauses a partition that has a schedule, and does not wait until that is in force.
func (p *Partition) BeginPause() error {
	_, err := p.appendCommands(p.stage.Load(), []staging.Command{{Verb: staging.VerbPause}})
	return err
}

func (p *Partition) appendCommands(
	s *stage, commands []staging.Command,
) (way *timer.CommandFuture, err error) {
	b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), commands)
	_, err = sink{p}.append(progress.Staging, b, nil, func(base, end batch.Offset) {
		way = s.schedule.CommandsAppended(base, end, commands)
	})
	return way, err
}

// Command appends an operator's commands and waits until they are in force.
// There must be a schedule.
func (p *Partition) Command(
	ctx context.Context, commands []staging.Command,
) ([]timer.Outcome, error) {
	s := p.stage.Load()
	select {
	case s.commanding <- struct{}{}:
		defer func() { <-s.commanding }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	way, err := p.appendCommands(s, commands)
	if err != nil {
		return nil, err
	}
	if p.node.Manual {
		if err := p.stepUntil(s, way); err != nil {
			return nil, err
		}
	}
	outcomes, err := way.Wait(ctx)
	if errors.Is(err, timer.ErrClosed) || err != nil && p.closed.Load() {
		err = fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	}
	return outcomes, err
}

// commandStepsMax bounds stepUntil: a command that never comes into force is a bug.
const commandStepsMax = 50_000

// stepUntil commits and makes steps until a command is in force: nobody else does in a Manual
// manager.
func (p *Partition) stepUntil(s *stage, way *timer.CommandFuture) error {
	for range commandStepsMax {
		select {
		case <-way.Done():
			return nil
		default:
		}
		if err := p.node.CommitOnce(); err != nil {
			return err
		}
		worked, err := s.schedule.Step()
		if err != nil {
			return err
		}
		if !worked && p.isReplica() && !p.highWatermarks().Covers(p.position().Ends) {
			return p.uncommitted()
		}
	}
	return nil
}
