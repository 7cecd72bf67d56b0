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
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
)

// errCompactionEnded ends a compaction whose partition or node is being closed.
var errCompactionEnded = errors.New("compaction was told to end")

// PlanCompaction says what there is to compact of the partition log, and whether it is time: enough
// of it has not been looked at yet, or some of that for too long. The rules are those of Kafka's
// LogCleanerManager.grabFilthiestCompactedLog.
func (p *Partition) PlanCompaction() (plan log.CompactionPlan, due bool) {
	cfg := p.config.Load()
	if !cfg.CleanupCompact || p.closed.Load() || p.isCopied() {
		return plan, false
	}
	// What may not be settled yet may not go either; see EnforceRetention.
	bound := min(p.LastStable(), p.scheduleMark(progress.Visible, p.log))
	if !p.leads.Load() {
		bound = min(bound, p.agreed().Settled)
	}
	plan = p.log.PlanCompaction(log.CompactionPolicy{
		Bound: bound, MinLagMs: cfg.MinCompactionLagMs, MaxLagMs: cfg.MaxCompactionLagMs,
	}, p.node.Clock.NowFor(delay(cfg.MinCompactionLagMs)))
	due = plan.DirtyBytes > 0 && (plan.Overdue || plan.Ratio() > cfg.MinCleanableDirtyRatio)
	return plan, due
}

// endCompacting releases compacting. Whoever has asked it to yield may never come again.
func (p *Partition) endCompacting() {
	p.yielding.Store(false)
	p.compacting.Unlock()
}

// isCopied says that a copy is under way from this member or to it. What is compacted or cleaned
// meanwhile would have to be copied again.
func (p *Partition) isCopied() bool {
	if !p.isReplica() {
		return false
	}
	s := p.group.Status()
	return s.IsSource || s.Condition >= group.Copying
}

// Pace pays for bytes that a compaction has read or written, by waiting. It reports false if the
// compaction is to end, which it is at the latest when ended is closed.
type Pace func(bytes int, ended <-chan struct{}) (goOn bool)

// paced ends a compaction when its pace says so, or the partition is shut.
func (p *Partition) paced(pace Pace) func(bytes int) error {
	return func(bytes int) error {
		if p.closed.Load() || p.yielding.Load() || !pace(bytes, p.ended) {
			return errCompactionEnded
		}
		return nil
	}
}

// CompactionRequest is what a compaction needs to know beside the partition.
type CompactionRequest struct {
	MapBytes int64 // bounds the memory for keys
	Pace     Pace
	Quit     <-chan struct{} // closed when the node stops
}

// Compact removes from the partition log up to an offset, PlanCompaction's, what a later record of
// the same key has replaced. It reports whether anything was looked at that was not before.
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
		ExpiredBy: p.node.Clock.NowFor(delay(keepMs)),
		MapBytes:  o.MapBytes, Producers: p.lastRecords(progress.Visible), Aborted: aborted,
		Pace: p.paced(o.Pace),
	})
	if errors.Is(err, errCompactionEnded) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("compact partition %s: %w", p.Name(), err)
	}
	return res.To > res.From, nil
}

// beforeCompaction makes durable what is still to be known of the batches below an offset when
// some of their records are gone: the settlements of deliveries, and what the producer snapshot
// holds. It reports false if the former cannot be said yet, or it was told to quit.
func (p *Partition) beforeCompaction(to batch.Offset, quit <-chan struct{}) (bool, error) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return false, nil
	}
	if !p.isReplica() || to > p.agreed().Settled {
		if settled, err := p.settleForAll(to, quit); err != nil || !settled {
			return false, err
		}
	}
	// The checkpoint also moves the recovery point, below which compaction stays.
	if !p.isReplica() {
		return true, p.checkpointOwned(quit)
	}
	upTo := p.highWatermarks()
	upTo[progress.Visible] = max(upTo[progress.Visible], to) // It may be blank since it was planned.
	err := p.proveOwned(quit, upTo)
	return err == nil, unlessUnproven(err)
}

// settleForAll is settleBelow that tells the other replicas, if there are any.
func (p *Partition) settleForAll(to batch.Offset, quit <-chan struct{}) (bool, error) {
	if !p.leads.Load() {
		return false, nil
	}
	if settled, err := p.settleBelow(to, quit); err != nil || !settled {
		return false, err
	}
	return true, p.want(p.LeaderEpoch(), func(b *bounds.Bounds) { b.Settled = max(b.Settled, to) })
}

// lastRecords returns what must stay of each producer in one of the logs. A batch that is written
// after this call lies beyond what is compacted.
func (p *Partition) lastRecords(kind progress.LogKind) map[batch.ProducerID]compaction.LastRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.LastRecords(kind)
}

