package partition

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file handles batches that declare a recurring record again. timer/redeclare.go defines the
// terms.

// declareWaitMax bounds the wait for the lookup of the recurring records that a batch declares.
const declareWaitMax = 10 * time.Second

// lockIDs locks the batch's schedule IDs and message IDs and looks them up in the whole topic (see
// lockAndLookUp). If the batch has declarations, it also finds the recurring records that they
// continue. Such batches are serialized within a partition, so that each sees the effect of the
// previous one.
func (p *Partition) lockIDs(
	ctx context.Context, b batch.Batch, st *appendState,
) (release func(), err error) {
	unlock, err := p.lockAndLookUp(ctx, b, st)
	if err == nil {
		if err = p.planVoiding(st); err != nil {
			unlock()
			return func() {}, err
		}
	}
	ids := st.scheduleIDs.DeclaredIDs()
	if err != nil || len(ids) == 0 || st.txnStaged {
		// The declarations of a transaction take effect at its commit.
		return unlock, err
	}
	limited, cancel := context.WithTimeout(ctx, declareWaitMax)
	defer cancel()
	select {
	case p.declaring <- struct{}{}:
		p.watchDeclared(ids)
		finish := func() { p.watchDeclared(nil); <-p.declaring }
		if err = p.findContinuedJobs(limited, b, &st.scheduleIDs, ids); err == nil {
			return func() { finish(); unlock() }, nil
		}
		finish()
	case <-limited.Done():
		err = limited.Err()
	}
	unlock()
	if ctx.Err() == nil && (limited.Err() != nil || errors.Is(err, timer.ErrIndexBehind)) {
		err = fmt.Errorf("%w: cannot look up the recurring jobs of topic %s (%v); retry the batch",
			ErrStorage, p.topic, err.Error())
	}
	return func() {}, err
}

