package partition

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file implements retention and DeleteRecords. A delivery is a scheduled record that was
// copied from the hidden staging log to the partition log. To settle a delivery is to record it in
// the staging log, after which it may be deleted.

// EnforceRetention expires idle producers, closes the files of unused segments, and deletes the
// segments of the partition log that exceed retention.ms or retention.bytes. If the topic holds
// jobs, records from shareLimit on are kept.
//
// Before a delivered batch is deleted, a settlement for it is made durable in the staging log.
// Until then the batch is the only evidence of the delivery. If the batch were deleted without a
// settlement, a schedule index rebuilt from the two logs would consider the record pending and
// deliver it again.
func (p *Partition) EnforceRetention(shareLimit batch.Offset, quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return nil
	}
	p.log.CloseUnused()
	if s := p.staging.Load(); s != nil {
		s.log.CloseUnused()
	}
	cfg := p.config.Load()
	now := clock.Unadvanced(p.node.Clock).NowFor(p.node.ProducerIDExpiration)
	p.mu.Lock()
	p.mu.producerState.Expire(now, p.node.ProducerIDExpiration)
	p.mu.Unlock()
	if !p.isLeader.Load() { // The leader decides the log start offset.
		return ignoreNotCheckpointed(p.advanceStartLocked(p.LocalStart(), quit))
	}
	if !cfg.HoldsJobs() {
		shareLimit = math.MaxInt64
	}
	return p.retainLocked(p.retentionPointLocked(cfg, shareLimit), quit)
}

// retainLocked deletes the records below expired, and the local copies that a tiered partition does
// not keep. The caller holds work.
func (p *Partition) retainLocked(expired batch.Offset, quit <-chan struct{}) error {
	to := max(expired, p.LocalStart(), p.trimPoint())
	if to > p.log.Start() {
		if settled, err := p.settleBelow(to, quit); err != nil || !settled {
			return err
		}
	}
	if err := p.hideLocked(expired, quit); err != nil {
		return ignoreNotCheckpointed(err)
	}
	return ignoreNotCheckpointed(p.advanceStartLocked(to, quit))
}

// RetentionPoint returns the offset below which retention would delete if it waited for no share
// group. It returns 0 unless this node leads the partition.
func (p *Partition) RetentionPoint() batch.Offset {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() || !p.isLeader.Load() {
		return 0
	}
	return p.retentionPointLocked(p.config.Load(), math.MaxInt64)
}

// retentionPointLocked returns the offset below which retention may delete, which is at most limit.
// It deletes nothing while a restore is unfinished. The caller holds work.
func (p *Partition) retentionPointLocked(c *metadata.TopicConfig, limit batch.Offset) batch.Offset {
	policy := log.RetentionPolicy{Ms: -1, Bytes: -1}
	if c.CleanupDelete && !p.isHeld() {
		policy = log.RetentionPolicy{Ms: c.RetentionMs, Bytes: c.RetentionBytes}
	}
	// Only durable deliveries may be settled. If a crash kept a settlement and lost its delivery, the
	// record would be lost.
	now := p.retentionTime(policy.Ms)
	return p.expiredBelowLocked(policy, now, min(limit, p.durableEnd(progress.PartitionLog, p.log)))
}

// settleBelow prepares the removal of the partition log below to. It writes the settlements of the
// deliveries and the unexpired message IDs in that range to the staging log. It returns false if
// the deliveries cannot be settled yet, or if quit is closed. The caller holds work.
func (p *Partition) settleBelow(to batch.Offset, quit <-chan struct{}) (bool, error) {
	if preserved, err := p.preserveIDs(to, quit); !preserved || err != nil {
		return false, err
	}
	s := p.staging.Load()
	if s == nil {
		return true, nil
	}
	return p.settle(s, to, quit)
}

// advanceStartLocked moves the log start offset to to, below which all deliveries are settled. The
// caller holds work.
func (p *Partition) advanceStartLocked(to batch.Offset, quit <-chan struct{}) error {
	if to <= p.log.Start() {
		return nil
	}
	if err := p.beforeAdvancingStart(to, quit); err != nil {
		return err
	}
	p.noteLastDeleted(to)
	// Concurrent appends can make the deletion metrics too low.
	bytes, segments := p.log.Size(), p.log.Segments()
	if err := p.log.AdvanceStart(to); err != nil {
		return fmt.Errorf("delete old segments of partition %s: %w", p.Name(), err)
	}
	p.traffic.deleted(max(0, bytes-p.log.Size()), max(0, segments-p.log.Segments()))
	return nil
}

// beforeAdvancingStart makes sure that a producer snapshot covers the batches below to. In a Raft
// group it first commits the new log start offset, so that no later leader serves the deleted
// records.
func (p *Partition) beforeAdvancingStart(to batch.Offset, quit <-chan struct{}) error {
	if !p.isReplica() {
		// A batch that is deleted before a producer snapshot covers it would be missing from the
		// recovered producer state. Its retry would be accepted as new, and the next batch rejected as
		// out of order.
		p.mu.Lock()
		covered := p.mu.checkpointedEnds[progress.PartitionLog] >= to
		p.mu.Unlock()
		if covered {
			return nil
		}
		return p.checkpointLocked(quit)
	}
	if to > p.LocalStart() {
		err := p.proposeBounds(p.LeaderEpoch(), func(b *bounds.Bounds) { b.Start = max(b.Start, to) })
		if err != nil {
			return err
		}
		if ok, err := p.await(quit, func() bool { return p.mu.bounds.committed.Start >= to }); !ok {
			return cmp.Or(err, errNotCheckpointed)
		}
	}
	return p.checkpointBelowLocked(quit, to)
}

