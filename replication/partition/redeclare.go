package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// declareWaitMax bounds how long a batch waits to learn which recurring jobs it continues.
const declareWaitMax = 10 * time.Second

// lockNames is lockAndLookUp, and also finds the recurring jobs that the batch declares again. Such
// batches take turns in a partition, so that each sees the job as the previous one has left it.
func (p *Partition) lockNames(
	ctx context.Context, b batch.Batch, how *produced,
) (release func(), err error) {
	unlock, err := p.lockAndLookUp(ctx, b, how)
	ids := how.names.DeclaredIDs()
	if err != nil || len(ids) == 0 || how.txnStaged { // A transaction declares at its commit.
		return unlock, err
	}
	limited, cancel := context.WithTimeout(ctx, declareWaitMax)
	defer cancel()
	select {
	case p.declaring <- struct{}{}:
		if err = p.findRunning(limited, b, &how.names, ids); err == nil {
			return func() { <-p.declaring; unlock() }, nil
		}
		<-p.declaring
	case <-limited.Done():
		err = limited.Err()
	}
	unlock()
	if ctx.Err() == nil && (limited.Err() != nil || errors.Is(err, timer.ErrIndexBehind)) {
		err = fmt.Errorf("%w: the recurring jobs of topic %s cannot be looked up now (%v); send the"+
			" batch again", ErrStorage, p.topic, err.Error())
	}
	return func() {}, err
}

// findRunning sets n.Running. It leaves that empty if a partition is offline or its leader runs an
// older version: such a partition may still owe a cancellation, so only a replacement is safe.
func (p *Partition) findRunning(
	ctx context.Context, b batch.Batch, n *names.Batch, ids []string,
) error {
	isHere := map[string]bool{}
	if s := p.stage.Load(); s != nil {
		err := s.schedule.NamesHere(ids, names.Hashes(ids), func(i int) { isHere[ids[i]] = true })
		if err != nil {
			return p.askFailed(err)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return !isHere[id] && n.Elsewhere[id] == nil })
	if len(ids) == 0 || len(n.Unasked) > 0 {
		return nil
	}
	if responses, err := p.askDeclared(ctx, b, &names.Declared{IDs: ids}); responses == nil {
		return err
	}
	q := &names.Declared{IDs: ids}
	for _, id := range ids {
		q.Declarations = append(q.Declarations, n.Declarations[id])
	}
	responses, err := p.askDeclared(ctx, b, q)
	n.Continue(ids, responses)
	return err
}

// askDeclared asks all replica groups of the topic. It returns nil unless all have understood.
func (p *Partition) askDeclared(
	ctx context.Context, b batch.Batch, q *names.Declared,
) (responses []*names.Continued, err error) {
	found, err := p.sendLook(ctx,
		&names.Look{Manner: names.Unlocked, Header: b[:batch.HeaderBytes], Declared: q})
	if err != nil {
		return nil, err
	}
	for _, f := range found {
		if f.Continued == nil {
			return nil, nil
		}
		responses = append(responses, f.Continued)
	}
	parts := p.siblings.all()
	if parts == nil {
		parts = []*Partition{p}
	}
	local, err := respondToDeclared(ctx, parts, q)
	if err != nil {
		return nil, err
	}
	return append(responses, local), nil
}

// respondToDeclared responds for the partitions of one replica group.
func respondToDeclared(
	ctx context.Context, parts []*Partition, q *names.Declared,
) (*names.Continued, error) {
	if len(q.Declarations) > 0 && len(q.Declarations) != len(q.IDs) {
		return nil, fmt.Errorf("%w: %d declarations for %d ids", batch.ErrInvalid, len(q.Declarations),
			len(q.IDs))
	}
	hashes := names.Hashes(q.IDs)
	response := &names.Continued{Jobs: map[int][]staging.Running{}}
	for _, p := range parts {
		if p == nil || p.stage.Load() == nil {
			continue
		}
		if err := p.awaitPropagated(ctx, q.IDs); err != nil {
			return nil, err
		}
		if len(q.Declarations) == 0 {
			continue
		}
		err := p.stage.Load().schedule.EachRunning(ctx, q.IDs, hashes, q.Declarations,
			func(i int, job staging.Running) { response.Jobs[i] = append(response.Jobs[i], job) })
		switch {
		case errors.Is(err, timer.ErrIndexBehind):
			return nil, err
		case err != nil && !p.Leads():
			return nil, p.notLeader()
		case err != nil:
			return nil, p.askFailed(err)
		}
	}
	return response, nil
}

// awaitPropagated waits until the records that name the ids are committed in this partition, and
// until the other partitions have committed what follows from them.
func (p *Partition) awaitPropagated(ctx context.Context, ids []string) error {
	p.mu.Lock()
	end := p.stage.Load().schedule.NamedUpTo(ids)
	for i := range p.mu.untold {
		end = max(end, p.mu.untold[i].w.Need)
	}
	p.mu.Unlock()
	if end == 0 {
		return nil
	}
	if err := p.settleStaging(end, ctx.Done()); err != nil {
		return err
	}
	return p.awaitTold(ctx, end)
}
