package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file lets operators and share groups set and read cutoffs. See ids_jobs.go.

// cutoffsWaitMax is how long Cutoffs waits for the index.
const cutoffsWaitMax = 200 * time.Millisecond

// Cutoffs returns the cutoffs of a delivered schedule ID, with every acknowledged operation on it.
// It returns timer.ErrIndexBehind if the caller should ask again later.
func (p *Partition) Cutoffs(id []byte) (c entry.Cutoffs, err error) {
	s := p.Schedule()
	if s == nil {
		return c, nil
	}
	if !s.IsCurrentFor(id) {
		ctx, cancel := context.WithTimeout(context.Background(), cutoffsWaitMax)
		defer cancel()
		if err = p.UpdateIndex(ctx, string(id)); err != nil && ctx.Err() != nil {
			err = timer.ErrIndexBehind
		}
	}
	if err == nil {
		c, err = s.Cutoffs(id)
	}
	if err != nil && !errors.Is(err, timer.ErrIndexBehind) {
		err = p.ScheduleError(err)
	}
	return c, err
}

// Baseline returns a position that is at or above all cutoffs so far, and below those of all
// operations that begin later. It is zero if nothing was ever staged.
func (p *Partition) Baseline() entry.Position {
	if p.staging.Load() == nil {
		return entry.Position{}
	}
	last := p.nextPosition()
	if last.Offset == 0 {
		return entry.Position{}
	}
	last.Offset--
	return last
}

// JobIndex returns the keyspace in which share groups index this replica's partition log.
func (p *Partition) JobIndex() index.Aux {
	return p.node.Index.Jobs(index.PartitionNumber(p.number))
}

// PinJobs keeps schedule IDs within the reach of cancellations for as long as their dead letters
// can exist. It returns a position after all records that the partition has accepted.
func (p *Partition) PinJobs(ctx context.Context, ids []string) (next entry.Position, err error) {
	if _, err = p.ensureStaging(); err != nil {
		return next, err
	}
	commands, now := make([]staging.Command, 0, len(ids)), clock.ToMs(p.node.Clock.Now())
	for _, id := range ids {
		if len(id) <= staging.CommandIDMax { // No cancellation can name a longer one.
			commands = append(commands,
				staging.Command{Op: staging.OpPin, ID: []byte(id), Key: entry.Key{Due: now}})
		}
	}
	next = p.nextPosition()
	if len(commands) > 0 {
		_, err = p.Command(ctx, commands)
	}
	return next, err
}

// CancelJobsByPrefix voids the delivered records whose schedule IDs have a prefix. Unless end is
// nil, it spares the records from that position on. Two calls have the same result only if the
// partition has accepted no successor with the prefix between them.
func (p *Partition) CancelJobsByPrefix(
	ctx context.Context, prefix string, end *entry.Position,
) (quietFrom entry.Position, _ error) {
	if p.scheduleWithQueues() == nil || len(prefix) > staging.CommandIDMax {
		return quietFrom, nil
	}
	if end != nil && (end.Offset == 0 || p.IsStagingEmpty()) {
		return quietFrom, nil
	}
	_, err := p.runCommands(ctx, func(s *stagingState) (future *timer.CommandFuture, err error) {
		future, quietFrom, err = p.appendPrefixCutoff(s, prefix, end)
		return future, err
	})
	return quietFrom, err
}

// appendPrefixCutoff takes the cutoff under the lock of the append. A successor is then either
// below it, or looks up its parent again.
func (p *Partition) appendPrefixCutoff(
	s *stagingState, prefix string, limit *entry.Position,
) (future *timer.CommandFuture, quietFrom entry.Position, _ error) {
	commands := []staging.Command{{Op: staging.OpCancelJobsByPrefix, ID: []byte(prefix)}}
	now := clock.ToMs(p.node.Clock.Now())
	_, reached, err := p.appendOwn(nil, ownAppend{
		kind: progress.Staging, waits: true, warms: true,
		adjust: func() (batch.Batch, error) {
			cutoff := p.nextPosition() // A later one would void records that are yet to come.
			if limit != nil && limit.Compare(cutoff) < 0 {
				cutoff = *limit
			}
			commands[0].Key.Position, quietFrom = cutoff, p.watchPrefixLocked(prefix)
			return staging.BuildCommands(now, commands), nil
		},
		onAppended: func(base, end batch.Offset) {
			p.outdateAllParentsLocked(end)
			future = s.schedule.CommandsAppended(base, end, commands)
		},
	})
	if err == nil {
		p.notifyAppended(progress.Staging, reached)
	}
	return future, quietFrom, err
}