// settle appends settlements for every delivery below to, and waits until they are committed. It
// returns false if that is not possible yet, or if quit is closed.
func (p *Partition) settle(s *stagingState, to batch.Offset, quit <-chan struct{}) (bool, error) {
	for s.schedule.SettledTo() < to {
		b, upTo, err := s.schedule.Settle(to, quit)
		if err != nil {
			return false, fmt.Errorf("settle deliveries of partition %s: %w", p.Name(), err)
		}
		if b == nil {
			// Either the rest of the range has no deliveries, or they cannot be settled yet. In the
			// second case the next retention check tries again.
			return s.schedule.SettledTo() >= to, nil
		}
		end, err := p.appendBookkeeping(b)
		if err != nil {
			return false, err
		}
		if ok, err := p.awaitStaging(s, end, quit); !ok || err != nil {
			return false, err
		}
		// The schedule advances SettledTo when it applies the settlement. Running its steps here avoids
		// waiting for its goroutine. The schedule stops reading the staging log while undelivered due
		// records fill its memory limit. It then applies the settlement later.
		p.advanceSchedule(s)
		for s.schedule.SettledTo() < upTo {
			worked, err := s.schedule.Step()
			if !worked || err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// BeforeHighWatermark is a special offset for DeleteRecords. As in Kafka, -1 means "delete all
// records before the high watermark".
const BeforeHighWatermark batch.Offset = -1

// settleTriesMax bounds the attempts of one deletion to settle. Several may be needed, because each
// step of the schedule reads a bounded part of the log.
const settleTriesMax = 256

// DeleteRecords durably advances the log start offset to before, and returns the resulting start
// offset, which may already have been higher. It deletes the segments that lie entirely below the
// start. Pending records are not affected. As with retention, a delivery is deleted only after its
// settlement is durable.
//
// The error is log.ErrOffsetOutOfRange for an offset above the high watermark, ErrUndeletable,
// ErrNotSettled, ErrStorage, ErrNotLeader, ErrClosed, *OfflineError or ctx.Err().
func (p *Partition) DeleteRecords(ctx context.Context, before batch.Offset) (batch.Offset, error) {
	if err := p.AwaitSchedule(ctx); err != nil { // A recovering schedule settles nothing.
		return 0, err
	}
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.checkServing(p.LeaderEpoch()); err != nil {
		return 0, err
	}
	if c := p.config.Load(); c.CleanupCompact && !c.CleanupDelete {
		return 0, fmt.Errorf("%w: Records of partition %s can not be deleted due to the configured "+
			"policy", ErrUndeletable, p.Name())
	}
	hw := p.HighWatermark()
	if before == BeforeHighWatermark {
		before = hw
	}
	if before < 0 {
		return 0, fmt.Errorf("%w: The offset %d for partition %s is not valid",
			log.ErrOffsetOutOfRange, before, p.Name())
	}
	if before > hw {
		return 0, fmt.Errorf("%w: Cannot increment the log start offset to %d of partition %s since "+
			"it is larger than the high watermark %d", log.ErrOffsetOutOfRange, before, p.Name(), hw)
	}
	if before <= p.LogStart() {
		return p.LogStart(), nil
	}
	if err := p.deleteLocked(ctx, before); err != nil {
		return 0, err
	}
	return p.LogStart(), nil
}

// deleteLocked deletes the records below an offset between the log start and the high watermark.
// The caller holds work.
func (p *Partition) deleteLocked(ctx context.Context, before batch.Offset) error {
	if before > p.log.Start() {
		if err := p.settleForDeletion(ctx, before); err != nil {
			return err
		}
	}
	err := p.hideLocked(before, ctx.Done())
	if err == nil {
		err = p.advanceStartLocked(before, ctx.Done())
	}
	if err = ignoreNotCheckpointed(err); err != nil || p.LogStart() < before {
		return p.deletionError(ctx, err)
	}
	return nil
}

// settleForDeletion settles the local records below an offset. The caller holds work.
func (p *Partition) settleForDeletion(ctx context.Context, before batch.Offset) error {
	// If the offset is inside a batch, the entire batch is settled.
	batchEnd := before
	if before < p.log.End() {
		err := p.log.Headers(before, before+1, func(b batch.Batch, _ int) error {
			if b.BaseOffset() < before {
				batchEnd = b.LastOffset() + 1
			}
			return nil
		})
		if err != nil {
			return p.operationError("find the batch at the deletion offset", err)
		}
	}
	// Only durable deliveries can be settled, and in periodic fsync mode the high watermark is ahead
	// of the disk.
	if ok, err := p.awaitDurable(progress.PartitionLog, p.log, batchEnd, ctx.Done()); !ok ||
		err != nil {
		return p.deletionError(ctx, err)
	}
	settled, err := false, error(nil)
	for try := 0; !settled && err == nil && try < settleTriesMax && ctx.Err() == nil; try++ {
		settled, err = p.settleBelow(batchEnd, ctx.Done())
	}
	if !settled || err != nil {
		return p.deletionError(ctx, err)
	}
	return nil
}

// deletionError returns the reason why a deletion did not complete.
func (p *Partition) deletionError(ctx context.Context, err error) error {
	if err != nil {
		return p.operationError("delete records", err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.checkServing(p.LeaderEpoch()); err != nil {
		return err
	}
	return fmt.Errorf("%w: partition %s; retry the request", ErrNotSettled, p.Name())
}
