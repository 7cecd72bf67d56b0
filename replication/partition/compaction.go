package partition

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer"
)

// This file compacts the partition log, and cleans the staging log, which holds the scheduled
// records. A settlement is a staging-log batch that lists deliveries, so that they can be deleted
// from the partition log. A "record state" is a staging-log entry with the current state of one
// pending record, so that earlier commands about that record can be removed. The bounds are the
// offsets up to which the leader allows followers to delete and compact.

// errCompactionEnded aborts a compaction because its partition or node is closing, or its logs are
// about to be replaced.
var errCompactionEnded = errors.New("compaction was aborted")

// PlanCompaction returns the compactable range of the partition log. due is set if the dirty ratio
// or the maximum compaction lag is exceeded. The rules are those of Kafka's
// LogCleanerManager.grabFilthiestCompactedLog.
func (p *Partition) PlanCompaction() (plan log.CompactionPlan, due bool) {
	cfg := p.config.Load()
	if !cfg.CleanupCompact || p.closed.Load() || p.inSnapshotTransfer() {
		return plan, false
	}
	// A delivery must be settled before it is removed, and only a durable delivery can be settled.
	// See EnforceRetention.
	bound := min(p.LastStable(), p.durableEnd(progress.PartitionLog, p.log))
	if !p.isLeader.Load() {
		bound = min(bound, p.committedBounds().CompactableTo)
	}
	plan = p.log.PlanCompaction(log.CompactionPolicy{
		Bound: bound, MinLagMs: cfg.MinCompactionLagMs, MaxLagMs: cfg.MaxCompactionLagMs,
	}, p.node.Clock.NowFor(durationOfMs(cfg.MinCompactionLagMs)))
	due = plan.DirtyBytes > 0 && (plan.Overdue || plan.Ratio() > cfg.MinCleanableDirtyRatio)
	return plan, due
}

// endCompacting releases the compacting lock. It clears the abort request too, because Reset, which
// made the request, may never be retried.
func (p *Partition) endCompacting() {
	p.abortCompaction.Store(false)
	p.compacting.Unlock()
}

// inSnapshotTransfer reports whether this member is sending or receiving a Raft snapshot transfer.
// Segments that were rewritten during a transfer would have to be transferred again.
func (p *Partition) inSnapshotTransfer() bool {
	if !p.isReplica() {
		return false
	}
	s := p.group().Status()
	// Member conditions are ordered by severity. This matches Copying (receiving a snapshot transfer)
	// and all worse conditions.
	return s.IsSource || s.Condition >= raftgroup.Copying
}

// Throttle limits the I/O rate of a compaction by waiting in proportion to the bytes read or
// written. It returns false to abort the compaction, at the latest when ended is closed.
type Throttle func(bytes int, ended <-chan struct{}) (proceed bool)

// throttled returns a callback that throttles a compaction, and aborts it if the partition closes.
func (p *Partition) throttled(throttle Throttle) func(bytes int) error {
	return func(bytes int) error {
		if p.closed.Load() || p.abortCompaction.Load() || !throttle(bytes, p.ended) {
			return errCompactionEnded
		}
		return nil
	}
}

// CompactionRequest holds the node's limits for one compaction.
type CompactionRequest struct {
	MapBytes int64 // bounds the memory of the key map
	Throttle Throttle
	Quit     <-chan struct{} // closed when the node stops
}

// Compact removes the records below to that a later record with the same key supersedes. to comes
// from PlanCompaction. advanced reports whether the compacted range has grown.
func (p *Partition) Compact(to batch.Offset, o CompactionRequest) (advanced bool, err error) {
	p.compacting.Lock()
	defer p.endCompacting()
	ready, err := p.beforeCompaction(to, o.Quit)
	if err != nil || !ready {
		return false, err
	}
	aborted, err := p.abortedBelow(to)
	if err != nil {
		return false, err
	}
	keepMs := p.config.Load().DeleteRetentionMs
	res, err := p.log.Compact(log.CompactionRequest{
		To: to, Now: clock.ToMs(p.node.Clock.Now()), DeleteRetentionMs: keepMs,
		ExpiredBy: p.nowFor(keepMs),
		MapBytes:  o.MapBytes, Producers: p.lastRecords(progress.PartitionLog), Aborted: aborted,
		Pace: p.throttled(o.Throttle),
	})
	if errors.Is(err, errCompactionEnded) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("compact partition %s: %w", p.Name(), err)
	}
	return res.To > res.From, nil
}

