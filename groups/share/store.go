package share

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// stored is what is durable of a partition.
type stored struct {
	version
	exists bool // Until then the rest is empty.
	// deltaKeys has a bit for each key of a delta that the log may have.
	deltaKeys uint32
	// sweepKeys is above all keys of slices that the log may have.
	sweepKeys int32
	// undecided counts its writes whose outcome is not known. Nothing builds on them.
	undecided int
	// isInDoubt says that the last write has failed. A replay may find it all the same, so the next
	// write is a snapshot. A large state has no snapshot: it repeats the write, which is in failed.
	isInDoubt bool
	failed    *Write
}

// version is one state of a partition with who may change it.
type version struct {
	State
	account
	round, tenure Token
	leaderEpoch   batch.LeaderEpoch
	claim         uint64 // the number of the one that began the tenure; it is not stored
	serial        uint64
	deltas        int // since the last snapshot
	sweep         sweep
}

// account is stored in a record of its own, which the first release ignores.
type account struct {
	Totals
	// initial is how many partitions the topic had when the group began to read it; 0 if unknown.
	initial int32
}

const (
	// deltasMax is how many deltas follow a snapshot at most. Their keys are used again after the next
	// one, so compaction leaves no more than so many.
	deltasMax = 31
	// spansFew is up to how many spans a snapshot costs no more than a delta.
	spansFew = 16
)

// Write is records about one partition, to be appended all or none. Its outcome is for Decide.
type Write struct {
	Records   []consumer.Record
	partition Partition
	next      *version // nil removes the state
	// endsSweeps says that the records delete all slices.
	endsSweeps bool
}

func (g *Group) snapshot(p Partition, next version) Write {
	next.deltas, next.sweep = 0, sweep{}
	return g.endSweeps(g.begin(p, &next, g.snapshotRecord(p, &next)))
}

func (g *Group) endSweeps(w Write) Write {
	for key := range g.partitions[w.partition].sweepKeys {
		w.Records = append(w.Records, consumer.Record{Key: g.sweepKey(w.partition, key)})
	}
	w.endsSweeps = true
	return w
}

func (g *Group) begin(p Partition, next *version, records ...consumer.Record) Write {
	s := g.partition(p)
	if next != nil && (next.account != s.account || s.isInDoubt || s.undecided > 0) {
		records = append(records, g.accountRecord(p, next))
	}
	s.undecided++
	return Write{Records: records, partition: p, next: next}
}

// repeatFailed adds the failed write of a large state to writes, if there is one. Until it is
// durable, all claims and changes of the partition have to wait.
func (g *Group) repeatFailed(writes []Write, p Partition) []Write {
	s := g.partitions[p]
	if s == nil || s.failed == nil || s.undecided > 0 || mutant.On(mutant.ShareFailedSliceForgotten) {
		return writes
	}
	s.undecided++
	return append(writes, *s.failed)
}

// partition returns what is kept of one, which is made if there is nothing.
func (g *Group) partition(p Partition) *stored {
	s := g.partitions[p]
	if s == nil {
		s = &stored{}
		g.partitions[p] = s
		g.stateBytes += memory.SharePartition
	}
	return s
}

// set makes a version the durable one; nil is none.
func (g *Group) set(s *stored, next *version) {
	g.stateBytes -= s.bytes
	if s.version, s.exists = (version{}), next != nil; s.exists {
		s.version = *next
	}
	g.stateBytes += s.bytes
}

func (g *Group) forgetIfVoid(p Partition, s *stored) {
	if !s.exists && s.undecided == 0 {
		delete(g.partitions, p)
		g.stateBytes -= memory.SharePartition
	}
}

// Decide takes the outcome of a write. Those of one partition come in the order of the log.
func (g *Group) Decide(w Write, isDurable bool) {
	s := g.partitions[w.partition]
	s.undecided, s.isInDoubt, s.failed = s.undecided-1, !isDurable, nil
	switch {
	case isDurable:
		if g.set(s, w.next); w.endsSweeps {
			s.sweepKeys = 0
		}
	case s.isLarge():
		s.failed = new(w)
	}
	g.forgetIfVoid(w.partition, s)
}

// Remove ends the state of all partitions of the topics that are picked.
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
		writes = append(writes, g.endSweeps(g.begin(p, nil, tombstones...)))
	}
	return writes
}

func (g *Group) sortedPartitions() []Partition {
	return slices.SortedFunc(maps.Keys(g.partitions), Partition.Compare)
}