// CancelID cancels a schedule ID for an operator, as a produced cancellation does. isLocal leaves
// the topic's other partitions out. The result counts the pending records that this partition had.
func (p *Partition) CancelID(ctx context.Context, id string, isLocal bool) (int, error) {
	if err := p.checkRoom(upkeepRefusedFrom); err != nil || len(id) > staging.CommandIDMax {
		return 0, err
	}
	epoch := p.LeaderEpoch()
	future, end, err := p.appendCancellation(ctx, id, isLocal)
	if future == nil || err != nil {
		return 0, err
	}
	outcomes, err := p.awaitOutcomes(ctx, future)
	if err == nil {
		err = p.awaitPropagated(ctx, end)
	}
	if err == nil { // The next leader does the propagation that this one has given up.
		err = p.checkWritableIn(epoch)
	}
	return len(outcomes), err
}

func (p *Partition) checkWritableIn(epoch batch.LeaderEpoch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.checkWritableInLocked(epoch)
}

// appendCancellation returns no future if no partition can have a record or a job with the ID.
func (p *Partition) appendCancellation(
	ctx context.Context, id string, isLocal bool,
) (future *timer.CommandFuture, end batch.Offset, err error) {
	defer p.siblings().begin()()
	st := &appendState{cfg: p.config.Load(), epoch: p.LeaderEpoch()}
	st.voiding.isOn, st.scheduleIDs.Cancelled = p.node.Queues.areServed(), []string{id}
	unlock, plan := func() {}, staging.Plan{}
	header, _, err := staging.OperatorCancellation(id, plan)
	if err == nil && !isLocal {
		unlock, err = p.lockIDs(ctx, header, st)
	} else if err == nil {
		err = cmp.Or(p.findUnmatched(st), p.planVoiding(st))
	}
	defer unlock()
	mayHaveJob := st.voiding.elsewhere || st.hasForgottenJobs() ||
		st.voiding.here && p.Schedule().MayHaveJob([]byte(id), staging.HashIDString(id))
	if err != nil || len(st.scheduleIDs.Unmatched) > 0 && !mayHaveJob {
		return nil, 0, err
	}
	s, err := p.ensureStaging()
	if err != nil {
		return nil, 0, err
	}
	plan.Now, plan.QuotedIDs = clock.ToMs(p.node.Clock.Now()), s.schedule.HasQuotedIDs()
	plan.FindSuperseded = recordid.RefsOf(st.scheduleIDs.Superseded)
	plan.IsLocal = isLocal
	err = withJobCheck(s.schedule, func(check *jobCheck) error {
		check.isCautious = check.isCautious || plan.IsLocal // No trail has it.
		plan.FindVoids = st.findVoids(check.mayHaveJob)
		b, info, err := staging.OperatorCancellation(id, plan)
		if err != nil {
			return err
		}
		holds := func() bool { return check.holdsLocked() && p.LeaderEpoch() == st.epoch }
		end, err = sink{p}.append(progress.Staging, b, holds, func(base, end batch.Offset) {
			p.fenceLocked(end, &info)
			if future = s.schedule.CommandsAppended(base, end, nil); info.Supersedes {
				p.queuePropagationLocked(b, base, progress.QueuedAck{WaitOffset: end})
			}
		})
		return err
	})
	if errors.Is(err, timer.ErrFenced) {
		err = fmt.Errorf("%w: %s", ErrNotLeader, p.Name())
	}
	return future, end, err
}
