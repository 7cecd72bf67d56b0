package log

import (
	"sync/atomic"
	"time"
)

// latencyBounds are the upper bounds of the buckets of a Latency, ascending.
var latencyBounds = [...]time.Duration{
	100 * time.Microsecond, 200 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond,
	10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 500 * time.Millisecond, time.Second,
}

// Latency is a histogram of durations with fixed buckets. Its zero value is empty.
type Latency struct {
	buckets [len(latencyBounds) + 1]atomic.Int64 // the last bucket is unbounded
	sumNs   atomic.Int64
}

// Observe counts one duration.
func (h *Latency) Observe(d time.Duration) {
	i := 0
	for i < len(latencyBounds) && d > latencyBounds[i] {
		i++
	}
	h.buckets[i].Add(1)
	h.sumNs.Add(int64(d))
}

// Snapshot returns the counts so far.
func (h *Latency) Snapshot() LatencySnapshot {
	s := LatencySnapshot{Sum: time.Duration(h.sumNs.Load())}
	for i := range h.buckets {
		n := h.buckets[i].Load()
		s.Count += n
		bucket := LatencyBucket{Count: n, Bound: -1}
		if i < len(latencyBounds) {
			bucket.Bound = latencyBounds[i]
		}
		s.Buckets = append(s.Buckets, bucket)
	}
	return s
}

// LatencySnapshot is a point-in-time copy of a Latency histogram.
type LatencySnapshot struct {
	Count   int64           // Count is the number of durations.
	Sum     time.Duration   // Sum is the total of all durations.
	Buckets []LatencyBucket // Buckets have ascending bounds; the last one has none.
}

// LatencyBucket is one bucket of a histogram.
type LatencyBucket struct {
	Bound time.Duration // Bound is the longest duration counted here, or -1: no bound.
	Count int64         // Count is the bucket's own count, not a cumulative count.
}

// counters holds the values behind Stats.
type counters struct {
	flushes, fsyncs, flushedBytes   atomic.Int64
	appendedBytes, truncatedBytes   atomic.Int64
	indexRebuilds                   atomic.Int64
	compactions, compactedRecords   atomic.Int64
	compactedBytes, compactionBytes atomic.Int64
	compactionNs                    atomic.Int64
	fsyncLatency                    Latency
}

// Stats holds a log's statistics since Open.
type Stats struct {
	Flushes      int64 // Flushes counts the flushes that had work to do.
	Fsyncs       int64 // Fsyncs counts fdatasyncs of segments; a flush after a roll has several.
	FlushedBytes int64 // FlushedBytes counts the bytes made durable in segment files.

	TruncatedBytes int64 // TruncatedBytes is the size of the torn tail that Open removed.
	IndexRebuilds  int64 // IndexRebuilds counts rebuilds of a segment's indexes.

	Compactions int64 // Compactions counts calls of Compact and Rewrite.
	// CompactionReadBytes counts the bytes read. Compact reads the uncompacted range twice.
	CompactionReadBytes    int64
	CompactionWrittenBytes int64         // CompactionWrittenBytes counts the output bytes.
	CompactionRemoved      int64         // CompactionRemoved counts removed records.
	CompactionTime         time.Duration // CompactionTime includes time spent throttled.

	FsyncLatency LatencySnapshot // FsyncLatency is the time that each flush spent in syncs.
}

// Stats returns the log's statistics.
func (l *Log) Stats() Stats {
	c := &l.counters
	return Stats{
		Flushes: c.flushes.Load(), Fsyncs: c.fsyncs.Load(),
		FlushedBytes: c.flushedBytes.Load(), TruncatedBytes: c.truncatedBytes.Load(),
		IndexRebuilds: c.indexRebuilds.Load(), FsyncLatency: c.fsyncLatency.Snapshot(),
		Compactions:            c.compactions.Load(),
		CompactionReadBytes:    c.compactedBytes.Load(),
		CompactionWrittenBytes: c.compactionBytes.Load(),
		CompactionRemoved:      c.compactedRecords.Load(),
		CompactionTime:         time.Duration(c.compactionNs.Load()),
	}
}
