package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A corrupt voter cannot store batches. If the intact voters are not a quorum, the Raft group could
// not even commit the membership change that replaces that voter. The Raft leader then uses corrupt
// voters as tiebreakers: it sends them marks (Raft entries, which hold only the partitions' end
// offsets) without the batches, and counts their acknowledgements. A tiebreaker thus completes a
// quorum. It has nothing to do with tied elections.
//
// A record committed in this way could have only one copy. The Raft leader therefore keeps its
// partitions in the follower role (leaderState.leads is false), in which they reject produce
// requests, until a quorum of intact voters has all batches again.

// tiebreak is the state for using tiebreakers or acting as one.
type tiebreak struct {
	// allowedAt is when the leader may begin to use tiebreakers. The delay lets a repair come first.
	allowedAt tick
	// usedInTerm is the last term in which this member used tiebreakers as the leader.
	usedInTerm Term
	// lacksBatches is set once this member has stored marks without their batches. It can then only be
	// replaced, not repaired.
	lacksBatches bool
	// leader is the sender of the last heartbeat, valid until leaderUntil. A StaleDisk member tracks
	// it here because it passes no messages to Raft.
	leader      MemberID
	leaderUntil tick
}

// isFaulty reports whether a member is Corrupt or worse, that is, Corrupt, StaleDisk or Removed.
// All other members count as intact.
func (g *Group) isFaulty(id MemberID) bool {
	if id == g.o.ID {
		return g.health.fault >= Corrupt
	}
	p := g.peers[id]
	return p != nil && p.condition >= Corrupt
}

func (g *Group) isReachable(id MemberID) bool { return id == g.o.ID || g.peer(id).isAlive(g.now) }

// knownMembers returns the applied configuration. A member that has lost its Raft log has none, and
// uses the desired voters instead.
func (g *Group) knownMembers() *RaftSnapshot {
	if g.isStaleWithoutVoters() && g.desired != nil {
		return initialSnapshot(g.desired.voters)
	}
	return g.marks.applied
}

// needsTiebreakers reports whether a quorum needs corrupt voters and a membership change would fix
// that. If an intact voter is merely down, the Raft group waits for it.
func (g *Group) needsTiebreakers() bool {
	applied := g.knownMembers()
	isIntact := func(id MemberID) bool { return !g.isFaulty(id) }
	if !slices.ContainsFunc(applied.all(), g.isFaulty) ||
		applied.hasQuorum(func(id MemberID) bool { return isIntact(id) && g.isReachable(id) }) {
		return false
	}
	isChangeDue := applied.isJoint() ||
		g.desired != nil && !slices.Equal(g.desired.voters, applied.voters())
	return isChangeDue || !applied.hasQuorum(isIntact)
}

// tickTiebreak postpones the use of tiebreakers while they are not needed. Once they have been
// needed for silenceTicks, it makes the partitions stop accepting writes.
//
// resign itself keeps the Raft leadership. But partitions lead at most once per term, so Group.lead
// then steps down, and the winner of the next election continues with tiebreakers.
func (g *Group) tickTiebreak() {
	if !g.needsTiebreakers() {
		g.tiebreak.allowedAt = g.now + silenceTicks
	} else if g.now >= g.tiebreak.allowedAt {
		g.resign("the intact voters are not a quorum")
	}
}

// usesTiebreakers reports whether this member, as Raft leader, sends marks to corrupt members and
// counts their acknowledgements. Tiebreakers are never used while the leader's partitions accept
// writes.
func (g *Group) usesTiebreakers() bool { return g.now >= g.tiebreak.allowedAt && !g.leader.leads }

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
	if Index(m.GetIndex())+Index(len(m.GetEntries())) > g.durable {
		return
	}
	g.tiebreak.usedInTerm = Term(m.GetTerm())
	if m.GetType() == pb.MsgSnap {
		g.peer(to).copyingUntil = g.now + silenceTicks
	}
	g.send(to, &Raft{Message: m, Batches: make([]MarkBatches, len(m.GetEntries()))})
}

// hasIntactQuorum reports whether a quorum has the batches of all committed marks. A commit implies
// that, unless tiebreakers were used in this term.
func (g *Group) hasIntactQuorum(term Term) bool {
	if g.tiebreak.usedInTerm != term {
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
func (g *Group) installAsTiebreaker(snapshot *RaftSnapshot) error {
	if !g.lacks(snapshot.index, snapshot.term()) || !snapshot.has(g.o.ID) {
		return nil
	}
	if !g.isIdle() {
		return errLater
	}
	g.tiebreak.lacksBatches, g.fetch.snapshot = true, snapshot
	return g.installSnapshot()
}

// isDispensable reports whether this corrupt or stale member can drop its replica although the
// intact voters are not a quorum. That is safe if all of the following hold:
//  1. Another member is the Raft leader, and its condition lets its partitions lead: it is Healthy,
//     NotServing or DiskFull.
//  2. The configuration is not joint.
//  3. A quorum without this member is alive and has applied neededIndex. For a corrupt member that
//     is its applied index, which must be in the current term. For a stale member it is its last
//     index.
//  4. Each voter of that quorum can acknowledge the change that replaces this member. It either
//     stores batches (its condition is better than Copying), or is corrupt and can act as a
//     tiebreaker. That excludes a corrupt voter that is already being replaced.
//
// For example, if A is intact and B and C are corrupt, A and the tiebreaker C can replace B.
func (g *Group) isDispensable() bool {
	status, applied := g.raft.BasicStatus(), g.knownMembers()
	leader, neededIndex := MemberID(0), applied.index
	switch {
	case g.health.fault == Corrupt && applied.term() == Term(status.GetTerm()):
		leader = MemberID(status.Lead)
	case g.health.fault == StaleDisk && g.now < g.tiebreak.leaderUntil:
		leader, neededIndex = g.tiebreak.leader, g.marks.last()
	}
	if g.now < g.tiebreak.allowedAt || leader == 0 || leader == g.o.ID ||
		g.peer(leader).condition >= ClockSkewed || applied.isJoint() {
		return false
	}
	return applied.hasQuorum(func(id MemberID) bool {
		p := g.peers[id]
		return p != nil && p.isAlive(g.now) && p.applied >= neededIndex &&
			(p.condition < Copying || p.condition == Corrupt && !g.isGone(id))
	})
}
