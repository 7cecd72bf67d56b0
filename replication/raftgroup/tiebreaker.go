package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// A corrupt voter cannot store batches. If the intact voters are not a quorum, the Raft group could
// not even commit the membership change that replaces it. The leader then uses corrupt voters as
// tiebreakers: it sends them marks without batches and counts their acknowledgements. Its
// partitions do not lead meanwhile, so no produce request succeeds until a quorum of intact voters
// has all batches again.

// tiebreak is the state for using tiebreakers or acting as one.
type tiebreak struct {
	// from is when the leader may begin to use tiebreakers. The delay lets a repair come first.
	from tick
	// usedIn is the last term in which this member used tiebreakers as the leader.
	usedIn Term
	// lacksBatches is set once this member has stored marks without their batches. It can then only be
	// replaced, not repaired.
	lacksBatches bool
	// leader is the sender of the last heartbeat, valid until leaderUntil. A StaleDisk member tracks
	// it here because it passes no messages to Raft.
	leader      MemberID
	leaderUntil tick
}

func (g *Group) isFaulty(id MemberID) bool {
	if id == g.o.ID {
		return g.health.fault >= Corrupt
	}
	return g.peer(id).condition >= Corrupt
}

func (g *Group) isReachable(id MemberID) bool { return id == g.o.ID || g.peer(id).isAlive(g.now) }

// needsTiebreakers reports whether a quorum needs corrupt voters and a membership change would fix
// that. If an intact voter is merely down, the Raft group waits for it.
func (g *Group) needsTiebreakers() bool {
	s := g.marks.applied
	isIntact := func(id MemberID) bool { return !g.isFaulty(id) }
	if !slices.ContainsFunc(s.all(), g.isFaulty) ||
		s.hasQuorum(func(id MemberID) bool { return isIntact(id) && g.isReachable(id) }) {
		return false
	}
	isChangeDue := s.isJoint() || g.desired != nil && !slices.Equal(g.desired.voters, s.voters())
	return isChangeDue || !s.hasQuorum(isIntact)
}

func (g *Group) tickTiebreak() {
	if !g.needsTiebreakers() || mutant.On(mutant.NoTiebreakers) {
		g.tiebreak.from = g.now + silenceTicks
	} else if g.now >= g.tiebreak.from {
		g.resign("the intact voters are not a quorum")
	}
}

// usesTiebreakers reports whether the leader sends marks to corrupt members and counts their
// acknowledgements.
func (g *Group) usesTiebreakers() bool { return g.now >= g.tiebreak.from && !g.leader.leads }

// sendToTiebreaker sends an append or snapshot message to a corrupt member if tiebreakers are in
// use.
func (g *Group) sendToTiebreaker(m *pb.Message) {
	to := MemberID(m.GetTo())
	if !g.usesTiebreakers() || g.peer(to).condition != Corrupt {
		return
	}
	// Send only synced marks. The leader may be the only intact voter, and if it lost a mark in a
	// crash, a tiebreaker with that mark would never vote for it again. Raft retries after a
	// heartbeat.
	if Index(m.GetIndex())+Index(len(m.GetEntries())) > g.durable &&
		!mutant.On(mutant.TiebreakerAhead) {
		return
	}
	if g.tiebreak.usedIn = Term(m.GetTerm()); m.GetType() == pb.MsgSnap {
		g.peer(to).copyingUntil = g.now + silenceTicks
	}
	g.send(to, &Raft{Message: m, Batches: make([]MarkBatches, len(m.GetEntries()))})
}

// hasIntactQuorum reports whether a quorum has the batches of all committed marks. A commit implies
// that, unless tiebreakers were used in this term.
func (g *Group) hasIntactQuorum(term Term) bool {
	if g.tiebreak.usedIn != term || mutant.On(mutant.TiebreakersHoldBytes) {
		return true
	}
	var complete []MemberID
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if Index(p.Match) >= g.marks.last() && !g.isFaulty(MemberID(id)) {
			complete = append(complete, MemberID(id))
		}
	})
	return g.marks.applied.hasQuorum(func(id MemberID) bool { return slices.Contains(complete, id) })
}

// acceptsAsTiebreaker reports whether this member is corrupt and the leader has deliberately sent m
// without batches.
func (g *Group) acceptsAsTiebreaker(m *Raft) bool {
	return g.health.fault == Corrupt &&
		!slices.ContainsFunc(m.Batches, func(b MarkBatches) bool { return len(b) > 0 })
}

// installAsTiebreaker installs a snapshot without fetching its batches.
func (g *Group) installAsTiebreaker(s *RaftSnapshot) error {
	if !g.lacks(s.index, s.term()) || !s.has(g.o.ID) {
		return nil
	}
	if !g.isIdle() {
		return errLater
	}
	g.tiebreak.lacksBatches, g.fetch.snapshot = true, s
	return g.installSnapshot()
}

// isDispensable reports whether this corrupt or stale member can drop its replica although the
// intact voters are not a quorum. That is safe once an intact leader has committed with a quorum
// that does not need this member.
func (g *Group) isDispensable() bool {
	status, s := g.raft.BasicStatus(), g.marks.applied
	leader, needed := MemberID(0), s.index
	switch {
	case g.health.fault == Corrupt && s.term() == Term(status.GetTerm()):
		leader = MemberID(status.Lead)
	case g.health.fault == StaleDisk && g.now < g.tiebreak.leaderUntil &&
		!mutant.On(mutant.OutdatedIndispensable):
		leader, needed = g.tiebreak.leader, g.marks.last()
	}
	if g.now < g.tiebreak.from || leader == 0 || leader == g.o.ID ||
		g.peer(leader).condition >= ClockSkewed || s.isJoint() {
		return false
	}
	return s.hasQuorum(func(id MemberID) bool {
		p := g.peers[id]
		return p != nil && p.isAlive(g.now) && p.applied >= needed &&
			(p.condition < Copying || p.condition == Corrupt && g.peerKind(id) == PeerCurrent)
	})
}
