package timer

import (
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// deliveryInfo describes a delivery as the partition log records it. The next due time of a
// recurring record is computed from the delivery time instead of the current time. Otherwise a
// crash between the delivery and the computation would skip the run that fell into the outage.
type deliveryInfo struct {
	known bool
	due   UnixMs            // due time of the delivered occurrence
	at    UnixMs            // wall-clock time: base timestamp of the delivery batch
	base  Offset            // base offset of the batch
	epoch batch.LeaderEpoch // leader epoch of the batch
}

// thisLeader stands for the current leader's epoch. It is greater than all epochs in the log.
const thisLeader batch.LeaderEpoch = math.MaxInt32

// leaderSpan is the time range in which an earlier leader made deliveries.
type leaderSpan struct {
	epoch    batch.LeaderEpoch
	from, to UnixMs
}

// leaderSpans caches the spans of the earlier leaders that made deliveries at or after since.
type leaderSpans struct {
	known bool
	since UnixMs
	list  []leaderSpan // sorted by epoch
}

// effectiveDeliveryTime returns the time from which a recurring record's next due time is computed.
// Normally that is the delivery time. But if an earlier leader was delivering when the record was
// due, and crashed before reaching it, the record is treated as if that leader had delivered it.
//
// For example, A and B recur every minute and are both due at 12:00. The leader delivers A and
// crashes, and the next leader delivers B at 12:05:30. The next run of A is 12:01, which is
// delivered late. By its real delivery time, B would skip to 12:06 and have one run less. B
// therefore counts as delivered at 12:00, and its next run is 12:01 too.
func (s *Schedule) effectiveDeliveryTime(info deliveryInfo) (UnixMs, error) {
	// Options.LastDeliveryMs is the time of the last delivery before this leader started.
	if info.due > s.o.LastDeliveryMs {
		return info.at, nil
	}
	if known := &s.step.leaderSpans; !known.known || info.due < known.since {
		if err := s.findLeaderSpans(info.due); err != nil {
			return 0, err
		}
	}
	for _, span := range s.step.leaderSpans.list {
		if span.epoch < info.epoch && span.to >= info.due {
			return min(info.at, max(info.due, span.from)), nil
		}
	}
	return info.at, nil
}

// findLeaderSpans fills step.leaderSpans from the batch headers that earlier leaders wrote at or
// after since. Usually these are the batches of one interrupted burst.
func (s *Schedule) findLeaderSpans(since UnixMs) error {
	found := leaderSpans{known: true, since: since}
	partitionLog, end := s.partitionLog, s.step.endAtStart
	// The timestamp of a delivery is never before its due time.
	from, _, ok, err := partitionLog.OffsetForTime(since, end)
	if err != nil || !ok {
		s.step.leaderSpans = found
		return err
	}
	err = partitionLog.Headers(from, end, func(h batch.Batch, _ int) error {
		if !h.IsDelivery() || h.BaseTimestamp() < since {
			return nil
		}
		at, n := h.BaseTimestamp(), len(found.list)
		if n == 0 || found.list[n-1].epoch != h.LeaderEpoch() {
			found.list = append(found.list, leaderSpan{h.LeaderEpoch(), at, at})
			return nil
		}
		last := &found.list[n-1]
		last.from, last.to = min(last.from, at), max(last.to, at)
		return nil
	})
	if err == nil {
		s.step.leaderSpans = found
	}
	return err
}

// deliveryInfoOf reads the deliveryInfo, except the due time, from the header of a delivery batch.
func deliveryInfoOf(b batch.Batch) deliveryInfo {
	return deliveryInfo{
		known: true, at: b.BaseTimestamp(), base: b.BaseOffset(), epoch: b.LeaderEpoch(),
	}
}

// deferReplayed handles a recurring record whose delivery a replay has found. It puts the record in
// the deferred set, where it waits for the command with its next due time. due is the due time in
// the delivery.
func (s *Schedule) deferReplayed(e entry.Entry, r cachedOptions, due UnixMs) {
	r.delivery.due = e.Due
	if e.Flags.Has(entry.Moved) {
		r.delivery.due = due // The record may have been moved after the delivery.
	}
	s.step.deferred.put(&deferredEntry{Entry: e, cachedOptions: r, op: staging.OpNext})
}

// resumePoint returns the progress to store in the index, from which recovery resumes. Recovery
// must read a recurring record's delivery again if the record's next due time is not in the index
// yet. The partition-log offset in a is therefore lowered to the first such delivery.
func (ds *deferredSet) resumePoint(a index.Applied) index.Applied {
	a.PartitionLog = min(a.PartitionLog, ds.awaitingNext.Low(a.PartitionLog))
	return a
}

// firstSearchSpan is the number of offsets at the end of the partition log that findDeliveries
// searches first.
const firstSearchSpan = 4096

// findDeliveries locates the deliveries of the count recurring records that have no next due time
// in the staging log. A rebuilt index knows that they were delivered, but not when. The search
// starts at the end of the log, because a command normally follows as soon as a delivery is
// durable.
func (s *Schedule) findDeliveries(a *index.Applied, count int64) error {
	first := max(a.SettledTo, s.partitionLog.Start())
	for span := Offset(firstSearchSpan); count > 0; span *= 8 {
		from := max(a.PartitionLog-span, first)
		s.step.deferred = newDeferredSet()
		f := deliveryFinder{s: s, applier: s.newApplier()}
		if err := eachDeliveryBatch(s.partitionLog, from, a.PartitionLog, f.scanBatch); err != nil {
			return err
		}
		if from == first || int64(s.step.deferred.entries.Len()) >= count {
			return nil
		}
	}
	return nil
}

// deliveryFinder looks up delivered records in the index without modifying it.
type deliveryFinder struct {
	s       *Schedule
	applier *applier
	finder  positionFinder
}

// scanBatch defers the records of a delivery batch that wait for their next due time.
func (f *deliveryFinder) scanBatch(b batch.Batch) error {
	info := deliveryInfoOf(b)
	return staging.EachDelivered(b, func(d staging.Delivered) error {
		e, ok, err := f.applier.find(entry.Key{Due: d.Due, Position: d.Position})
		if !ok && err == nil {
			// A record with a due time in the past is indexed under its append time.
			var k entry.Key
			if k, ok, err = f.finder.find(f.s, d.Position); ok && err == nil {
				e, ok, err = f.applier.find(k)
			}
		}
		if ok && err == nil && e.Flags.Has(entry.Committed) {
			f.s.deferReplayed(e, cachedOptions{delivery: info}, d.Due)
		}
		return err
	})
}
