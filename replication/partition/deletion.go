package partition

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// EnforceRetention forgets idle producers, closes segments that nobody uses, and deletes those of
// the partition log that retention.ms and retention.bytes no longer keep. If the topic waits for
// its share groups, records from shareLimit on are kept.
//
// Before a delivered batch goes, its settlement is durable in the staging log. A delivery is the
// only proof that its pending record is done; if it went first, an index rebuilt from the two logs
// would find the record pending and deliver it again.
func (p *Partition) EnforceRetention(shareLimit batch.Offset, quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return nil
	}
	p.log.CloseUnused()
	if s := p.stage.Load(); s != nil {
		s.log.CloseUnused()
	}
	cfg := p.config.Load()
	p.mu.Lock()
	p.mu.window.Expire(p.node.Clock.NowFor(delay(producers.ExpirationMs)))
	p.mu.Unlock()
	if !p.leads.Load() { // The leader says where the log begins.
		return unlessUnproven(p.forgetOwned(p.LogStart(), quit))
	}
	if !cfg.RetentionWaitsForShares {
		shareLimit = math.MaxInt64
	}
	to := p.retentionPointOwned(cfg, shareLimit)
	if to = max(to, p.LogStart()); to <= p.log.Start() {
		return nil
	}
	if settled, err := p.settleBelow(to, quit); err != nil || !settled {
		return err
	}
	return unlessUnproven(p.forgetOwned(to, quit))
}

// RetentionPoint returns the offset below which retention would delete if it waited for no share
// group. It returns 0 unless this node leads the partition.
func (p *Partition) RetentionPoint() batch.Offset {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() || !p.leads.Load() {
		return 0
	}
	return p.retentionPointOwned(p.config.Load(), math.MaxInt64)
}

// retentionPointOwned keeps the records from limit on. The caller holds work.
func (p *Partition) retentionPointOwned(c *metadata.TopicConfig, limit batch.Offset) batch.Offset {
	policy := log.RetentionPolicy{Ms: -1, Bytes: -1}
	if c.CleanupDelete {
		policy = log.RetentionPolicy{Ms: c.RetentionMs, Bytes: c.RetentionBytes}
	}
	// Only what is durable may be settled: a settlement that outlived its delivery would be the end
	// of the record.
	now := p.node.Clock.NowFor(delay(max(policy.Ms, 0)))
	return p.log.RetentionPoint(policy, now, min(limit, p.scheduleMark(progress.Visible, p.log)))
}

// settleBelow makes sure that nothing depends on what lies below to: no pending record on a
// delivery, and no message id. It reports false when that cannot be said yet, or it was told to
// quit. The caller holds work.
func (p *Partition) settleBelow(to batch.Offset, quit <-chan struct{}) (bool, error) {
	if left, err := p.leaveIDs(to, quit); !left || err != nil {
		return false, err
	}
	s := p.stage.Load()
	if s == nil || mutant.On(mutant.NoSettlements) {
		return true, nil
	}
	return p.settle(s, to, quit)
}

// forgetOwned makes to, a settled offset, the log's start. The caller holds work.
func (p *Partition) forgetOwned(to batch.Offset, quit <-chan struct{}) error {
	if to <= p.log.Start() {
		return nil
	}
	if err := p.beforeForgetting(to, quit); err != nil {
		return err
	}
	// Appends go on meanwhile, so that a deletion may be counted for less than it was.
	bytes, segments := p.log.Size(), p.log.Segments()
	if err := p.log.AdvanceStart(to); err != nil {
		return fmt.Errorf("delete old segments of partition %s: %w", p.Name(), err)
	}
	p.traffic.deleted(max(0, bytes-p.log.Size()), max(0, segments-p.log.Segments()))
	return nil
}

