package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// Standing is what a member would tell its leader in response to a heartbeat. Any goroutine can
// read it without waiting for the Raft goroutine, so one message can carry the standings of many
// Raft groups, and a broker other than the leader can count them. The zero value confirms nothing.
type Standing struct {
	Member MemberID
	// Term is the term whose leader the member accepts. It has cast no vote in a later one.
	Term Term
	// Voters is set only while the member's partitions lead, and not in a joint configuration.
	Voters []MemberID
}

// Standing returns the member's current standing. Its slice must not be modified.
func (g *Group) Standing() Standing {
	if s := g.mailbox.standing.Load(); s != nil {
		return *s
	}
	return Standing{}
}

// IsConfirmedBy reports whether s is the standing of a leader, and all includes a quorum in its
// term. As with a read index, no later leader had then been elected when the first of these
// standings was read.
func (s Standing) IsConfirmedBy(all []Standing) bool {
	return isMajority(s.Voters, func(voter MemberID) bool {
		return slices.ContainsFunc(all, func(other Standing) bool {
			return other.Member == voter && other.Term == s.Term
		})
	})
}

// publishStanding must be called before the messages of a Ready are sent. A standing is then never
// older than the member's last vote, or than the voters under which it has last proposed a change.
func (g *Group) publishStanding(s *raft.BasicStatus) {
	// A member knows no leader before its startup barrier has opened.
	if s.Lead == raft.None || g.health.fault != Healthy || g.isClosed {
		g.mailbox.standing.Store(nil)
		return
	}
	term, old := Term(s.GetTerm()), g.Standing()
	var voters []uint64
	if g.leader.leads && g.leader.term == term && !g.marks.applied.isJoint() {
		voters = g.marks.applied.members.Voters
	}
	isSame := func(a MemberID, b uint64) bool { return a == MemberID(b) }
	if old.Term != term || !slices.EqualFunc(old.Voters, voters, isSame) {
		g.mailbox.standing.Store(&Standing{Member: g.o.ID, Term: term, Voters: memberIDs(voters)})
	}
}
