package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file returns an edited recurring record to the partition of its series. See "The partition
// of a series" in timer/DESIGN.md.

// adoptBytesMax is the size from which no further record joins an adoption.
const adoptBytesMax = 1 << 20

// dropOwnHome removes this partition from the results of a lookup. A record that is in the
// partition of its series stores none.
func (p *Partition) dropOwnHome(running map[string]staging.Running) {
	for id, job := range running {
		if job.Home != nil && *job.Home == p.index {
			job.Home = nil
			running[id] = job
		}
	}
}

// sendEditsHome follows the append of declarations that went on with running. The caller has no ID
// locks. A failure does not undo the edits, which are sent again when they are needed.
func (p *Partition) sendEditsHome(ctx context.Context, running map[string]staging.Running) {
	var ids []string
	for id, job := range running {
		if job.Home != nil && !job.ChangesKey && !job.Ends && !job.IsSame && !job.Restarts {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return
	}
	slices.Sort(ids)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), declareWaitMax)
	defer cancel()
	if p.awaitIDsPropagated(ctx, ids) == nil && p.UpdateIndex(ctx, "") == nil {
		_ = p.SendHome(ctx, ids)
	}
}

// SendHome has the partitions of their series adopt those pending records with the IDs that wait
// for one. The partition must have a schedule.
func (p *Partition) SendHome(ctx context.Context, ids []string) error {
	byHome, bytes := map[int32][][]byte{}, 0
	for i, id := range ids {
		home, stored, err := p.readAway(id)
		if err != nil {
			return p.lookupError(err)
		}
		if stored != nil {
			byHome[home], bytes = append(byHome[home], stored), bytes+len(stored)
		}
		if bytes < adoptBytesMax && i < len(ids)-1 {
			continue
		}
		for _, home := range slices.Sorted(maps.Keys(byHome)) {
			if err := p.askToAdopt(ctx, home, byHome[home]); err != nil {
				return err
			}
		}
		byHome, bytes = map[int32][][]byte{}, 0
	}
	return nil
}

// readAway returns the pending record with an ID, or nil unless it waits for another partition.
func (p *Partition) readAway(id string) (home int32, stored []byte, _ error) {
	e, ok, err := p.Schedule().LookupID(id)
	if err != nil || !ok || !e.Flags.Has(entry.Recurs) || e.Occurrence > 0 {
		return 0, nil, err
	}
	r, err := p.Schedule().ReadPending(e)
	if errors.Is(err, timer.ErrSettled) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	options, err := r.Decision.Options()
	if err != nil || options.Home == nil {
		return 0, nil, err
	}
	return *options.Home, r.Stored(), nil
}

func (p *Partition) askToAdopt(ctx context.Context, home int32, stored [][]byte) error {
	n := p.siblings()
	if n.isRemote(home) {
		return p.remoteError((*n.remote.Load()).Adopt(ctx, home, stored))
	}
	if all := n.all(); int(home) < len(all) && all[home] != nil {
		return p.remoteError(all[home].Adopt(ctx, stored))
	}
	return p.remoteError(fmt.Errorf("partition %d is not open", home))
}

// Adopt declares records again that wait in other partitions for this one, and returns when they
// are replaced there. It leaves out those that are no longer pending, so it can be repeated.
func (p *Partition) Adopt(ctx context.Context, stored [][]byte) error {
	st := &appendState{epoch: p.LeaderEpoch(), cfg: p.config.Load(), isRelease: true}
	n := &st.scheduleIDs
	n.Declarations = staging.Declarations{}
	all := make([]staging.Away, len(stored))
	for i := range stored {
		a, err := staging.ParseAway(stored[i])
		if err != nil {
			return err
		}
		all[i], n.Scheduled, n.Declarations[a.ID] = a, append(n.Scheduled, a.ID), a.Query
	}
	if err := cmp.Or(p.checkServing(st.epoch), p.checkRoom(upkeepRefusedFrom)); err != nil {
		return err
	}
	if _, err := p.ensureStaging(); err != nil {
		return err
	}
	if err := p.appendAdopted(ctx, all, st); err != nil {
		return err
	}
	return p.awaitIDsPropagated(ctx, n.Scheduled)
}

func (p *Partition) appendAdopted(ctx context.Context, all []staging.Away, st *appendState) error {
	release, err := p.lockIDs(ctx, staging.BuildCommands(0, nil), st)
	if err != nil {
		return err
	}
	defer release()
	n := &st.scheduleIDs
	var records []staging.Record
	for i := range all {
		if job, ok := n.Running[all[i].ID]; ok && job.IsHeld() && job.Home == nil {
			records = append(records, all[i].Record)
		}
	}
	if len(records) == 0 {
		return nil
	}
	return p.restage(records, st.epoch, staging.Commit{
		Now: clock.ToMs(p.node.Clock.Now()), FindSuperseded: recordid.RefsOf(n.Superseded),
		IsLookedUp: true, Running: n.Running,
	})
}

// restage appends the successors of records. The error is timer.ErrFenced if another batch has
// replaced one of those meanwhile.
func (p *Partition) restage(
	records []staging.Record, epoch batch.LeaderEpoch, c staging.Commit,
) error {
	b, info, err := staging.Restage(records, c)
	if err != nil {
		return err
	}
	isCurrent := func() bool { return p.LeaderEpoch() == epoch && !p.dropOvertakenLocked(c.Running) }
	_, err = sink{p}.append(progress.Staging, b, isCurrent, func(base, end batch.Offset) {
		p.fenceLocked(end, &info)
		p.Schedule().ExpectRecurring(end)
		p.mu.unapplied.Add(end, info.Pending())
		p.queuePropagationLocked(b, base, progress.QueuedAck{WaitOffset: end})
	})
	return err
}
