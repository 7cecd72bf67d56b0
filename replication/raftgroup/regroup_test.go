package raftgroup

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

func TestASuccessorNeedsTheReportedEntryOnItsDisk(t *testing.T) {
	markAt := func(term, index uint64, end Offset) *mark {
		return &mark{
			entry:  &pb.Entry{Term: &term, Index: &index},
			deltas: []partitionDelta{{partition: 1, to: Ends{end, 0}}},
		}
	}
	base, list := initialSnapshot([]MemberID{1}), []*mark{markAt(2, 2, 10), markAt(2, 3, 20), markAt(3, 4, 30)}
	compacted := base.clone()
	compacted.apply(list[0])
	compacted.apply(list[1])
	compacted.apply(&mark{entry: list[2].entry})
	for name, c := range map[string]struct {
		raftLog SourceRaftLog
		want    bool
	}{
		"the last entry":      {SourceRaftLog{1, Healthy, base, list[:2]}, true},
		"an earlier entry":    {SourceRaftLog{1, Healthy, base, list}, true},
		"a compacted entry":   {SourceRaftLog{1, Healthy, compacted, nil}, true},
		"a shorter log":       {SourceRaftLog{1, Healthy, base, list[:1]}, false},
		"another term":        {SourceRaftLog{1, Healthy, base, []*mark{list[0], markAt(3, 3, 20)}}, false},
		"another incarnation": {SourceRaftLog{2, Healthy, base, list}, false},
		"a stale disk":        {SourceRaftLog{1, StaleDisk, base, list}, false},
		"no Raft log":         {SourceRaftLog{}, false},
	} {
		positions, ok := (&Source{Member: 1, Last: EntryID{2, 3}, RaftLog: &c.raftLog}).positions()
		if ok != c.want || ok && positions[1].Ends != (Ends{20, 0}) {
			t.Errorf("%s: got %v, %v", name, positions, ok)
		}
	}
}
