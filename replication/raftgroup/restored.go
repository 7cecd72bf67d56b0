package raftgroup

import (
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Raft guarantees that every leader has all committed entries. A majority whose disks were restored
// from backups breaks that guarantee, because it can elect a leader that lacks some. The comparison
// of Raft log lengths (Message.Seen) misses this if no peer remembers longer logs. Only a member
// that knows the lost entries to be committed can then detect it.
//
// Conditions are ordered: Healthy < NotServing < DiskFull < ClockSkewed < Copying < Corrupt <
// StaleDisk < Removed.

// candidateLacksCommit reports whether m is a vote request from a candidate whose log ends before
// an entry that a live peer has applied. That peer may be a learner or have a stale disk itself.
func (g *Group) candidateLacksCommit(m *pb.Message) bool {
	t := m.GetType()
	if t != pb.MsgPreVote && t != pb.MsgVote {
		return false
	}
	for id, p := range g.peers {
		if p.isAlive(g.now) && p.applied > Index(m.GetIndex()) && g.marks.applied.has(id) {
			return true
		}
	}
	return false
}

// firstElection is the state of a member from startup until it knows a leader. The newest backup
// may hold an acknowledged entry that none of the restored disks knows to be committed. The first
// vote after startup therefore goes only to the most up-to-date log among the voters that can lead.
type firstElection struct {
	isOver bool
	// since is the tick after the first request for a vote; 0 before it.
	since tick
	last  map[MemberID]EntryID // last entry of each other voter
}

// firstElectionTicks limits how long that restriction lasts, in case the best voter does not win.
// It gives a member that delays its campaign time for more than one attempt.
const firstElectionTicks = 2 * campaignDelayTicks

// canLead reports whether a peer is an electable voter.
func (g *Group) canLead(id MemberID) bool {
	p := g.peers[id]
	return p != nil && p.isAlive(g.now) && p.condition < Copying &&
		slices.Contains(g.marks.applied.voters(), id) && !g.isGone(id)
}

// askBeforeFirstVote asks a peer for its last entry. The request sets Last to math.MaxInt64, which
// means that this member has lost no entries.
func (g *Group) askBeforeFirstVote(id MemberID) {
	f := &g.firstElection
	if g.raft.BasicStatus().Lead != raft.None || f.since > 0 && g.now >= f.since+firstElectionTicks {
		*f = firstElection{isOver: true}
	}
	if !f.isOver && g.health.fault < StaleDisk && g.canLead(id) {
		g.send(id, &LastEntryRequest{Last: math.MaxInt64})
	}
}

// recordLastEntry records a peer's last entry. If the local log is more up to date, the member
// campaigns early, because the preferred leader may be denied votes.
func (g *Group) recordLastEntry(from MemberID, last EntryID) {
	f := &g.firstElection
	if f.isOver || !g.canLead(from) {
		return
	}
	if f.last == nil {
		f.last = map[MemberID]EntryID{}
	}
	_, isKnown := f.last[from]
	f.last[from] = last
	if !isKnown && g.o.PreferLeaders &&
		last.isBefore(g.marks.idOf(g.marks.last())) &&
		g.now >= g.campaign.until {
		g.scheduleCampaign(0)
	}
}

// awaitsNewerLog reports whether m must not get this member's first vote, because a third voter has
// a newer log than the candidate or has not reported its log yet. In the second case a MsgVote is
// held for later, because unlike a pre-vote it is not retried soon.
func (g *Group) awaitsNewerLog(m *pb.Message) bool {
	f, t := &g.firstElection, m.GetType()
	if f.isOver || t != pb.MsgPreVote && t != pb.MsgVote {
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
		case !isKnown && g.now < f.since+barrierTicks:
			if t == pb.MsgVote {
				g.barrier.held = appendBounded(g.barrier.held, m, heldMax)
			}
			return true
		}
	}
	return false
}

// awaitsStartingVoters reports whether a new leader must stay although it cannot commit. A voter is
// NotServing until its broker has the current metadata, and until then it rejects entries for
// unknown partitions. If the leader stepped down, those voters would elect one of themselves and
// discard the entries, which may have been acknowledged before their disks were restored.
func (g *Group) awaitsStartingVoters() bool {
	hasVoter := func(c Condition) bool {
		return slices.ContainsFunc(g.marks.applied.voters(), func(id MemberID) bool {
			p := g.peers[id]
			return p != nil && p.isAlive(g.now) && p.condition == c
		})
	}
	return hasVoter(NotServing) && !hasVoter(DiskFull) && g.now >= g.health.unreadableUntil
}

// detectDivergence reports whether the leader's entry conflicts with a locally committed entry, and
// if so marks this member StaleDisk. A term of 0 means unknown.
func (g *Group) detectDivergence(leader MemberID, theirs EntryID) bool {
	own := g.marks.termOf(theirs.Index)
	if theirs.Index > g.marks.commit || own == 0 || theirs.Term == 0 || own == theirs.Term {
		return false
	}
	g.setFault(StaleDisk,
		fmt.Errorf("entry %d is committed locally in term %d, but leader %d has it in "+
			"term %d: the other disks were restored from copies",
			theirs.Index, own, leader, theirs.Term))
	return true
}
