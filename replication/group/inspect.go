package group

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Written is a record of a member's own log, for tools. FORMAT.md says what the fields mean.
type Written struct {
	Member, Vote                 MemberID
	Term                         Term
	Commit, Whole, Copying, Keep Index
	Lost                         Condition
	Marks                        []WrittenMark
	// State stands for all marks up to its index; nil if the record has none.
	State *WrittenMark
}

// WrittenMark is a mark, or a state.
type WrittenMark struct {
	Index Index
	Term  Term
	Ends  []PartitionEnds
}

// PartitionEnds is where the logs of a partition end.
type PartitionEnds struct {
	Partition PartitionID
	Ends      Ends
}

// InspectRecord decodes a batch of an own log.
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
		Member: r.member, Vote: r.vote, Term: r.term, Commit: r.commit, Whole: r.whole,
		Copying: r.copying, Keep: r.keep, Lost: r.lost,
	}
	for _, e := range r.entries {
		m, err := decodeMark(e)
		if err != nil {
			return nil, err
		}
		to := WrittenMark{Index: m.index(), Term: m.term()}
		for i := range m.steps {
			to.Ends = append(to.Ends, PartitionEnds{m.steps[i].partition, m.steps[i].to})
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