// beforeCompaction persists the information that compacting below an offset would destroy: the
// settlements of deliveries, and the producer snapshot. It returns false if the deliveries cannot
// be settled yet, or if quit is closed.
func (p *Partition) beforeCompaction(to batch.Offset, quit <-chan struct{}) (bool, error) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return false, nil
	}
	if !p.isReplica() || to > p.committedBounds().CompactableTo {
		if settled, err := p.settleAndPublish(to, quit); err != nil || !settled {
			return false, err
		}
	}
	// The checkpoint also advances the recovery point. Compaction only works below that point.
	if !p.isReplica() {
		return true, p.checkpointLocked(quit)
	}
	err := p.checkpointBelowLocked(quit, to)
	return err == nil, ignoreNotCheckpointed(err)
}

// settleAndPublish calls settleBelow, and then allows the followers to compact up to the same
// offset.
func (p *Partition) settleAndPublish(to batch.Offset, quit <-chan struct{}) (bool, error) {
	if !p.isLeader.Load() {
		return false, nil
	}
	if settled, err := p.settleBelow(to, quit); err != nil || !settled {
		return false, err
	}
	return true, p.proposeBounds(p.LeaderEpoch(), func(b *bounds.Bounds) {
		b.CompactableTo = max(b.CompactableTo, to)
	})
}

// lastRecords returns the last record of each producer in one log, whose batch compaction must
// keep. Batches appended after this call are beyond the compacted range.
func (p *Partition) lastRecords(kind progress.LogKind) map[batch.ProducerID]compaction.LastRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.producerState.LastRecords(kind)
}

// stagingSegmentBytesMax caps segment.bytes for a staging log. The active segment is cleaned only
// daily, so its size is disk space that each partition may waste.
const stagingSegmentBytesMax = 64 << 20

// CleanStaging removes the data that no pending record needs from the staging log, once that data
// is about as large as the pending records, and else daily. Batches after the last checkpoint are
// left for a later pass. It also deletes expired history.
func (p *Partition) CleanStaging(throttle Throttle, quit <-chan struct{}) error {
	s := p.staging.Load()
	if s == nil {
		return nil
	}
	// Close waits for this lock, after it has interrupted the throttle and awaitStaging.
	p.compacting.Lock()
	defer p.endCompacting()
	// The schedule would remove expired message IDs by the node's clock.
	if p.closed.Load() || p.inSnapshotTransfer() || p.isTopicHeld() {
		return nil
	}
	if err := s.schedule.ExpireHistory(); err != nil {
		return fmt.Errorf("expire the history of partition %s: %w", p.Name(), err)
	}
	r := p.cleanRequest(s, throttle, quit)
	if r.KeepFrom == 0 {
		return nil
	}
	if err := p.checkTrail(s.schedule, r.Pace); err != nil && !p.closed.Load() {
		p.Logger().Warn("cannot tell whether the IDs of ended jobs are still needed; will retry",
			zap.Error(err))
	}
	if err := s.schedule.CheckErasure(r); err != nil && !errors.Is(err, errCompactionEnded) {
		p.Logger().Warn("cannot look for finished records to erase; will retry", zap.Error(err))
	}
	if err := p.reclaimRuns(s, r, quit); err != nil && !errors.Is(err, errCompactionEnded) {
		p.Logger().Warn("cannot free the space of removed runs; will retry", zap.Error(err))
	}
	clean := p.cleanSingle
	if p.isReplica() {
		clean = p.cleanReplica
	}
	res, err := clean(s, r, quit)
	if errors.Is(err, errCompactionEnded) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("clean the staging log of partition %s: %w", p.Name(), err)
	}
	if res.Started {
		p.Logger().Info("removed finished records from the staging log", zap.Int64("bytes", res.Bytes),
			zap.Int64("left", s.log.Size()), zap.Bool("done", res.Done), zap.Duration("took", res.Took))
	}
	return nil
}

// reclaimRuns prepares a pass on a full disk. No retention frees the staging log of a workflow
// queue. Other topics do without, because a pass first appends their rows and record states, which
// could use up the reserve.
func (p *Partition) reclaimRuns(s *stagingState, r timer.CleanRequest, quit <-chan struct{}) error {
	if !p.config.Load().HoldsRuns {
		return nil
	}
	if hasSealed, err := s.schedule.Reclaim(r.Pace); !hasSealed {
		return err
	}
	return p.Checkpoint(quit)
}

