package replication

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
)

// errCompactionEnded ends a compaction whose partition or node is being closed.
var errCompactionEnded = errors.New("compaction was told to end")

// planCompaction says what there is to compact of the partition log, and whether it is time: enough
// of it has not been looked at yet, or some of that for too long. The rules are those of Kafka's
// LogCleanerManager.grabFilthiestCompactedLog.
func (p *Partition) planCompaction() (plan log.CompactionPlan, due bool) {
	cfg := p.config.Load()
	if !cfg.CleanupCompact || p.closed.Load() {
		return plan, false
	}
	plan = p.log.PlanCompaction(log.CompactionPolicy{
		// What may not be settled yet may not go either; see enforceRetention.
		Bound:    min(p.LastStable(), p.scheduleMark(visible, p.log)),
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

// compactionOrder is what a compaction needs to know beside the partition.
type compactionOrder struct {
	mapBytes int64 // bounds the memory for keys
	pace     Pace
	quit     <-chan struct{} // closed when the node stops
}

// compact removes from the partition log up to an offset, PlanCompaction's, what a later record of
// the same key has replaced. It reports whether anything was looked at that was not before.
func (p *Partition) compact(to batch.Offset, o compactionOrder) (progress bool, err error) {
	p.compacting.Lock()
	defer p.compacting.Unlock()
	ready, err := p.beforeCompaction(to, o.quit)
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
		MapBytes:  o.mapBytes, Producers: p.lastRecords(visible), Aborted: aborted,
		Pace: p.paced(o.pace),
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
func (p *Partition) lastRecords(kind logKind) map[batch.ProducerID]compaction.LastRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.lastRecords(kind)
}

// lastRecords returns how far the batches of each producer reach in one of the logs. Compaction
// leaves the last one of each, so that a window which is rebuilt without a snapshot knows its
// sequence, or its epoch.
func (w *producerWindow) lastRecords(kind logKind) map[batch.ProducerID]compaction.LastRecord {
	last := make(map[batch.ProducerID]compaction.LastRecord, len(w.byID))
	for id, s := range w.byID {
		end := s.gate.ends[kind]
		if kind == visible && len(s.entries) == 0 {
			end = max(end, s.txn.markerEnd) // of its epoch there is nothing but the marker
		}
		if end > 0 {
			last[id] = compaction.LastRecord{LastOffset: end - 1, Epoch: s.epoch}
		}
	}
	return last
}
