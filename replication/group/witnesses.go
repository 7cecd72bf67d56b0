package group

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// A member may have started with a disk of yesterday, which has forgotten a vote. Only a peer that
// has seen more of it can tell, and the one that speaks first may be another. So a start waits for
// a word of each, before it takes part in an election or acknowledges a mark. Those that are away
// are not waited for long: the others must go on.

// witnesses are the members that have said nothing since the start.
type witnesses struct {
	unheard []MemberID
	// votes are the requests and answers that came meanwhile, heldVotesMax at most. To lose them would
	// cost an election timeout.
	votes []*pb.Message
}

const heldVotesMax = 2 * MembersMax

func (g *Group) awaitWitnesses() {
	if !mutant.On(mutant.WitnessesUnheard) {
		g.witnesses.unheard = without(g.marks.applied.all(), []MemberID{g.o.ID})
	}
}

// excuse stops waiting for one member.
func (w *witnesses) excuse(id MemberID) {
	w.unheard = slices.DeleteFunc(w.unheard, func(other MemberID) bool { return other == id })
}

// holdsBack says that Raft must not have a message now. A leader sends its marks again by itself.
func (w *witnesses) holdsBack(m *pb.Message) bool {
	t := m.GetType()
	if len(w.unheard) > 0 && (t == pb.MsgVote || t == pb.MsgVoteResp) {
		w.votes = appendBounded(w.votes, m, heldVotesMax)
		return true
	}
	return len(w.unheard) > 0 && (t == pb.MsgApp || t == pb.MsgSnap)
}

// releaseVotes gives Raft what was held back, once nobody is waited for.
func (g *Group) releaseVotes() {
	w := &g.witnesses
	if g.now >= witnessTicks {
		w.unheard = nil
	}
	if len(w.unheard) > 0 || g.health.lost >= Outdated {
		return
	}
	for _, m := range w.votes {
		g.step(m)
	}
	w.votes = nil
}
