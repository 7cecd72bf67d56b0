package raftgroup

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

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
	w := &RecordInfo{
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
		w.Marks = append(w.Marks, to)
	}
	if s := r.base; s != nil {
		w.Snapshot = &MarkInfo{Index: s.index}
		if n := len(s.terms); n > 0 {
			w.Snapshot.Term = s.terms[n-1].term
		}
		for _, id := range slices.Sorted(maps.Keys(s.positions)) {
			w.Snapshot.Ends = append(w.Snapshot.Ends, PartitionEnds{id, s.positions[id].Ends})
		}
	}
	return w, nil
}
