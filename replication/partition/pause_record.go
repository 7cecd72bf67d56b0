package partition

import (
	"context"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// PauseRecord is like SkipRuns, for commands that pause or resume one record. The first of them is
// the only operator command.
//
// A declaration of the job reads the pause before it is appended, and passes it on to the new
// record. A command in between would be lost with the old record. PauseRecord therefore takes the
// locks of a declaration.
func (p *Partition) PauseRecord(
	ctx context.Context, commands []staging.Command,
) (timer.Outcome, error) {
	if id := string(commands[0].ID); id != "" {
		defer p.siblings().begin()()
		st := &appendState{epoch: p.LeaderEpoch(), cfg: p.config.Load()}
		st.scheduleIDs.Scheduled = []string{id}
		unlock, err := p.lockAndLookUp(ctx, staging.BuildCommands(0, nil), st)
		if err != nil {
			return 0, err
		}
		defer unlock()
		if len(st.scheduleIDs.Superseded[id]) > 0 {
			return timer.OutcomeNotPending, nil // Its replacement from another partition is on the way.
		}
		select {
		case p.declaring <- struct{}{}:
			defer func() { <-p.declaring }()
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	outcomes, err := p.SkipRuns(ctx, commands)
	if err != nil {
		return 0, err
	}
	return outcomes[0], nil
}
