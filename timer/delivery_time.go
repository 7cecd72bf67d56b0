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
// Records that are due together therefore keep the same runs, wherever and however often a crash
// interrupts them.
func (s *Schedule) effectiveDeliveryTime(l deliveryInfo) (UnixMs, error) {
	if l.due > s.o.LastDeliveryMs {
		return l.at, nil
	}
	if known := &s.step.leaderSpans; !known.known || l.due < known.since {
		if err := s.findLeaderSpans(l.due); err != nil {
			return 0, err
		}
	}
	for _, before := range s.step.leaderSpans.list {
		if before.epoch < l.epoch && before.to >= l.due {
			return min(l.at, max(l.due, before.from)), nil
		}
	}
	return l.at, nil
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

// deferReplayed defers a recurring record whose delivery a replay has found, until its next due
// time is known. due is the due time in the delivery.
func (s *Schedule) deferReplayed(e entry.Entry, r cachedOptions, due UnixMs) {
	if r.delivery.due = e.Due; e.Flags.Has(entry.Moved) {
		r.delivery.due = due // The record may have been moved after the delivery.
	}
	s.step.deferred.put(deferredEntry{Entry: e, cachedOptions: r, op: staging.OpNext})
}

// resumePoint returns the progress to store in the index. It holds the partition-log offset back at
// the first recurring delivery whose next due time is not applied, so that recovery reads that
// delivery again.
func (l *deferredSet) resumePoint(a index.Applied) index.Applied {
	a.PartitionLog = min(a.PartitionLog, l.awaitingNext.Low(a.PartitionLog))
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
		f := deliveryFinder{s: s, applier: newApplier(s.index, s.partition)}
		if err := eachDeliveryBatch(s.partitionLog, from, a.PartitionLog, f.scanBatch); err != nil {
			return err
		}
		if from == first || int64(len(s.step.deferred.entries)) >= count {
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
	l := deliveryInfoOf(b)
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
			f.s.deferReplayed(e, cachedOptions{delivery: l}, d.Due)
		}
		return err
	})
}
