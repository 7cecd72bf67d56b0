package topology

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// The voters were restored from backups, and none was detected as stale. Broker 4 is a learner.
func TestAGroupIsImpairedIfOnlyALearnerHasACommittedEntry(t *testing.T) {
	c := &Survey{brokers: map[int32]*Inventory{}}
	s := &StuckGroup{ReplicaGroup: &metadata.ReplicaGroup{}, Summaries: map[int32]*raftgroup.Summary{}}
	for node := int32(1); node <= 4; node++ {
		s.Members, c.brokers[node] = append(s.Members, metadata.Member{Node: node, Incarnation: 1}), &Inventory{}
	}
	ids := MemberIDs(s.Members)
	for i, member := range s.Members {
		s.Summaries[member.Node] = &raftgroup.Summary{
			Member: ids[i], Last: 27, Applied: 27, Quorums: [][]raftgroup.MemberID{ids[:3]}, CanVote: true, IsUsable: true,
		}
	}
	s.Summaries[4].Last = 28
	if c.isImpaired(s) {
		t.Error("an entry that is not committed calls for a recovery")
	}
	s.Summaries[4].Applied = 28
	if !c.isImpaired(s) {
		t.Error("the voters lack a committed entry, but the group is not impaired")
	}
}
