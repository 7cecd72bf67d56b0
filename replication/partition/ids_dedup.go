package partition

import (
	"context"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file deduplicates records by message ID. A duplicate is recorded as dropped in the staging
// log, the hidden log of scheduled records, and never reaches consumers.

// idStore stores a partition's message IDs in the auxiliary keyspace of the schedule index.
type idStore struct{ index.Aux }

// Apply writes one change to the index.
func (s idStore) Apply(c *dedup.Change) error {
	change := index.AuxChange{Set: make([]index.AuxPair, len(c.Set)), Remove: c.Remove}
	for i := range c.Set {
		change.Set[i] = index.AuxPair(c.Set[i])
	}
	return s.Aux.Apply(&change)
}

// lookUpMessageIDs checks which message IDs of a batch the schedule index already has.
func (p *Partition) lookUpMessageIDs(ctx context.Context, q *dedup.Query) error {
	if err := p.awaitIDCapacity(ctx); err != nil {
		return err
	}
	if err := p.ids.Lookup(q); err != nil {
		return p.lookupError(err)
	}
	return nil
}

// awaitIDCapacity waits while the in-memory buffer of unsaved message IDs is full.
func (p *Partition) awaitIDCapacity(ctx context.Context) error {
	if p.node.Manual {
		// Manual mode (deterministic tests) has no background worker.
		if err := p.SaveIDs(nil); err != nil {
			return p.ScheduleError(err)
		}
	}
	for {
		saved := p.ids.Full()
		if saved == nil {
			return nil
		}
		if err := p.checkLeader(p.LeaderEpoch()); err != nil {
			return err
		}
		p.node.RequestIDSave(p)
		select {
		case <-saved:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.ended:
			return p.checkOpen()
		}
	}
}

// SaveIDs moves the message IDs of committed batches from memory to the schedule index.
func (p *Partition) SaveIDs(quit <-chan struct{}) error {
	if p.ids.Full() != nil && p.isReplica() {
		// Wait for the commit here, because the commit does not trigger another save.
		ends := raftgroup.Ends(p.endsWith(p.logs()[progress.Staging]))
		if _, err := p.awaitCommit(ends, quit); err != nil {
			return err
		}
	} else if p.ids.Full() != nil {
		// In periodic fsync mode the next sync may be a long time away.
		if err := p.flushLogs(); err != nil {
			return err
		}
	}
	return p.ids.Save(p.durableEnds())
}

// deduplicateLocked finds the duplicate message IDs of a batch, and chooses its log accordingly. A
// batch without schedule headers and duplicates goes to the partition log. If ok is false, the
// batch cannot be appended now, and a says why.
func (p *Partition) deduplicateLocked(id batch.ProducerID, st *appendState) (a attempt, ok bool) {
	st.checkedAt = clock.ToMs(p.node.Clock.Now())
	ttlMs := st.cfg.DedupTTLMs
	res := p.ids.Check(st.messageIDs, id, p.nowFor(ttlMs), ttlMs)
	if res.Claimed != "" {
		return attempt{err: p.claimedError(res.Claimed)}, false
	}
	if res.Stale {
		return attempt{next: stepLookUpIDs, ids: st.messageIDs}, false
	}
	if int64(res.Originals[progress.PartitionLog]) > p.hw[progress.PartitionLog].Load() {
		// Wait until the original is committed. The duplicate is recorded as dropped in the staging
		// log. If a crash kept that entry and lost the original, the record would be lost.
		return p.blockedLocked(), false
	}
	st.kind = progress.PartitionLog
	if st.hasScheduleHeaders || st.txnStaged || res.Duplicates > 0 {
		st.kind = progress.Staging
	}
	if st.kind == progress.Staging && p.staging.Load() == nil {
		return attempt{next: stepOpenStaging}, false
	}
	return attempt{}, true
}

// trackMessageIDsLocked remembers the new message IDs of an appended batch.
func (p *Partition) trackMessageIDsLocked(
	ids []string, kind progress.LogKind, base, end batch.Offset, now clock.UnixMs,
) {
	if p.ids.Add(ids, dedup.Log(kind), end, now) {
		p.ids.Seal(dedup.Ends(p.endsLocked()))
		p.node.RequestIDSave(p)
	}
	p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], base)
}

// IDsIndexed returns the offset of the partition log up to which the schedule index has the message
// IDs. ok is false if it has none.
func (p *Partition) IDsIndexed() (end batch.Offset, ok bool) {
	ends, ok := p.ids.SavedEnds()
	return ends[progress.PartitionLog], ok
}

