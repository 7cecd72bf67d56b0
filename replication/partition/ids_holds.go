package partition

import (
	"cmp"
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file releases the recurring records that were held for an edit which has not arrived. See
// "Holds" in timer/DESIGN.md.

// holdsPerCheck bounds the IDs that one check locks.
const holdsPerCheck = 4096

// CheckHolds releases the stale holds. The schedule asks again while any remain, so a failure is
// only logged.
func (p *Partition) CheckHolds(quit <-chan struct{}) error {
	ctx, cancel := context.WithTimeout(context.Background(), declareWaitMax)
	defer cancel()
	if !p.node.Manual {
		// The goroutine ends with this call.
		go func() {
			select {
			case <-quit:
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	ids, err := p.Schedule().StaleHolds(ctx)
	for part := range slices.Chunk(ids, holdsPerCheck) {
		if err == nil {
			err = cmp.Or(p.SendHome(ctx, part), p.releaseHolds(ctx, part))
		}
	}
	if err != nil && p.IsLeader() && !p.closed.Load() {
		p.Logger().Warn("recurring records wait for the outcome of an edit, which needs a leader for "+
			"every partition of the topic", zap.Int("records", len(ids)), zap.Error(err))
	}
	return nil
}

// releaseHolds takes the locks of a declaration, so no edit is between its lookup and its append.
// The barrier then brings in those that were appended. Any other can no longer be committed.
func (p *Partition) releaseHolds(ctx context.Context, ids []string) error {
	defer p.siblings().begin()()
	st := &appendState{epoch: p.LeaderEpoch(), cfg: p.config.Load()}
	st.scheduleIDs.Scheduled = ids
	if err := p.checkServing(st.epoch); err != nil {
		return err
	}
	header := staging.BuildCommands(0, nil)
	unlock, err := p.lockAndLookUp(ctx, header, st)
	if err != nil {
		return err
	}
	defer unlock()
	select {
	case p.declaring <- struct{}{}:
		defer func() { <-p.declaring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if _, err := p.broadcastDeclared(ctx, header, &recordid.Declared{IDs: ids}); err != nil {
		return err
	}
	err = p.mergeMissed(ctx, header, st) // After a failure, the records run until the next check.
	isLeader := func() error { return p.checkLeader(st.epoch) }
	return cmp.Or(p.Schedule().ReleaseHolds(ctx, ids, isLeader), err)
}