// watchDeclared begins to note which of the IDs other batches use. The batches of one partition
// share the lock of an ID, so a cancellation or a single record can overtake a declaration after
// its lookup. That ends the recurring record which the declaration would continue.
func (p *Partition) watchDeclared(ids []string) {
	var declared map[uint64]bool
	if len(ids) > 0 {
		declared = make(map[uint64]bool, len(ids))
	}
	for _, id := range ids {
		declared[staging.HashIDString(id)] = false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.declared = declared
}

// overtakeLocked is called with the hashed IDs of each batch that takes effect.
func (p *Partition) overtakeLocked(hashes []uint64) {
	for i := 0; i < len(hashes) && p.mu.declared != nil; i++ {
		if _, isWatched := p.mu.declared[hashes[i]]; isWatched {
			p.mu.declared[hashes[i]] = true
		}
	}
}

// dropOvertakenLocked removes the recurring records that have ended since their lookup, and reports
// whether there were any. Their declarations start afresh.
func (p *Partition) dropOvertakenLocked(running map[string]staging.Running) bool {
	before := len(running)
	maps.DeleteFunc(running,
		func(id string, _ staging.Running) bool { return p.mu.declared[staging.HashIDString(id)] })
	return len(running) < before
}

// findContinuedJobs sets n.Running to the recurring records that the batch continues. It continues
// none if a partition is offline or its leader runs an older version. That partition may have
// accepted a cancellation that has not reached the record yet. Continuing the record would then be
// unsafe, so the batch replaces it. An offline partition does not keep the batch from inheriting a
// pause.
func (p *Partition) findContinuedJobs(
	ctx context.Context, b batch.Batch, n *recordid.Batch, ids []string,
) error {
	isHere := map[string]bool{}
	if s := p.staging.Load(); s != nil {
		err := s.schedule.EachPendingID(ids, recordid.Hashes(ids), func(i int) { isHere[ids[i]] = true })
		if err != nil {
			return p.lookupError(err)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool {
		return !isHere[id] && n.Superseded[id] == nil
	})
	if len(ids) == 0 {
		return nil
	}
	if len(n.Offline) > 0 {
		return p.findPausedJobs(ctx, b, n, ids)
	}
	// The first request has no declarations and is only a barrier. It waits until earlier
	// cancellations have reached the partitions that have the recurring records. responses is nil
	// after an error, or if a leader does not support the request.
	if responses, err := p.broadcastDeclared(ctx, b, &recordid.Declared{IDs: ids}); responses == nil {
		return err
	}
	// The second request reads the recurring records, and holds those whose content changes.
	q := &recordid.Declared{IDs: ids}
	for _, id := range ids {
		q.Declarations = append(q.Declarations, n.Declarations[id])
	}
	responses, err := p.broadcastDeclared(ctx, b, q)
	n.Continue(ids, responses)
	return err
}

// findPausedJobs sets n.Running to the paused recurring records that the batch replaces in the
// partitions that are online.
func (p *Partition) findPausedJobs(
	ctx context.Context, b batch.Batch, n *recordid.Batch, ids []string,
) error {
	check := p.node.RequireLevel
	if mayBePaused := check == nil || check(staging.RunControlsLevel) == nil; !mayBePaused {
		return nil // Below this feature level, no record is paused.
	}
	q := &recordid.Declared{
		IDs: ids, Declarations: slices.Repeat([]staging.Declaration{staging.Restarting}, len(ids)),
	}
	// This request holds no run, so it also serves as the barrier.
	if _, err := p.broadcastDeclared(ctx, b, q); err != nil {
		return err
	}
	responses, err := p.broadcastDeclared(ctx, b, q)
	n.Continue(ids, responses)
	return err
}

// endUnusedHolds lifts the holds on the recurring records that the batch did not replace after all.
// A retried or rejected batch replaces no record, and neither does a duplicate record. The caller
// still has the batch's ID locks, so no other batch depends on these holds.
func (p *Partition) endUnusedHolds(ctx context.Context, b batch.Batch, st *appendState) {
	q := &recordid.Declared{EndHolds: true}
	staged := slices.Sorted(slices.Values(st.stagedIDs))
	for id, job := range st.scheduleIDs.Running {
		if _, isStaged := slices.BinarySearch(staged, staging.HashIDString(id)); !isStaged &&
			!job.IsSame && !job.Restarts {
			q.IDs = append(q.IDs, id)
		}
	}
	if len(q.IDs) == 0 {
		return
	}
	// Wait even if the client has gone, so that the request cannot end the holds of a later batch.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), declareWaitMax)
	defer cancel()
	_, _ = p.broadcastDeclared(ctx, b, q) // After a failure the holds expire by themselves.
}

// broadcastDeclared sends q to all Raft groups of the topic, including the local one. See
// respondToDeclared for the kinds of request. Both results are nil if one of the leaders does not
// support the request.
func (p *Partition) broadcastDeclared(
	ctx context.Context, b batch.Batch, q *recordid.Declared,
) (responses []*recordid.Continued, err error) {
	found, err := p.sendLookup(ctx,
		&recordid.Lookup{LockMode: recordid.IgnoreLocks, Header: b[:batch.HeaderBytes], Declared: q})
	if err != nil {
		return nil, err
	}
	for _, f := range found {
		if f.Continued == nil {
			return nil, nil
		}
		responses = append(responses, f.Continued)
	}
	parts := p.siblings().all()
	if parts == nil {
		parts = []*Partition{p}
	}
	local, err := respondToDeclared(ctx, parts, q)
	if err != nil {
		return nil, err
	}
	return append(responses, local), nil
}

// respondToDeclared handles q for the partitions of one Raft group. The fields of q select one of
// three requests:
//   - With IDs only, it is a barrier that waits until earlier operations on the IDs are propagated.
//   - With Declarations, it also returns the continued records, and holds those whose content
//     changes.
//   - With EndHolds, it only ends the holds.
func respondToDeclared(
	ctx context.Context, parts []*Partition, q *recordid.Declared,
) (*recordid.Continued, error) {
	if len(q.Declarations) > 0 && len(q.Declarations) != len(q.IDs) {
		return nil, fmt.Errorf("%w: %d declarations for %d ids", batch.ErrInvalid, len(q.Declarations),
			len(q.IDs))
	}
	hashes := recordid.Hashes(q.IDs)
	response := &recordid.Continued{Jobs: map[int][]staging.Running{}}
	// A request that continues no recurring record does not depend on the cancellations of an offline
	// partition.
	continuesNone := len(q.Declarations) > 0 && !slices.ContainsFunc(q.Declarations,
		func(d staging.Declaration) bool { return d != staging.Restarting })
	for _, p := range parts {
		if p == nil || p.staging.Load() == nil || continuesNone && p.closed.Load() {
			continue
		}
		if q.EndHolds {
			if err := p.Schedule().EndHolds(ctx, q.IDs); err != nil {
				return nil, err
			}
			continue
		}
		if err := p.awaitIDsPropagated(ctx, q.IDs); err != nil {
			return nil, err
		}
		if len(q.Declarations) == 0 {
			continue
		}
		err := p.staging.Load().schedule.EachContinuedJob(ctx, q.IDs, hashes, q.Declarations,
			func(i int, job staging.Running) { response.Jobs[i] = append(response.Jobs[i], job) })
		switch {
		case errors.Is(err, timer.ErrIndexBehind):
			return nil, err
		case err != nil && !p.IsLeader():
			return nil, p.notLeader()
		case err != nil:
			return nil, p.lookupError(err)
		}
	}
	return response, nil
}

// awaitIDsPropagated waits until this partition's records with the given schedule IDs are
// committed, and until other partitions have committed the resulting cancellations and
// replacements.
func (p *Partition) awaitIDsPropagated(ctx context.Context, ids []string) error {
	p.mu.Lock()
	end := p.staging.Load().schedule.UnappliedEnd(ids)
	for i := range p.mu.unpropagated {
		end = max(end, p.mu.unpropagated[i].ack.WaitOffset)
	}
	p.mu.Unlock()
	if end == 0 {
		return nil
	}
	if err := p.awaitStagingDurable(end, ctx.Done()); err != nil {
		return err
	}
	return p.awaitPropagated(ctx, end)
}