// stagingSegmentBytesMax bounds the segments of a staging log, whatever segment.bytes is: the
// active one is never cleaned, so it is what may lie there for nothing, in each partition.
const stagingSegmentBytesMax = 64 << 20

// CleanStaging frees the staging log of what no pending record needs, if that is about as much as
// is pending. What lies behind the last checkpoint waits for a later look.
func (p *Partition) CleanStaging(pace Pace, quit <-chan struct{}) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	p.compacting.Lock() // closing waits for it, after it has ended pace and awaitStaging
	defer p.endCompacting()
	if p.closed.Load() || p.isCopied() {
		return nil
	}
	r := p.cleanRequest(s, pace, quit)
	if r.KeepFrom == 0 {
		return nil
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
	if res.Worth {
		p.Logger().Info("freed the staging log of settled records", zap.Int64("bytes", res.Bytes),
			zap.Int64("left", s.log.Size()), zap.Bool("done", res.Done), zap.Duration("took", res.Took))
	}
	return nil
}

func (p *Partition) cleanRequest(s *stage, pace Pace, quit <-chan struct{}) timer.CleanRequest {
	cfg := p.config.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	return timer.CleanRequest{
		SlackBytes: segmentBytes(progress.Staging, cfg),
		Append:     func(b batch.Batch) (batch.Offset, error) { return p.appendOwn(s, b) },
		Await:      func(end batch.Offset) (bool, error) { return p.awaitStaging(s, end, quit) },
		Producers: func() map[batch.ProducerID]compaction.LastRecord {
			return p.lastRecords(progress.Staging)
		},
		OpenFrom: p.txnStagedFrom,
		// What other partitions must hear would be gone after it. Where ids are taken all the time, some
		// of it is always on its way, so the rest does not wait for that.
		KeepFrom: min(p.owedFromLocked(), s.log.End()),
		IDsFrom:  p.mu.idsFrom[progress.Staging], IDTTLMs: cfg.DedupTTLMs,
		Pace: p.paced(pace),
	}
}

// cleanSingle is the cleaning of a single node.
//
// A stop that could not write the producer snapshot, or a start that failed, has closed the log and
// so moved its recovery point, below which all may be cleaned. The next start would miss those
// batches in the window. So the snapshot catches up first.
func (p *Partition) cleanSingle(
	s *stage, r timer.CleanRequest, quit <-chan struct{},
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

// cleanReplica is a cleaning in two. Only a leader can write the record states; each replica frees
// its own log, as far as committed ones speak for it.
func (p *Partition) cleanReplica(
	s *stage, r timer.CleanRequest, quit <-chan struct{},
) (res timer.CleanResult, err error) {
	if epoch := p.LeaderEpoch(); p.leads.Load() {
		if err := p.stateForAll(s, r, epoch, quit); err != nil {
			return res, err
		}
	}
	r.Append, r.Await, r.KeepFrom = nil, nil, p.agreed().Stated
	if r.KeepFrom == 0 || !s.schedule.IsWorthCleaning(r) {
		return res, nil
	}
	if err := p.proveCleaning(&r, quit); err != nil {
		return res, unlessUnproven(err)
	}
	return s.schedule.Clean(r)
}

// stateForAll writes the record states, and tells the replicas up to where they speak.
func (p *Partition) stateForAll(
	s *stage, r timer.CleanRequest, epoch batch.LeaderEpoch, quit <-chan struct{},
) error {
	r.StatesOnly = true
	res, err := s.schedule.Clean(r)
	if err != nil || !res.Worth {
		return err
	}
	err = p.want(epoch, func(b *bounds.Bounds) { b.Stated = max(b.Stated, res.Stated) })
	if err == nil {
		_, err = p.await(quit, func() bool { return p.mu.shared.agreed.Stated >= res.Stated })
	}
	return err
}

// proveCleaning fixes which batches stay for producers and open transactions, and then proves the
// commit of all that this goes by: a leader's window knows of markers that may still be cut.
func (p *Partition) proveCleaning(r *timer.CleanRequest, quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	last, openFrom := r.Producers(), r.OpenFrom()
	r.Producers = func() map[batch.ProducerID]compaction.LastRecord { return last }
	r.OpenFrom = func() batch.Offset { return openFrom }
	upTo := p.highWatermarks()
	if p.leads.Load() || p.resigned.Load() {
		upTo = p.position().Ends
	}
	upTo[progress.Staging] = max(upTo[progress.Staging], r.KeepFrom)
	return p.proveOwned(quit, upTo)
}
