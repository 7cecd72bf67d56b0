package raftgroup

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A forced recovery restarts a Raft group that has lost its quorum from one of the survivors, the
// members whose disks still exist. It compares the survivors by their records and not only by their
// marks, because disks restored from different backups may have used one term for different
// entries.
//
// The methods in this file must be called on the Raft goroutine. Their results are sent as JSON.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A position is a partition's end offsets plus its bounds, such as the log start offset. A replica
// is blank if it cannot rebuild its producer state, as after Replica.Reset. Conditions are ordered:
// Healthy < NotServing < DiskFull < ClockSkewed < Copying < Corrupt < StaleDisk < Removed. Copying
// means that the member is receiving a snapshot transfer.

// Summary describes a member for a forced recovery.
type Summary struct {
	Member    MemberID  `json:"Member"`
	Condition Condition `json:"Condition"`
	Term      Term      `json:"Term"`
	Leads     bool      `json:"Leads"`
	// Last and LastTerm identify the member's last entry.
	Last     Index `json:"Last"`
	LastTerm Term  `json:"LastTerm"`
	// Applied is the member's applied index.
	Applied Index `json:"Applied"`
	// Quorums has the voters, and during a joint change also the outgoing voters.
	Quorums [][]MemberID `json:"Quorums"`
	// HasPendingChange is true if the log has an unapplied change that adds a voter.
	HasPendingChange bool `json:"HasPendingChange"`
	// CanVote is true if the member can take part in an election and store new records.
	CanVote bool `json:"CanVote"`
	// The next three fields grade the member's logs from weakest to strongest, and each implies the
	// one before it.
	//
	// IsUsable is true if a leader can start from the logs: no replica is blank, and the member has
	// Raft entries or records. IsIntact is true if the logs also have the batches of all committed
	// marks, and the member is neither corrupt nor in a snapshot transfer. IsComplete is true if the
	// member can also vote and has no torn write, so that it still has everything that it has
	// acknowledged.
	IsUsable   bool `json:"IsUsable"`
	IsIntact   bool `json:"IsIntact"`
	IsComplete bool `json:"IsComplete"`
}

// Tail is a fingerprint of a log up to an end offset.
type Tail struct {
	End Offset `json:"End"`
	// Sum is a checksum of the last batch before End, or 0 if that batch is not available.
	Sum uint32 `json:"Sum"`
}

// PartitionTails describes the logs of one partition. Its arrays are indexed by progress.LogKind.
type PartitionTails struct {
	// Committed covers the records that the member knows to be committed. Newest covers the records
	// that it would keep as leader.
	Committed [2]Tail `json:"Committed"`
	Newest    [2]Tail `json:"Newest"`
	IsOffline bool    `json:"IsOffline"`
}

// Shortfall lists the partitions in which a member lacks records of another member.
type Shortfall struct {
	Partitions []PartitionID `json:"Partitions"`
	// IsCommitted is true if the other member knows some of those records to be committed.
	IsCommitted bool `json:"IsCommitted"`
}

// Summary describes this member.
func (g *Group) Summary() Summary {
	l, status := &g.marks, g.Status()
	s := Summary{
		Member: g.o.ID, Condition: g.condition(), Term: l.term, Leads: g.leader.leads, Last: l.last(),
		LastTerm: l.termOf(l.last()), Quorums: [][]MemberID{l.applied.voters()},
		Applied:          l.applied.index,
		HasPendingChange: slices.ContainsFunc(l.after(l.applied.index), addsVoter),
	}
	if l.applied.isJoint() {
		s.Quorums = append(s.Quorums, memberIDs(l.applied.members.VotersOutgoing))
	}
	hasRecords, isBlank := false, false
	for _, id := range g.o.Host.Partitions() {
		if r := g.onlineReplica(id); r != nil {
			hasRecords, isBlank = hasRecords || endsOf(r) != Ends{}, isBlank || r.IsBlank()
		}
	}
	keep := g.lastWithBatchesFast()
	s.CanVote = s.Condition < Corrupt && len(status.AwaitsVoters) == 0
	s.IsUsable = !isBlank && (l.last() > 0 || hasRecords)
	s.IsIntact = s.IsUsable && keep >= l.commit && g.copying == 0 && s.Condition != Corrupt
	s.IsComplete = s.IsIntact && s.CanVote && g.torn == nil
	return s
}

// onlineReplica returns nil for a partition whose logs cannot be used.
func (g *Group) onlineReplica(id PartitionID) Replica {
	if g.o.Host.IsOffline(id) {
		return nil
	}
	return g.o.Host.Replica(id)
}

