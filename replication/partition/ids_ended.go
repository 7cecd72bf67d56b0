package partition

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// skipTriesMax bounds how often SkipRuns waits for other operations on its records.
const skipTriesMax = 8

// SkipRuns is like Command, for commands that may skip runs. A recurring record that they leave no
// run has ended, and is remembered.
func (p *Partition) SkipRuns(
	ctx context.Context, commands []staging.Command,
) ([]timer.Outcome, error) {
	write := func(s *stagingState) (future *timer.CommandFuture, _ error) {
		onAppended := func(base, end batch.Offset) {
			future = s.schedule.CommandsAppended(base, end, commands)
		}
		var appendErr error
		err := s.schedule.AppendSkips(ctx, commands, func(b batch.Batch, allowed func() bool) error {
			_, appendErr = sink{p}.append(progress.Staging, b, allowed, onAppended)
			return appendErr
		})
		switch {
		case err == nil, appendErr != nil, errors.Is(err, timer.ErrFenced):
			return future, err
		case errors.Is(err, timer.ErrIndexBehind):
			return nil, p.interruptedError(ctx)
		default:
			return nil, p.ScheduleError(err)
		}
	}
	for range skipTriesMax {
		outcomes, err := p.runCommands(ctx, write)
		if !errors.Is(err, timer.ErrFenced) {
			return outcomes, err
		}
		if err := p.awaitStagingDurable(p.staging.Load().log.End(), ctx.Done()); err != nil {
			return nil, err
		}
		if err := p.UpdateIndex(ctx, ""); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w: other requests keep changing the recurring records of %s; retry the "+
		"request", ErrStorage, p.Name())
}

// ForgetEnded cancels the ended recurring records whose schedule IDs have a prefix, so that they
// can be declared afresh. If end is not nil, the records from there on stay.
func (p *Partition) ForgetEnded(ctx context.Context, prefix string, end *entry.Position) error {
	s := p.Schedule()
	if s == nil {
		return nil
	}
	if err := p.UpdateIndex(ctx, ""); err != nil || !s.HasEnded() {
		return err
	}
	for from := ""; ctx.Err() == nil; {
		page, next, err := s.EndedPage(prefix, from)
		if err != nil {
			return p.lookupError(err)
		}
		var commands []staging.Command
		for i := range page {
			if end != nil && page[i].Position.Offset >= end.Offset {
				continue
			}
			c := staging.Command{Op: staging.OpCancelledElsewhere, ID: []byte(page[i].ID)}
			c.Key.Position = page[i].Position
			c.Key.Offset++ // A later record with the ID stays.
			commands = append(commands, c)
		}
		if len(commands) > 0 {
			err = p.ApplyRemote(ctx, commands)
		}
		if err != nil || next == "" {
			return err
		}
		from = next
	}
	return ctx.Err()
}
