package replication

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/timer"
)

// stagingSegmentBytesMax bounds the segments of a staging log, whatever segment.bytes is: the
// active one is never cleaned, so it is what may lie there for nothing, in each partition.
const stagingSegmentBytesMax = 64 << 20

// cleanStaging frees the staging log of what no pending record needs, if that is about as much as
// is pending. It makes no checkpoint: what lies behind the last one waits for the next look.
func (p *Partition) cleanStaging(pace Pace, quit <-chan struct{}) error {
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
	idsFrom := p.mu.idsFrom[staging]
	// What other partitions must hear would be gone after it. Where ids are taken all the time, some
	// of it is always on its way, so the rest does not wait for that.
	keepFrom := min(p.untoldFromLocked(), s.log.End())
	p.mu.Unlock()
	if keepFrom == 0 {
		return nil
	}
	res, err := s.schedule.Clean(timer.CleanRequest{
		SlackBytes: segmentBytes(staging, cfg),
		Append:     func(b batch.Batch) (batch.Offset, error) { return p.appendOwn(s, b) },
		Await:      func(end batch.Offset) (bool, error) { return p.awaitStaging(s, end, quit) },
		Producers:  func() map[batch.ProducerID]compaction.LastRecord { return p.lastRecords(staging) },
		OpenFrom:   p.heldFrom,
		KeepFrom:   keepFrom,
		IDsFrom:    idsFrom, IDTTLMs: cfg.DedupTTLMs,
		Pace: p.paced(pace),
	})
	if errors.Is(err, errCompactionEnded) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("clean the staging log of partition %s: %w", p.Name(), err)
	}
	if res.Worth {
		p.logger().Info("freed the staging log of settled records", zap.Int64("bytes", res.Bytes),
			zap.Int64("left", s.log.Size()), zap.Bool("done", res.Done), zap.Duration("took", res.Took))
	}
	return nil
}

// heldFrom returns the staging offset from which on open transactions hold records.
func (p *Partition) heldFrom() batch.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.held.from()
}
