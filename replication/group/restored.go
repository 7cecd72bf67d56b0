package group

import (
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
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

// firstElection is what a member keeps from its start until it knows a leader. The newest backup
// may hold an acknowledged entry that none of the restored disks knows to be committed. So the
// first vote after a start goes only to the newest log among the voters that can lead.
type firstElection struct {
	isOver bool
	// since is the tick after the first request for a vote; 0 before it.
	since tick
	last  map[MemberID]EntryID // of the other voters
}

// firstElectionTicks bounds the preference, in case that voter does not win. It leaves a reluctant
// member the time to stand more than once.
const firstElectionTicks = 2 * reluctanceTicks

// canLead reports whether a peer is a voter that could be elected now, and can be asked.
func (g *Group) canLead(id MemberID) bool {
	p := g.peers[id]
	return p != nil && p.isHere(g.now) && p.condition < Copying &&
		slices.Contains(g.marks.applied.voters(), id) && g.peerKind(id) == PeerCurrent
}

// askBeforeFirstVote asks a peer for its last entry. The request claims no loss of entries.
func (g *Group) askBeforeFirstVote(id MemberID) {
	f := &g.firstElection
	if g.raft.BasicStatus().Lead != raft.None || f.since > 0 && g.now >= f.since+firstElectionTicks {
		*f = firstElection{isOver: true}
	}
	if !f.isOver && g.health.lost < Outdated && g.canLead(id) {
		g.send(id, &LastEntryRequest{Last: math.MaxInt64})
	}
}

// noteLastEntry records a response. A member whose log is newer than a peer's stands at once,
// because the preferred leader may be refused.
func (g *Group) noteLastEntry(from MemberID, last EntryID) {
	f := &g.firstElection
	if f.isOver || !g.canLead(from) {
		return
	}
	if f.last == nil {
		f.last = map[MemberID]EntryID{}
	}
	_, isKnown := f.last[from]
	if f.last[from] = last; !isKnown && g.o.Prefers && last.isBefore(g.marks.idOf(g.marks.last())) &&
		g.now >= g.haste.until {
		g.hurry(0)
	}
}

// awaitsNewerLog reports whether a message asks for this member's first vote, while a third voter
// has a newer log than the candidate, or has not said yet what it has. A vote, unlike a pre-vote,
// is not requested again soon, so it is held.
func (g *Group) awaitsNewerLog(m *pb.Message) bool {
	f, t := &g.firstElection, m.GetType()
	if f.isOver || t != pb.MsgPreVote && t != pb.MsgVote || mutant.On(mutant.FirstVoteToAnyLog) {
		return false
	}
	if f.since == 0 {
		f.since = g.now + 1
	}
	candidate := EntryID{Term(m.GetLogTerm()), Index(m.GetIndex())}
	for _, id := range sortedKeys(g.peers) {
		switch last, isKnown := f.last[id]; {
		case id == MemberID(m.GetFrom()) || !g.canLead(id):
		case isKnown && candidate.isBefore(last):
			return true
		case !isKnown && g.now < f.since+witnessTicks:
			if t == pb.MsgVote {
				g.witnesses.held = appendBounded(g.witnesses.held, m, heldMax)
			}
			return true
		}
	}
	return false
}

// awaitsStartingVoters reports whether a new leader that cannot commit must keep its office. A
// voter stands aside until its broker has the current metadata, and until then it refuses the
// entries of partitions that it does not know. If the leader resigned, those voters would elect one
// of their own and discard the entries, which may have been acknowledged before their disks were
// restored.
func (g *Group) awaitsStartingVoters() bool {
	hasVoter := func(c Condition) bool {
		return slices.ContainsFunc(g.marks.applied.voters(), func(id MemberID) bool {
			p := g.peers[id]
			return p != nil && p.isHere(g.now) && p.condition == c
		})
	}
	return hasVoter(Aside) && !hasVoter(Full) && g.now >= g.health.unreadableUntil &&
		!mutant.On(mutant.NewestLogResigns)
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
