package raftgroup

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file decodes the Raft log for tools. A mark is a Raft entry that holds the new end offsets
// of some partitions, but not their batches.

// RecordInfo is a decoded Raft log record for inspection tools. FORMAT.md describes its fields.
type RecordInfo struct {
	Member, Vote                   MemberID
	Term                           Term
	Commit, Durable, Copying, Keep Index
	Fault                          Condition
	Marks                          []MarkInfo
	// Snapshot replaces all marks up to its index. It is nil if the record has no snapshot.
	Snapshot *MarkInfo
}

// MarkInfo describes a mark or a Raft snapshot.
type MarkInfo struct {
	Index Index
	Term  Term
	Ends  []PartitionEnds
}

// PartitionEnds holds the end offsets of a partition's logs.
type PartitionEnds struct {
	Partition PartitionID
	Ends      Ends
}

// InspectRecord decodes a batch of a Raft log.
func InspectRecord(b batch.Batch) (*RecordInfo, error) {
	stored, _, err := batch.ParseRecord(b.Records())
	if err != nil {
		return nil, err
	}
	r, err := decodeRecord(stored.Value)
	if err != nil {
		return nil, err
	}
	info := &RecordInfo{
		Member: r.member, Vote: r.vote, Term: r.term, Commit: r.commit, Durable: r.durable,
		Copying: r.copying, Keep: r.keep, Fault: r.fault,
	}
	for _, e := range r.entries {
		m, err := decodeMark(e)
		if err != nil {
			return nil, err
		}
		to := MarkInfo{Index: m.index(), Term: m.term()}
		for i := range m.deltas {
			to.Ends = append(to.Ends, PartitionEnds{m.deltas[i].partition, m.deltas[i].to})
		}
		info.Marks = append(info.Marks, to)
	}
	if s := r.base; s != nil {
		info.Snapshot = &MarkInfo{Index: s.index}
		if n := len(s.terms); n > 0 {
			info.Snapshot.Term = s.terms[n-1].term
		}
		for _, id := range slices.Sorted(maps.Keys(s.positions)) {
			info.Snapshot.Ends = append(info.Snapshot.Ends, PartitionEnds{id, s.positions[id].Ends})
		}
	}
	return info, nil
}
