package group

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// RecordInfo is a decoded Raft log record for inspection tools. FORMAT.md describes its fields.
type Written struct {
	Member, Vote                 MemberID
	Term                         Term
	Commit, Whole, Copying, Keep Index
	Lost                         Condition
	Marks                        []WrittenMark
	// Snapshot replaces all marks up to its index. It is nil if the record has no snapshot.
	State *WrittenMark
}

// MarkInfo describes a mark or a Raft snapshot.
type WrittenMark struct {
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
func InspectRecord(b batch.Batch) (*Written, error) {
	stored, _, err := batch.ParseRecord(b.Records())
	if err != nil {
		return nil, err
	}
	r, err := decodeRecord(stored.Value)
	if err != nil {
		return nil, err
	}
	w := &Written{
		Member: r.member, Vote: r.vote, Term: r.term, Commit: r.commit, Whole: r.durable,
		Copying: r.copying, Keep: r.keep, Lost: r.fault,
	}
	for _, e := range r.entries {
		m, err := decodeMark(e)
		if err != nil {
			return nil, err
		}
		to := WrittenMark{Index: m.index(), Term: m.term()}
		for i := range m.deltas {
			to.Ends = append(to.Ends, PartitionEnds{m.deltas[i].partition, m.deltas[i].to})
		}
		w.Marks = append(w.Marks, to)
	}
	if s := r.base; s != nil {
		w.State = &WrittenMark{Index: s.index}
		if n := len(s.terms); n > 0 {
			w.State.Term = s.terms[n-1].term
		}
		for _, id := range slices.Sorted(maps.Keys(s.positions)) {
			w.State.Ends = append(w.State.Ends, PartitionEnds{id, s.positions[id].Ends})
		}
	}
	return w, nil
}