func (p *Partition) cleanRequest(
	s *stagingState, throttle Throttle, quit <-chan struct{},
) timer.CleanRequest {
	cfg := p.config.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	return timer.CleanRequest{
		SlackBytes: segmentBytes(progress.Staging, cfg),
		Append:     p.appendBookkeeping,
		Await:      func(end batch.Offset) (bool, error) { return p.awaitStaging(s, end, quit) },
		Producers: func() map[batch.ProducerID]compaction.LastRecord {
			return p.lastRecords(progress.Staging)
		},
		OpenFrom: p.txnStagedFrom,
		// Keep the batches whose cancellations and replacements have not reached other partitions yet.
		// A busy topic always has some, so the cleaning stops before them and does not wait.
		KeepFrom: min(p.resumeOffsetLocked(), s.log.End()),
		IDsFrom:  p.mu.idsFrom[progress.Staging], IDTTLMs: cfg.DedupTTLMs,
		Pace: p.throttled(throttle),
	}
}

// cleanSingle cleans the staging log on a single node.
//
// Cleaning may remove any batch below the recovery point. That point can be ahead of the producer
// snapshot if the log was closed by a failed startup, or by a shutdown that could not write the
// snapshot. The removed batches would then be missing from the recovered producer state, so a new
// producer snapshot is written first.
func (p *Partition) cleanSingle(
	s *stagingState, r timer.CleanRequest, quit <-chan struct{},
) (res timer.CleanResult, err error) {
	isCovered := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.mu.checkpointedEnds[progress.Staging] >= s.log.RecoveryPoint()
	}
	if !isCovered() {
		if !s.schedule.IsWorthCleaning(r) {
			return res, nil
		}
		if err := p.Checkpoint(quit); err != nil || !isCovered() {
			return res, err
		}
	}
	return s.schedule.Clean(r)
}

// cleanReplica cleans a replicated staging log in two phases. First the leader appends record
// states, which summarize the entries that will be removed. Then each replica cleans its own log,
// as far as committed record states cover it.
func (p *Partition) cleanReplica(
	s *stagingState, r timer.CleanRequest, quit <-chan struct{},
) (res timer.CleanResult, err error) {
	if epoch := p.LeaderEpoch(); p.isLeader.Load() {
		if err := p.publishRecordStates(s, r, epoch, quit); err != nil {
			return res, err
		}
	}
	// Without Append and Await, the pass writes no record states and only removes data.
	r.Append, r.Await, r.KeepFrom = nil, nil, p.committedBounds().CleanableTo
	if r.KeepFrom == 0 || !s.schedule.IsWorthCleaning(r) {
		return res, nil
	}
	if err := p.checkpointForCleaning(&r, quit); err != nil {
		return res, ignoreNotCheckpointed(err)
	}
	return s.schedule.Clean(r)
}

// publishRecordStates appends the record states, and waits until the bounds that allow replicas to
// clean are committed.
func (p *Partition) publishRecordStates(
	s *stagingState, r timer.CleanRequest, epoch batch.LeaderEpoch, quit <-chan struct{},
) error {
	r.StatesOnly = true
	res, err := s.schedule.Clean(r)
	if err != nil || !res.Started {
		return err
	}
	err = p.proposeBounds(epoch, func(b *bounds.Bounds) {
		b.CleanableTo = max(b.CleanableTo, res.CleanableTo)
	})
	if err == nil {
		_, err = p.await(quit, func() bool {
			return p.mu.bounds.committed.CleanableTo >= res.CleanableTo
		})
	}
	return err
}

// checkpointForCleaning freezes the set of batches that are kept for producers and open
// transactions, and then checkpoints the state that this choice was based on. A leader's producer
// state already reflects transaction markers above the high watermark, which a leader change could
// truncate. Its checkpoint must therefore reach the log ends, so that cleaning relies only on
// markers that Raft has committed.
func (p *Partition) checkpointForCleaning(r *timer.CleanRequest, quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	last, openFrom := r.Producers(), r.OpenFrom()
	r.Producers = func() map[batch.ProducerID]compaction.LastRecord { return last }
	r.OpenFrom = func() batch.Offset { return openFrom }
	upTo := p.highWatermarks()
	if p.isLeader.Load() || p.resigned.Load() {
		upTo = p.position().Ends
	}
	upTo[progress.Staging] = max(upTo[progress.Staging], r.KeepFrom)
	return p.checkpointUpToLocked(quit, upTo)
}
