package share

import (
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// storedPartition holds the durable state of a partition and tracks its writes.
type storedPartition struct {
	version
	exists bool // false while no version is durable
	// deltaKeys has a bit for each delta slot that may have a record in the log.
	deltaKeys uint32
	// hasBaselineRecord is set if the log may have a record with a baseline.
	hasBaselineRecord bool
	// sweepKeys is an exclusive upper bound on the slice keys that may be in the log (see sweep.go).
	sweepKeys int32
	// inFlight counts the writes whose outcome is not known yet. Claims and changes get Retry while it
	// is positive.
	inFlight int
	// isRemoving means that the latest write removes the state. That write may not be durable.
	isRemoving bool
	// lastWriteFailed forces the next write to be a snapshot, because a failed write may still be in
	// the log. A large state has no snapshots, so it keeps the write in failed and repeats it.
	lastWriteFailed bool
	failed          *Write
	// writtenAcquired is the number of acquired records in the latest write.
	writtenAcquired int64
	// heardAt is when the leader last reported to a group with limits, or zero. See running.
	heardAt time.Time
}

// version is one state of a partition, with the fencing data that controls the next change.
type version struct {
	State
	account
	stateEpoch, token Token
	leaderEpoch       batch.LeaderEpoch
	claim             uint64 // Claim.Number that obtained the token; not stored
	serial            uint64
	deltas            int // since the last snapshot
	sweep             sweep
	baseline          entry.Position // see baseline.go
}

// account holds a partition's totals. It is stored in a separate record.
type account struct {
	Totals
	// initial is how many partitions the topic had when the group began to read it; 0 if unknown.
	initial int32
}

const (
	// deltasMax limits the deltas between two snapshots. Their keys are reused after each snapshot, so
	// compaction leaves at most this many.
	deltasMax = 30
	// spansFew is the number of additional spans up to which a snapshot is as cheap as a delta.
	spansFew = 16
)

// Write holds records of one partition that must be appended atomically. The caller passes the
// outcome to CompleteWrite.
type Write struct {
	Records   []consumer.Record
	partition Partition
	next      *version // nil removes the state
	// endsSweeps means that the records include tombstones for all slices.
	endsSweeps bool
	// startBound is set in a write of SaveStartBound, which belongs to no partition.
	startBound clock.UnixMs
}

func (g *Group) snapshot(p Partition, next version) Write {
	next.deltas, next.sweep = 0, sweep{}
	return g.endSweeps(g.beginWrite(p, &next, g.snapshotRecord(p, &next)))
}

func (g *Group) endSweeps(w Write) Write {
	for key := range g.partitions[w.partition].sweepKeys {
		w.Records = append(w.Records, consumer.Record{Key: g.sweepKey(w.partition, key)})
	}
	w.endsSweeps = true
	return w
}

func (g *Group) beginWrite(p Partition, next *version, records ...consumer.Record) Write {
	s := g.partition(p)
	if next != nil && (next.account != s.account || s.lastWriteFailed || s.inFlight > 0) {
		records = append(records, g.accountRecord(p, next))
	}
	if next != nil {
		records, s.writtenAcquired = g.appendBaseline(records, p, next), next.acquired
	}
	s.inFlight, s.isRemoving = s.inFlight+1, next == nil
	return Write{Records: records, partition: p, next: next}
}

// repeatFailed adds the failed write of a large state to writes, if there is one. Until it is
// durable, all claims and changes of the partition have to wait.
func (g *Group) repeatFailed(writes []Write, p Partition) []Write {
	s := g.partitions[p]
	if s == nil || s.failed == nil || s.inFlight > 0 {
		return writes
	}
	s.inFlight++
	return append(writes, *s.failed)
}

// hasState reports whether the group has state in a topic. It ignores state that is being removed,
// so that a concurrent claim of another partition cannot bring the topic back.
func (g *Group) hasState(topic assignor.TopicID) bool {
	for p, s := range g.partitions {
		if p.Topic == topic && s.exists && !s.isRemoving {
			return true
		}
	}
	return false
}

// partition returns the entry of p, creating it if needed.
func (g *Group) partition(p Partition) *storedPartition {
	s := g.partitions[p]
	if s == nil {
		s = &storedPartition{}
		g.partitions[p] = s
		g.stateBytes += memory.SharePartition
	}
	return s
}

// set installs next as the durable version. nil removes the state.
func (g *Group) set(s *storedPartition, next *version) {
	g.stateBytes -= s.bytes
	s.version, s.exists = (version{}), next != nil
	if s.exists {
		s.version = *next
	}
	g.stateBytes += s.bytes
}

func (g *Group) removeIfEmpty(p Partition, s *storedPartition) {
	if !s.exists && s.inFlight == 0 {
		delete(g.partitions, p)
		g.stateBytes -= memory.SharePartition
	}
}

// CompleteWrite applies the outcome of a write. The writes of a partition must be completed in log
// order.
func (g *Group) CompleteWrite(w Write, isDurable bool) {
	if w.startBound != 0 {
		if isDurable {
			g.startBound.durable = w.startBound
		}
		return
	}
	s := g.partitions[w.partition]
	s.inFlight, s.lastWriteFailed, s.failed = s.inFlight-1, !isDurable, nil
	switch {
	case isDurable:
		g.set(s, w.next)
		if w.endsSweeps {
			s.sweepKeys = 0
		}
	case s.isLarge():
		s.failed = new(w)
	}
	g.removeIfEmpty(w.partition, s)
}

// Remove returns the writes that delete the state of all partitions of the topics that pick
// selects.
func (g *Group) Remove(pick func(assignor.TopicID) bool) (writes []Write) {
	for _, p := range g.sortedPartitions() {
		if !pick(p.Topic) {
			continue
		}
		tombstones := []consumer.Record{{Key: g.partitionKey(kindAccount, p)}}
		for slot, keys := 0, g.partitions[p].deltaKeys|1; keys != 0; slot, keys = slot+1, keys>>1 {
			if keys&1 != 0 {
				tombstones = append(tombstones, consumer.Record{Key: g.stateKey(p, slot)})
			}
		}
		writes = append(writes, g.endSweeps(g.beginWrite(p, nil, tombstones...)))
	}
	return writes
}

func (g *Group) sortedPartitions() []Partition {
	return slices.SortedFunc(maps.Keys(g.partitions), Partition.Compare)
}
