package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// An extra run is a copy of a recurring record that its sender has read earlier. Its position is
// new, so a cancellation or replacement in between would not void it. A partition with queues
// therefore accepts it under the lock of its schedule ID, and only while the original is pending.

// ErrOriginalEnded means that the recurring record of an extra run is no longer pending.
var ErrOriginalEnded = errors.New("the recurring record is no longer pending")

// extraRunCheck is the progress of that check.
type extraRunCheck struct{ isChecked, isOrdered bool }

// planExtraRun makes the batch lock the ID of an extra run that has to be checked.
func (p *Partition) planExtraRun(st *appendState) {
	r := st.options.ExtraRun
	if r != nil && r.Of != nil && len(r.ID) > 0 && st.voiding.isOn && p.scheduleWithQueues() != nil {
		st.extraRun.isChecked, st.scheduleIDs.Scheduled = true, []string{string(r.ID)}
	}
}

// awaitEarlierOperations waits until the index has all earlier operations on an extra run's ID.
func (p *Partition) awaitEarlierOperations(
	ctx context.Context, b batch.Batch, st *appendState,
) error {
	ids := st.scheduleIDs.Scheduled
	limited, cancel := context.WithTimeout(ctx, declareWaitMax)
	defer cancel()
	_, err := p.broadcastDeclared(limited, b, &recordid.Declared{IDs: ids})
	if err == nil {
		err = p.UpdateIndex(limited, ids[0])
	}
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return fmt.Errorf("%w: cannot look up the recurring record in topic %s; retry the request",
			ErrNotEnoughReplicas, p.topic)
	}
	return err
}

// checkExtraRunLocked reads the index under mu, which only the rarity of extra runs allows.
func (p *Partition) checkExtraRunLocked(st *appendState) (a attempt, ok bool) {
	s, ids := p.staging.Load().schedule, st.scheduleIDs.Scheduled
	if !st.extraRun.isOrdered || s.UnappliedEnd(ids) > 0 {
		st.extraRun.isOrdered = true
		return attempt{next: stepOrderExtraRun}, false
	}
	found, err := s.PendingByID(ids[0])
	if err != nil {
		return attempt{err: p.ScheduleError(err)}, false
	}
	if original := st.options.ExtraRun.Of.First(); !slices.ContainsFunc(found,
		func(e entry.Entry) bool { return e.First() == original }) {
		return attempt{err: ErrOriginalEnded}, false
	}
	return a, true
}
