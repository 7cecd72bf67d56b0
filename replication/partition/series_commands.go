package partition

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file orders an operator's commands with the edits of a recurring record. An edit reads the
// record's pause and its next run before it is appended, and passes them on to the new record. A
// command between that lookup and the replacement would be lost with the old record.

// PauseRecord is like SkipRuns, for commands that pause or resume one record. The first of them is
// the only operator command.
func (p *Partition) PauseRecord(
	ctx context.Context, commands []staging.Command,
) (timer.Outcome, error) {
	if id := string(commands[0].ID); id != "" {
		release, err := p.excludeEdits(ctx, id)
		if err != nil {
			return 0, err
		}
		defer release()
	}
	outcomes, err := p.SkipRuns(ctx, commands)
	if err != nil {
		return 0, err
	}
	return outcomes[0], nil
}

// MoveRun is like Command, for the move of a recurring record with a schedule ID.
func (p *Partition) MoveRun(
	ctx context.Context, commands []staging.Command,
) ([]timer.Outcome, error) {
	id := string(commands[0].ID)
	return p.runCommands(ctx, func(s *stagingState) (future *timer.CommandFuture, _ error) {
		release, err := p.excludeEdits(ctx, id)
		if err != nil {
			return nil, err
		}
		// The moves of a selection share their commits, so the locks end with the append. From then on,
		// the fence makes an edit's lookup wait for the move.
		defer release()
		b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), commands)
		_, err = sink{p}.append(progress.Staging, b, nil, func(base, end batch.Offset) {
			future = s.schedule.CommandsAppended(base, end, commands)
			s.schedule.Fence(end, []uint64{staging.HashIDString(id)})
		})
		return future, err
	})
}

// excludeEdits takes the locks of a declaration, and waits until the earlier edits of the ID are in
// the staging log. A command that follows them there finds its record only if none has replaced it.
func (p *Partition) excludeEdits(ctx context.Context, id string) (release func(), _ error) {
	end := p.siblings().begin()
	st := &appendState{epoch: p.LeaderEpoch(), cfg: p.config.Load()}
	st.scheduleIDs.Scheduled = []string{id}
	header := staging.BuildCommands(0, nil)
	unlock, err := p.lockAndLookUp(ctx, header, st)
	if err == nil && len(st.scheduleIDs.Superseded[id]) > 0 {
		_, err = p.broadcastDeclared(ctx, header, &recordid.Declared{IDs: []string{id}})
	}
	if err == nil {
		select {
		case p.declaring <- struct{}{}:
			return func() { <-p.declaring; unlock(); end() }, nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	unlock()
	end()
	return nil, err
}
