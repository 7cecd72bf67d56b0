package group

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// A damaged voter cannot store the bytes of marks. If the intact voters are no majority, the group
// could not even commit the membership change that replaces it. In that case the leader uses the
// damaged voters as tiebreakers: it sends them marks without bytes, and counts their
// acknowledgements. Its partitions do not lead meanwhile, so no producer is acknowledged until a
// majority of intact voters has all bytes again.

// tiebreak is a member's state for that.
type tiebreak struct {
	// from is when the leader may begin to use tiebreakers. The delay lets a repair come first.
	from tick
	// usedIn is the last term in which this member has used them as the leader.
	usedIn Term
	// lacksBytes says that this member has stored marks without their bytes. It can only be replaced.
	lacksBytes bool
	// leader has sent the last heartbeat to this outdated member, whose Raft hears nothing. That
	// counts until leaderUntil.
	leader      MemberID
	leaderUntil tick
}

func (g *Group) isDamaged(id MemberID) bool {
	if id == g.o.ID {
		return g.health.lost >= Damaged
	}
	return g.peer(id).condition >= Damaged
}

func (g *Group) isReachable(id MemberID) bool { return id == g.o.ID || g.peer(id).isHere(g.now) }

// needsTiebreakers reports whether only damaged voters can complete a quorum, and a membership
// change is the way out. If an intact voter is merely down, the group waits for it.
func (g *Group) needsTiebreakers() bool {
	s := g.marks.applied
	isIntact := func(id MemberID) bool { return !g.isDamaged(id) }
	if !slices.ContainsFunc(s.all(), g.isDamaged) ||
		s.hasQuorum(func(id MemberID) bool { return isIntact(id) && g.isReachable(id) }) {
		return false
	}
	isChangeDue := s.isJoint() || g.wanted != nil && !slices.Equal(g.wanted.voters, s.voters())
	return isChangeDue || !s.hasQuorum(isIntact)
}

func (g *Group) tickTiebreak() {
	if !g.needsTiebreakers() || mutant.On(mutant.NoTiebreakers) {
		g.tiebreak.from = g.now + silenceTicks
	} else if g.now >= g.tiebreak.from {
		g.resign("its intact voters are no majority")
	}
}

// usesTiebreakers reports whether the leader sends marks to damaged members, and counts them.
func (g *Group) usesTiebreakers() bool { return g.now >= g.tiebreak.from && !g.leader.leads }

// sendToTiebreaker sends a leader's append or snapshot message to a damaged member, if it is
// needed.
func (g *Group) sendToTiebreaker(m *pb.Message) {
	to := MemberID(m.GetTo())
	if !g.usesTiebreakers() || g.peer(to).condition != Damaged {
		return
	}
	// The leader may be the only intact voter. If a crash took a mark from it that a tiebreaker has,
	// that tiebreaker would never vote for it again. Raft repeats the message after a heartbeat.
	if Index(m.GetIndex())+Index(len(m.GetEntries())) > g.whole && !mutant.On(mutant.TiebreakerAhead) {
		return
	}
	if g.tiebreak.usedIn = Term(m.GetTerm()); m.GetType() == pb.MsgSnap {
		g.peer(to).copiesUntil = g.now + silenceTicks
	}
	g.send(to, &Raft{Message: m, Bytes: make([]MarkBytes, len(m.GetEntries()))})
}

// hasIntactQuorum reports whether a majority has the bytes of all committed marks. A commit proves
// that, unless tiebreakers have taken part in this term.
func (g *Group) hasIntactQuorum(term Term) bool {
	if g.tiebreak.usedIn != term || mutant.On(mutant.TiebreakersHoldBytes) {
		return true
	}
	var complete []MemberID
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if Index(p.Match) >= g.marks.last() && !g.isDamaged(MemberID(id)) {
			complete = append(complete, MemberID(id))
		}
	})
	return g.marks.applied.hasQuorum(func(id MemberID) bool { return slices.Contains(complete, id) })
}

// acceptsAsTiebreaker reports whether this member is damaged, and a leader has deliberately sent it
// a message without bytes.
func (g *Group) acceptsAsTiebreaker(m *Raft) bool {
	return g.health.lost == Damaged &&
		!slices.ContainsFunc(m.Bytes, func(b MarkBytes) bool { return len(b) > 0 })
}

// takeStateAsTiebreaker replaces all marks by an offered state, without copying its bytes.
func (g *Group) takeStateAsTiebreaker(s *State) error {
	if !g.lacks(s.index, s.term()) || !s.has(g.o.ID) {
		return nil
	}
	if !g.isQuiet() {
		return errLater
	}
	g.tiebreak.lacksBytes, g.fetch.offer = true, s
	return g.installOffer()
}

// isDispensable reports whether this damaged or outdated member can drop its replica although the
// intact voters are no majority: an intact leader has committed with a quorum that does not need
// this member.
func (g *Group) isDispensable() bool {
	status, s := g.raft.BasicStatus(), g.marks.applied
	leader, needed := MemberID(0), s.index
	switch {
	case g.health.lost == Damaged && s.term() == Term(status.GetTerm()):
		leader = MemberID(status.Lead)
	case g.health.lost == Outdated && g.now < g.tiebreak.leaderUntil &&
		!mutant.On(mutant.OutdatedIndispensable):
		leader, needed = g.tiebreak.leader, g.marks.last()
	}
	if g.now < g.tiebreak.from || leader == 0 || leader == g.o.ID ||
		g.peer(leader).condition >= ClockOff || s.isJoint() {
		return false
	}
	return s.hasQuorum(func(id MemberID) bool {
		p := g.peers[id]
		return p != nil && p.isHere(g.now) && p.applied >= needed &&
			(p.condition < Copying || p.condition == Damaged && g.peerKind(id) == PeerCurrent)
	})
}
