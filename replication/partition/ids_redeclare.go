package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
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
	unlock, err := p.lookUpJobs(ctx, b, st)
	if err != nil {
		return unlock, err
	}
	ids := st.scheduleIDs.DeclaredIDs()
	if len(ids) == 0 || st.txnStaged {
		// The declarations of a transaction take effect at its commit.
		return unlock, nil
	}
	// A held run that is due at once would keep this wait from ending, so the wait comes first.
	if err := p.awaitReplaced(ctx, slices.Clone(st.scheduleIDs.Scheduled), st); err != nil {
		unlock()
		return func() {}, err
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

// awaitKeptAfterLookup is awaitKept for a produced batch. A batch with declarations may hold the
// run that the wait depends on, and keeps all holds from being checked, so it gives up in the end.
func (p *Partition) awaitKeptAfterLookup(ctx context.Context, st *appendState) error {
	if len(st.scheduleIDs.Declarations) == 0 {
		return p.awaitKept(ctx, &st.due)
	}
	limited, cancel := context.WithTimeout(ctx, declareWaitMax)
	defer cancel()
	if err := p.awaitKept(limited, &st.due); err == nil || limited.Err() == nil || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("%w: partition %s has not delivered an earlier record with the same schedule "+
		"ID yet; retry the batch", ErrStorage, p.Name())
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

// findContinuedJobs sets n.Running to the recurring records that the batch continues.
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
	// The first request has no declarations and is only a barrier. It waits until earlier
	// cancellations have reached the partitions that have the recurring records.
	q := &recordid.Declared{IDs: ids, From: &p.index}
	if _, err := p.broadcastDeclared(ctx, b, new(*q)); err != nil {
		return err
	}
	for _, id := range ids {
		q.Declarations = append(q.Declarations, n.Declarations[id])
	}
	// The second request reads the recurring records, and holds those that change.
	responses, err := p.broadcastDeclared(ctx, b, q)
	if q.ChangeDoubled(responses) {
		responses, err = p.broadcastDeclared(ctx, b, q)
	}
	n.Continue(ids, responses)
	p.dropOwnHome(n.Running)
	return err
}

// endUnusedHolds asks for the release of the recurring records that the batch did not replace after
// all. A retried or rejected batch replaces no record, and neither does a duplicate record.
func (p *Partition) endUnusedHolds(ctx context.Context, b batch.Batch, st *appendState) {
	q := &recordid.Declared{EndHolds: true}
	staged := slices.Sorted(slices.Values(st.stagedIDs))
	for id, job := range st.scheduleIDs.Running {
		_, isStaged := slices.BinarySearch(staged, staging.HashIDString(id))
		if !isStaged && job.IsHeld() {
			q.IDs = append(q.IDs, id)
		}
	}
	if len(q.IDs) == 0 {
		return
	}
	// The holds must end even if the client has gone.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), declareWaitMax)
	defer cancel()
	_, _ = p.broadcastDeclared(ctx, b, q) // After a failure, the holds are checked later.
}

// broadcastDeclared sends q to all Raft groups of the topic, including the local one. See
// respondToDeclared for the kinds of request.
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
			return nil, fmt.Errorf("%w: a leader of topic %s has left out its recurring records",
				ErrStorage, p.topic)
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
// four requests:
//   - With IDs only, it is a barrier that waits until earlier operations on the IDs are propagated.
//   - With Declarations, it also returns the continued records, and holds those that change.
//   - With Parents, it also says which of those jobs were cancelled.
//   - With EndHolds, it only has the holds checked.
func respondToDeclared(
	ctx context.Context, parts []*Partition, q *recordid.Declared,
) (*recordid.Continued, error) {
	for _, n := range []int{len(q.Declarations), len(q.Parents)} {
		if n > 0 && n != len(q.IDs) {
			return nil, fmt.Errorf("%w: %d declarations or parents for %d ids", batch.ErrInvalid, n,
				len(q.IDs))
		}
	}
	response := &recordid.Continued{Jobs: map[int][]staging.Running{}}
	for _, p := range parts {
		if p == nil {
			continue
		}
		if err := p.addToResponse(ctx, q, response); err != nil {
			return nil, err
		}
	}
	return response, nil
}

func (p *Partition) addToResponse(
	ctx context.Context, q *recordid.Declared, response *recordid.Continued,
) error {
	switch {
	case p.staging.Load() == nil:
		return p.addParents(ctx, q, response)
	case q.EndHolds:
		return p.Schedule().CheckHoldsSoon(ctx, q.IDs)
	}
	if err := p.awaitIDsPropagated(ctx, q.IDs); err != nil {
		return err
	}
	if len(q.Declarations) == 0 {
		return p.addParents(ctx, q, response)
	}
	return p.addContinued(ctx, q, response)
}

// addContinued adds this partition's records to a response. It returns once neither a crash nor
// another leader can undo what it has reported.
func (p *Partition) addContinued(
	ctx context.Context, q *recordid.Declared, response *recordid.Continued,
) error {
	s, epoch := p.Schedule(), p.LeaderEpoch()
	var moving []string
	isChanged := false
	err := s.EachContinuedJob(ctx, q.IDs, recordid.Hashes(q.IDs), q.Declarations,
		func(i int, found staging.Running) {
			found.Home = cmp.Or(found.Home, &p.index)
			response.Jobs[i] = append(response.Jobs[i], found)
			isChanged = isChanged || !found.IsSame && !found.Restarts
			if found.IsHeld() && (q.From == nil || *q.From != p.index) {
				moving = append(moving, q.IDs[i])
			}
		})
	switch {
	case errors.Is(err, timer.ErrIndexBehind), err == nil && !isChanged:
		return err
	case err != nil && !p.IsLeader():
		return p.notLeader()
	case err != nil:
		return p.lookupError(err)
	}
	var ends dedup.Ends
	ends[progress.Staging], ends[progress.PartitionLog], err = s.SecureHolds(ctx, moving)
	if err == nil {
		err = p.awaitOriginals(ctx, ends)
	}
	return cmp.Or(err, p.checkLeader(epoch))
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