// SetIDsFlushed records that the schedule index is durable up to end, a value that IDsIndexed
// returned before the flush.
func (p *Partition) SetIDsFlushed(end batch.Offset) { p.idsFlushed.Store(int64(end)) }

// preserveIDs copies the unexpired message IDs below an offset from the partition log to the
// staging log, and waits until they are durable. Their batches are about to be removed, and a lost
// schedule index is rebuilt from the logs. On a full disk a durable copy in the index is enough,
// because otherwise no space could ever be freed. It returns false if quit is closed. The caller
// holds work.
func (p *Partition) preserveIDs(to batch.Offset, quit <-chan struct{}) (bool, error) {
	p.mu.Lock()
	from, times := p.mu.idsFrom[progress.PartitionLog], p.idTimesLocked()
	p.mu.Unlock()
	if from = max(from, times.expired()); from >= to {
		return true, nil
	}
	preserved, err := p.copyIDs(from, to, times, quit)
	if IsTransient(err) && p.idsFlushed.Load() < int64(to) {
		// A full partition gets no appends, which would cause the checkpoint that flushes the index.
		p.node.RequestCheckpoint(p)
	}
	if IsTransient(err) && !log.IsReadError(err) && p.idsFlushed.Load() >= int64(to) {
		p.Logger().Warn("no disk space to copy the message IDs of deleted records to the staging log; "+
			"they will be lost if the schedule index is rebuilt", zap.Int64("from", int64(from)),
			zap.Int64("to", int64(to)),
			zap.Error(err))
		preserved, err = true, nil
	}
	if !preserved || err != nil {
		return false, err
	}
	p.mu.Lock()
	p.mu.idsFrom[progress.PartitionLog] = max(p.mu.idsFrom[progress.PartitionLog], to)
	p.mu.Unlock()
	return true, nil
}

// copyIDs writes the message IDs in a range of the partition log to the staging log, and waits
// until they are durable. It returns false if quit is closed.
func (p *Partition) copyIDs(
	from, to batch.Offset, times idTimes, quit <-chan struct{},
) (bool, error) {
	copier := idCopier{p: p, times: times}
	if err := p.eachBatchWithIDs(from, to, copier.add); err != nil {
		return false, err
	}
	if err := copier.append(); err != nil {
		return false, err
	}
	if copier.end == 0 {
		return true, nil
	}
	return p.awaitStaging(p.staging.Load(), copier.end, quit)
}

// idCopier collects message IDs and appends them to the staging log in batches.
type idCopier struct {
	p     *Partition
	times idTimes
	batch dedup.Builder
	end   batch.Offset // the offset after the last appended batch
}

// add collects the message IDs of one batch of the partition log.
func (c *idCopier) add(b batch.Batch) error {
	appended := c.times.latest(b)
	return validator.EachStoredID(b, func(id []byte) error {
		if err := c.batch.Add(id, appended); err != nil || !c.batch.IsFull() {
			return err
		}
		return c.append()
	})
}

func (c *idCopier) append() error {
	if c.batch.Count() == 0 {
		return nil
	}
	b, err := c.batch.Build()
	if err != nil {
		return err
	}
	if c.p.staging.Load() == nil {
		if _, err = c.p.createStaging(); err != nil {
			return err
		}
	}
	c.end, err = c.p.appendBookkeeping(b)
	return err
}

// eachBatchWithIDs calls fn for every batch with message IDs in a range of the partition log. It
// reads only the headers of the other batches.
func (p *Partition) eachBatchWithIDs(
	from, to batch.Offset, fn func(b batch.Batch) error,
) error {
	from = max(from, p.log.Start())
	if from >= to {
		return nil
	}
	var buf []byte
	return p.log.Headers(from, to, func(h batch.Batch, _ int) error {
		if !h.HasMessageIDs() || h.Count() == 0 || h.BaseOffset() < from {
			return nil
		}
		var err error
		if buf, err = readFullBatch(p.log, buf[:0], h); err != nil {
			return err
		}
		return fn(buf)
	})
}

// SweepIDs removes expired message IDs, if a sweep is due.
func (p *Partition) SweepIDs(quit <-chan struct{}) error {
	ttlMs := p.config.Load().DedupTTLMs
	now := p.nowFor(ttlMs)
	for more := p.ids.SweepDue(now, ttlMs); more; {
		select {
		case <-quit:
			return nil
		case <-p.ended:
			return nil
		default:
		}
		var err error
		if more, err = p.ids.Sweep(now, ttlMs); err != nil {
			return p.ScheduleError(err)
		}
	}
	return nil
}
