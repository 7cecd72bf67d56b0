package share

import (
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// A group's baseline in a partition is the last position of the partition's staging log at the
// moment when the group got its start offset, by a reset or by a join. The group ignores
// the cutoffs up to there, so that it replays every record. See "Jobs" in timer/DESIGN.md.
//
// The baseline is stored in the form of a delta that follows no change.

// baselineSlot is the last slot of a delta. Data from before 0.6.0 may have a real one there.
const baselineSlot = deltasMax + 1

// baselineRecord has the epoch in place of a fencing token, and the serial number 0.
func (g *Group) baselineRecord(p Partition, baseline entry.Position) consumer.Record {
	return g.deltaRecord(&Change{
		Partition: p, FencingToken: Token(baseline.Epoch), State: State{Next: baseline.Offset},
	}, baselineSlot)
}

// appendBaseline adds the baseline of the next version to its records, unless the log is known to
// have it.
func (g *Group) appendBaseline(
	records []consumer.Record, p Partition, next *version,
) []consumer.Record {
	s := g.partitions[p]
	isUncertain := s.hasBaselineRecord && (s.lastWriteFailed || s.inFlight > 0)
	if next.baseline == s.baseline && !isUncertain {
		return records
	}
	s.hasBaselineRecord, s.deltaKeys = true, s.deltaKeys|1<<baselineSlot
	return append(records, g.baselineRecord(p, next.baseline))
}

// replayBaseline applies a record of baselineSlot, which was decoded as a delta. A real delta has
// replaced the baseline, which compaction may remove at any time, and so ends it at once.
func (s *storedPartition) replayBaseline(delta *version) {
	s.baseline, s.hasBaselineRecord = entry.Position{}, delta.serial == 0
	if s.hasBaselineRecord {
		s.baseline = entry.Position{Epoch: batch.LeaderEpoch(delta.token), Offset: delta.Next}
	}
	delta.baseline = s.baseline
}
