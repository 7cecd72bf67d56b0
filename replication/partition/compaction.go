package partition

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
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
	if !cfg.CleanupCompact || p.closed.Load() {
		return plan, false
	}
	plan = p.log.PlanCompaction(log.CompactionPolicy{
		// What may not be settled yet may not go either; see EnforceRetention.
		Bound:    min(p.LastStable(), p.scheduleMark(progress.Visible, p.log)),
		MinLagMs: cfg.MinCompactionLagMs, MaxLagMs: cfg.MaxCompactionLagMs,
	}, p.node.Clock.NowFor(delay(cfg.MinCompactionLagMs)))
	due = plan.DirtyBytes > 0 && (plan.Overdue || plan.Ratio() > cfg.MinCleanableDirtyRatio)
	return plan, due
}

// Pace pays for bytes that a compaction has read or written, by waiting. It reports false if the
// compaction is to end, which it is at the latest when ended is closed.
type Pace func(bytes int, ended <-chan struct{}) (goOn bool)

// paced ends a compaction when its pace says so, or the partition is shut.
func (p *Partition) paced(pace Pace) func(bytes int) error {
	return func(bytes int) error {
		if p.closed.Load() || !pace(bytes, p.ended) {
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
	defer p.compacting.Unlock()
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
	if settled, err := p.settleBelow(to, quit); err != nil || !settled {
		return false, err
	}
	// The checkpoint also moves the recovery point, below which compaction stays.
	return true, p.checkpointOwned()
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
// is pending. It makes no checkpoint: what lies behind the last one waits for the next look.
func (p *Partition) CleanStaging(pace Pace, quit <-chan struct{}) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	p.compacting.Lock() // closing waits for it, after it has ended pace and awaitStaging
	defer p.compacting.Unlock()
	if p.closed.Load() {
		return nil
	}
	cfg := p.config.Load()
	p.mu.Lock()
	idsFrom := p.mu.idsFrom[progress.Staging]
	// What other partitions must hear would be gone after it. Where ids are taken all the time, some
	// of it is always on its way, so the rest does not wait for that.
	keepFrom := min(p.untoldFromLocked(), s.log.End())
	p.mu.Unlock()
	if keepFrom == 0 {
		return nil
	}
	res, err := s.schedule.Clean(timer.CleanRequest{
		SlackBytes: segmentBytes(progress.Staging, cfg),
		Append:     func(b batch.Batch) (batch.Offset, error) { return p.appendOwn(s, b) },
		Await:      func(end batch.Offset) (bool, error) { return p.awaitStaging(s, end, quit) },
		Producers: func() map[batch.ProducerID]compaction.LastRecord {
			return p.lastRecords(progress.Staging)
		},
		OpenFrom: p.txnStagedFrom,
		KeepFrom: keepFrom,
		IDsFrom:  idsFrom, IDTTLMs: cfg.DedupTTLMs,
		Pace: p.paced(pace),
	})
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
