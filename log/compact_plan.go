package log

import (
	"math"

	"go.uber.org/zap"
)

// CompactionPolicy determines which part of a log may be compacted, and when compaction is overdue.
type CompactionPolicy struct {
	// Bound is the first offset that must not be compacted: the last stable offset.
	Bound Offset
	// MinLagMs is the minimum age of a record before it is compacted. 0 means no minimum.
	MinLagMs int64
	// MaxLagMs is the age at which an uncompacted record is overdue. math.MaxInt64 means never.
	MaxLagMs int64
}

// CompactionPlan describes the range that a compaction would cover.
type CompactionPlan struct {
	From Offset // From is the first offset that was not compacted yet.
	To   Offset // To is the end of the last eligible segment, or From if there is none.

	CleanBytes int64 // CleanBytes is the size of the segments wholly below From.
	DirtyBytes int64 // DirtyBytes is the size of the other segments below To.
	Overdue    bool  // Overdue means that an uncompacted segment is older than MaxLagMs.
}

// Ratio returns the fraction of uncompacted bytes, for comparison with min.cleanable.dirty.ratio.
func (p CompactionPlan) Ratio() float64 {
	if p.DirtyBytes == 0 {
		return 0
	}
	return float64(p.DirtyBytes) / float64(p.CleanBytes+p.DirtyBytes)
}

// PlanCompaction selects the segments to compact, as Kafka's LogCleanerManager does. The range
// starts at CleanTo, the first uncompacted offset. It ends before the first segment that is active,
// extends beyond p.Bound, or has a record younger than MinLagMs.
func (l *Log) PlanCompaction(p CompactionPolicy, now UnixMs) CompactionPlan {
	plan := CompactionPlan{From: l.CleanTo()}
	plan.To = plan.From
	set := l.set.Load()
	for _, s := range set.list[:len(set.list)-1] {
		end := Offset(s.end.Load())
		if end == noOffset || end > p.Bound { // noOffset: Truncate has made the segment active
			break
		}
		if end <= plan.From {
			plan.CleanBytes += s.size.Load()
			continue
		}
		times, ok := l.readSegmentTimes(s, p)
		if !ok || (p.MinLagMs > 0 && times.newest > now-UnixMs(p.MinLagMs)) {
			break
		}
		plan.To = end
		plan.DirtyBytes += s.size.Load()
		if p.MaxLagMs < math.MaxInt64 && times.first > 0 && times.first < now-UnixMs(p.MaxLagMs) {
			plan.Overdue = true
		}
	}
	return plan
}

// segmentTimes holds the timestamps by which a segment's compaction lag is measured.
type segmentTimes struct {
	first  UnixMs // greatest timestamp of the first batch
	newest UnixMs // greatest timestamp of the segment
}

// readSegmentTimes reads the timestamps of a sealed segment. If the policy has neither a minimum
// nor a maximum lag, it reads nothing and returns zero timestamps with ok set. ok is false if the
// segment was deleted or cannot be read, and the plan then ends before it.
func (l *Log) readSegmentTimes(s *segment, p CompactionPolicy) (t segmentTimes, ok bool) {
	if p.MinLagMs <= 0 && p.MaxLagMs == math.MaxInt64 {
		return t, true
	}
	if !s.acquire() {
		return t, false
	}
	defer s.release()
	newest, err := l.maxTimeOf(s)
	if err == nil {
		t.newest = newest
		t.first, err = firstTimeOf(s, Offset(s.end.Load()))
	}
	if err != nil {
		l.o.Logger.Warn("cannot read the timestamps of a segment; not compacting it",
			zap.String("segment", s.path), zap.Error(err))
	}
	return t, err == nil
}
