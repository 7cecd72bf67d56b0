package group

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// Raft guarantees that every leader has all committed entries. A majority whose disks were restored
// from backups breaks that, even if no peer has seen more of their Raft logs. Only a member that
// knows those entries to be committed can tell.

// candidateLacksCommit reports whether a message asks for the vote for a log that ends before an
// entry which a reachable peer has applied. That peer may be a learner, or outdated itself.
func (g *Group) candidateLacksCommit(m *pb.Message) bool {
	t := m.GetType()
	if t != pb.MsgPreVote && t != pb.MsgVote || mutant.On(mutant.VoteIgnoresCommit) {
		return false
	}
	for id, p := range g.peers {
		if p.isHere(g.now) && p.applied > Index(m.GetIndex()) && g.marks.applied.has(id) {
			return true
		}
	}
	return false
}

// leavesOtherHistory makes this member outdated, and says so, if the current leader has another
// entry in the place of one that is committed here. A term of 0 is not known.
func (g *Group) leavesOtherHistory(leader MemberID, theirs EntryID) bool {
	own := g.marks.termOf(theirs.Index)
	if theirs.Index > g.marks.commit || own == 0 || theirs.Term == 0 || own == theirs.Term ||
		mutant.On(mutant.OtherHistoryFollows) {
		return false
	}
	g.lose(Outdated, fmt.Errorf("entry %d is committed here in term %d, and member %d leads with"+
		" one of term %d: the other disks were restored from backups",
		theirs.Index, own, leader, theirs.Term))
	return true
}