// beforeForgetting makes durable what is still to be known of the batches below an offset. In a
// group the new start is committed first: no leader brings the records back.
func (p *Partition) beforeForgetting(to batch.Offset, quit <-chan struct{}) error {
	if !p.isReplica() {
		// A batch that is deleted before a producer snapshot knows it would leave a hole in the window
		// that the next start rebuilds: its retry would be new, its successor out of order.
		p.mu.Lock()
		covered := p.mu.checkpointedEnds[progress.Visible] >= to
		p.mu.Unlock()
		if covered {
			return nil
		}
		return p.checkpointOwned(quit)
	}
	if to > p.LogStart() {
		err := p.want(p.LeaderEpoch(), func(b *bounds.Bounds) { b.Start = max(b.Start, to) })
		if err != nil {
			return err
		}
		if ok, err := p.await(quit, func() bool { return p.mu.shared.agreed.Start >= to }); !ok {
			return cmp.Or(err, errUnproven)
		}
	}
	upTo := p.highWatermarks()
	upTo[progress.Visible] = max(upTo[progress.Visible], to) // A blank one has none.
	return p.proveOwned(quit, upTo)
}

// settle writes settlements for every delivery below to, and waits until they are below the staging
// log's high watermark. It reports false when it was told to quit.
func (p *Partition) settle(s *stage, to batch.Offset, quit <-chan struct{}) (bool, error) {
	for s.schedule.SettledTo() < to {
		b, upTo, err := s.schedule.Settle(to)
		if err != nil {
			return false, fmt.Errorf("settle deliveries of partition %s: %w", p.Name(), err)
		}
		if b == nil {
			// Nothing was delivered in the rest of that range, or it cannot be said yet: then
			// retention waits for its next turn.
			return s.schedule.SettledTo() >= to, nil
		}
		end, err := p.appendOwn(s, b)
		if err != nil {
			return false, err
		}
		if ok, err := p.awaitStaging(s, end, quit); !ok || err != nil {
			return false, err
		}
		// The schedule's next steps read the settlement and move SettledTo; taking them here saves
		// waiting for the runner. One that is too full to take it in does so later.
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

// BeforeHighWatermark stands for the high watermark in DeleteRecords.
const BeforeHighWatermark batch.Offset = -1

// settleTriesMax bounds how often a deletion asks the schedule to settle: a step takes in a bounded
// part of the log.
const settleTriesMax = 256

// DeleteRecords makes before the first offset of the partition log, durably, and returns the first
// one that there is then: before, or a later one if there was less already. Segments that lie
// wholly below it are deleted; what is pending is never touched.
//
// As with retention, a delivery goes only when its settlement is durable (design 2.4).
//
// Errors: log.ErrOffsetOutOfRange above the high watermark, ErrUndeletable, ErrNotSettled,
// ErrStorage, ErrNotLeader, ErrClosed, *OfflineError, ctx's.
func (p *Partition) DeleteRecords(ctx context.Context, before batch.Offset) (batch.Offset, error) {
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.servesIn(p.LeaderEpoch()); err != nil {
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
	if err := p.deleteOwned(ctx, before); err != nil {
		return 0, err
	}
	return p.LogStart(), nil
}

// deleteOwned is DeleteRecords for an offset between the start and the high watermark. The caller
// holds work.
func (p *Partition) deleteOwned(ctx context.Context, before batch.Offset) error {
	// A batch of which only a part goes is settled as a whole.
	whole := before
	if before < p.log.End() {
		err := p.log.Headers(before, before+1, func(b batch.Batch, _ int) error {
			if b.BaseOffset() < before {
				whole = b.LastOffset() + 1
			}
			return nil
		})
		if err != nil {
			return p.workFailed("look up what to delete", err)
		}
	}
	// In periodic mode the high watermark is ahead of the disk; only what is durable is settled.
	if ok, err := p.awaitDurable(progress.Visible, p.log, whole, ctx.Done()); !ok || err != nil {
		return p.cutShort(ctx, err)
	}
	settled, err := false, error(nil)
	for try := 0; !settled && err == nil && try < settleTriesMax && ctx.Err() == nil; try++ {
		settled, err = p.settleBelow(whole, ctx.Done())
	}
	if !settled || err != nil {
		return p.cutShort(ctx, err)
	}
	if err := unlessUnproven(p.forgetOwned(before, ctx.Done())); err != nil || p.LogStart() < before {
		return p.cutShort(ctx, err)
	}
	return nil
}

// cutShort says why a deletion did not come to its end.
func (p *Partition) cutShort(ctx context.Context, err error) error {
	if err != nil {
		return p.workFailed("delete records", err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.servesIn(p.LeaderEpoch()); err != nil {
		return err
	}
	return fmt.Errorf("%w: partition %s; ask again", ErrNotSettled, p.Name())
}