// lastWithBatchesFast is lastWithBatches with a fast path for the usual case that no data is
// missing.
func (g *Group) lastWithBatchesFast() Index {
	for id, at := range g.marks.newest {
		r := g.onlineReplica(id)
		if !g.skipsPartition(id) && (r == nil || r.IsBlank() || !endsOf(r).Covers(at.Ends)) {
			keep, _ := g.lastWithBatches()
			return keep
		}
	}
	return g.marks.last()
}

// storedPositions returns the positions at index upTo, limited to the data that the logs actually
// have. A member that lacks committed batches keeps as much of each partition as it can. Where a
// snapshot transfer is in progress (g.copying > 0), or the producer snapshot is ahead of the marks,
// the logs hold committed batches that no local mark covers, so their real end offsets are used.
func (g *Group) storedPositions(upTo Index) map[PartitionID]Position {
	l, from := &g.marks, g.marks.base
	if keep := g.lastWithBatchesFast(); keep >= l.commit {
		from, upTo = l.applied, min(upTo, keep)
	}
	stored := maps.Clone(from.positions)
	for _, m := range l.after(from.index)[:upTo-from.index] {
		covered := slices.DeleteFunc(slices.Clone(m.deltas), func(s partitionDelta) bool {
			r := g.onlineReplica(s.partition)
			return r != nil && !endsOf(r).Covers(s.to)
		})
		(&mark{deltas: covered}).applyTo(stored)
	}
	maps.DeleteFunc(stored, func(id PartitionID, _ Position) bool { return g.o.Host.IsDeleted(id) })
	for _, id := range g.o.Host.Partitions() {
		switch r, at := g.onlineReplica(id), stored[id]; {
		case r == nil:
		case !endsOf(r).Covers(at.Ends):
			stored[id] = Position{Ends: endsOf(r)} // The bounds may lie beyond the logs.
		case g.copying > 0 || !at.Ends.Covers(r.SnapshotEnds()):
			stored[id] = Position{Ends: endsOf(r), Bounds: at.Bounds}
		}
	}
	return stored
}

// Tails describes the logs of all partitions that have records.
func (g *Group) Tails() map[PartitionID]PartitionTails {
	committed, all := g.storedPositions(g.marks.commit), map[PartitionID]PartitionTails{}
	for id, at := range g.storedPositions(g.marks.last()) {
		r := g.onlineReplica(id)
		known := committed[id].Ends
		if r != nil && known == endsOf(r) && !known.Covers(r.SnapshotEnds()) {
			known = r.SnapshotEnds() // A snapshot transfer has emptied the logs.
		}
		all[id] = PartitionTails{
			Committed: tailsAt(r, known), Newest: tailsAt(r, at.Ends), IsOffline: r == nil,
		}
	}
	return all
}

// Shortfall compares this member's logs with the Tails of another member.
func (g *Group) Shortfall(other map[PartitionID]PartitionTails) (s Shortfall) {
	stored := g.storedPositions(g.marks.last())
	has := func(id PartitionID, tails [2]Tail) bool {
		r, ends := g.onlineReplica(id), Ends{tails[0].End, tails[1].End}
		if r == nil || !stored[id].Ends.Covers(ends) {
			return ends == Ends{}
		}
		for kind, own := range tailsAt(r, ends) {
			if own.Sum != tails[kind].Sum && own.Sum != 0 && tails[kind].Sum != 0 {
				return false
			}
		}
		return true
	}
	for _, id := range sortedKeys(other) {
		if h := other[id]; !g.o.Host.IsDeleted(id) && !(has(id, h.Newest) && has(id, h.Committed)) {
			s.Partitions = append(s.Partitions, id)
			s.IsCommitted = s.IsCommitted || !has(id, h.Committed)
		}
	}
	return s
}

// tailsAt returns the fingerprints of r's logs up to ends. r may be nil.
func tailsAt(r Replica, ends Ends) (tails [2]Tail) {
	for _, kind := range kinds {
		tails[kind].End = ends[kind]
		if r != nil {
			tails[kind].Sum = batchSum(r.Log(kind), ends[kind]-1)
		}
	}
	return tails
}

// batchSum returns a checksum of the batch that holds an offset. It returns 0 if retention or
// compaction may have changed that batch, or if the batch cannot be read.
func batchSum(l *log.Log, offset Offset) (sum uint32) {
	if l == nil || offset < droppedBelow(l) {
		return 0
	}
	_ = l.Headers(offset, offset+1, func(h batch.Batch, _ int) error {
		p := appendNumbers(nil, uint64(h.BaseOffset()), uint64(h.LeaderEpoch()))
		sum = crc32.ChecksumIEEE(binary.BigEndian.AppendUint32(p, h.CRC())) | 1
		return nil
	})
	return sum
}
