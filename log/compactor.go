package log

import (
	"errors"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file prepares and drives the replacement of sealed segments. The recovery state is the
// content of the recovery-point file: the start offset, the flushed end (below which all records
// are durable), and the recovery point at which Open starts to scan.

// errCompactionStale stops a compaction whose segments were deleted or truncated concurrently. It
// is reported as RewriteResult.Stale, not as an error.
var errCompactionStale = errors.New("segments were deleted or truncated")

// compactor is the part that Compact and Rewrite share. It divides sealed segments into runs,
// passes the batches of each run through a filter into one new segment, and swaps that segment in.
// A compactor serves a single call, which holds Log.compacting.
type compactor struct {
	l           *Log
	pace        func(bytes int) error
	truncations int64 // value of Log.truncations at the start
	began       time.Time

	filter BatchFilter
	// onReplaced is RewriteRequest.OnReplaced. It may be nil.
	onReplaced func(from, to Offset) error
	// readableTo is the offset that Kafka clients must be able to reach, so the batch that ends there
	// keeps a record. It is noOffset if no client reads the log.
	readableTo Offset

	res               RewriteResult
	readBuf, writeBuf []byte // reused across segments
}

func newCompactor(l *Log, pace func(bytes int) error) *compactor {
	if pace == nil {
		pace = func(int) error { return nil }
	}
	return &compactor{
		l: l, pace: pace, truncations: l.truncations.Load(), began: l.o.Clock.Now(), readableTo: noOffset,
	}
}

// finish updates the log's counters and returns the result. An error caused by a concurrent
// deletion or truncation becomes RewriteResult.Stale.
func (c *compactor) finish(err error) (RewriteResult, error) {
	if c.isStale(err) {
		c.res.Stale, err = true, nil
	}
	c.res.Took = c.l.o.Clock.Now().Sub(c.began)
	n := &c.l.counters
	n.compactions.Add(1)
	n.compactedBytes.Add(c.res.BytesRead)
	n.compactionBytes.Add(c.res.BytesWritten)
	n.compactedRecords.Add(c.res.Counts.Records - c.res.Counts.RecordsKept)
	n.compactionNs.Add(int64(c.res.Took))
	return c.res, err
}

// isStale reports whether a concurrent deletion or truncation caused err. A truncation can make a
// segment or its index look corrupt to a reader.
func (c *compactor) isStale(err error) bool {
	if errors.Is(err, ErrCorrupt) || errors.Is(err, errBadIndex) {
		if c.l.truncations.Load() != c.truncations {
			return true
		}
	}
	return errors.Is(err, errCompactionStale) || errors.Is(err, ErrOffsetOutOfRange)
}

// fields returns the logging fields that Compact and Rewrite share.
func (c *compactor) fields() []zap.Field {
	return []zap.Field{
		zap.String("dir", c.l.dir),
		zap.Int64("records", c.res.Counts.Records), zap.Int64("kept", c.res.Counts.RecordsKept),
		zap.Int("segments", c.res.Segments), zap.Int("replacements", c.res.Replacements),
	}
}

// countRead applies the throttle to an input batch and counts its bytes.
func (c *compactor) countRead(b batch.Batch) error {
	if err := c.pace(len(b)); err != nil {
		return err
	}
	c.res.BytesRead += int64(len(b))
	return nil
}

// prepare makes it safe to replace the segments below offset to. It durably ensures that no
// recovery state and no needed journal entry refers to a position in them, and that gaps are
// allowed there. It returns to, lowered to the base of the recovery point's segment.
func (c *compactor) prepare(to Offset) (Offset, error) {
	l := c.l
	l.swapping.Lock()
	defer l.swapping.Unlock()
	to, err := c.prepareRecoveryState(to)
	if err != nil {
		return to, err
	}
	next := l.swapping.state
	next.gapsBelow = max(next.gapsBelow, to)
	return to, l.storeCompactionLocked(next)
}

// prepareRecoveryState is the part of prepare that blocks commits and flushes. The caller holds
// Log.swapping.
func (c *compactor) prepareRecoveryState(to Offset) (Offset, error) {
	l := c.l
	l.committing.Lock()
	defer l.committing.Unlock()
	l.lockFlushing()
	defer l.flushing.Unlock()
	if _, err := l.flushLocked(flushOptions{}); err != nil {
		return to, err
	}
	state := l.flushing.file.state
	state.journalFrom = l.journalEnd()
	// Write both checkpoint slots of the recovery-point file. Otherwise one corrupt slot would expose
	// an older state, whose recovery point is in a replaced segment.
	return min(to, state.recovery.segment), l.replaceStateLocked(state)
}

// writable returns an error if the log is closed or has failed.
func (l *Log) writable() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writableLocked()
}

// segmentRun is a sequence of adjacent, pinned segments that are compacted into one segment.
type segmentRun struct {
	segments []*segment
	base     Offset
	end      Offset
	// from, unless its position is 0, is where the first segment's batches begin to be retained.
	from boundary
}

// planRuns divides the chosen segments that start below offset to into runs that fit the segment
// size limit, like Kafka's Cleaner.groupSegmentsBySize. Without merging, compaction would leave
// many small segments. bound is a segment boundary that no run may cross.
func (c *compactor) planRuns(
	to, bound Offset, choose func(s SealedSegment) bool,
) ([]segmentRun, error) {
	l := c.l
	l.mu.Lock()
	limit := l.mu.segmentBytes
	l.mu.Unlock()
	var all []segmentRun
	var size int64
	for _, s := range l.set.Load().list {
		if s.base >= to {
			break
		}
		sealed, ok := s.sealed()
		if ok && sealed.End <= bound && !choose(sealed) {
			continue
		}
		if !ok || sealed.End > bound || !s.acquire() {
			releaseRuns(all)
			return nil, errCompactionStale
		}
		n := len(all) - 1
		if n < 0 || all[n].end != s.base || size+sealed.Bytes > limit ||
			int64(sealed.End-all[n].base) > math.MaxInt32 {
			all, size, n = append(all, segmentRun{base: s.base}), 0, n+1
		}
		all[n].segments = append(all[n].segments, s)
		all[n].end = sealed.End
		size += sealed.Bytes
	}
	return all, nil
}

// compactRuns compacts the runs in order. It unpins each run as soon as it is done, because a
// deleted file occupies disk space until it is closed.
func (c *compactor) compactRuns(runs []segmentRun) error {
	for i, run := range runs {
		err := c.compactRun(run)
		releaseRuns(runs[i : i+1])
		if err != nil {
			releaseRuns(runs[i+1:])
			return err
		}
	}
	return nil
}

func releaseRuns(runs []segmentRun) {
	for _, run := range runs {
		for _, s := range run.segments {
			s.release()
		}
	}
}
