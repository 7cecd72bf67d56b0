package raftgroup

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// This file changes the membership of a Raft group. A mark is a Raft entry that holds the new end
// offsets of some partitions, but not their batches.

const (
	// votersMax limits the voters of a Raft group.
	votersMax = 9
	// MembersMax limits the sum of voters and permanent learners.
	MembersMax = 500
)

// Membership is the desired membership of a Raft group, as one version of the metadata has it.
type Membership struct {
	// Voters is in order of leader preference. Learners copy the partitions and do not vote.
	Voters, Learners []MemberID
	// Leaving lists members that are no longer wanted. Status.Removed tells when they may stop.
	Leaving []MemberID
	// Demoted lists the learners that may still be voters, and should then lose their vote. Any other
	// voter among Learners shows that the Membership is outdated.
	Demoted []MemberID
	// Drained lists members that lead only while no other voter can take over.
	Drained []MemberID
	// IssuedBelow exceeds every ID that this version of the metadata has issued. A member with a
	// lower ID is removed unless it is a voter or learner here. A member with a higher ID shows that
	// the Membership is outdated. With 0, only Options.Replaces allows a removal.
	IssuedBelow MemberID
	// Seal, if not 0, keeps the partitions from leading. Status.Seal reports the result.
	Seal Attempt
}

// membership is a Membership in the form that the Raft goroutine uses.
type membership struct {
	voters, learners []MemberID // sorted
	ranks            []MemberID // the voters in order of leader preference, drained ones last
	leaving, drained []MemberID
	demoted          []MemberID
	issuedBelow      MemberID
	seal             Attempt
	// matchedBy caches the configuration that was last found to match.
	matchedBy *pb.ConfState
}

func newMembership(m Membership) *membership {
	preferred := without(m.Voters, m.Drained)
	return &membership{
		voters:   slices.Compact(slices.Sorted(slices.Values(m.Voters))),
		learners: without(slices.Compact(slices.Sorted(slices.Values(m.Learners))), m.Voters),
		ranks:    append(preferred, without(m.Voters, preferred)...),
		leaving:  m.Leaving, drained: m.Drained, issuedBelow: m.IssuedBelow, seal: m.Seal,
		demoted: m.Demoted,
	}
}

// isChanging reports whether a membership change is in progress. No marks are proposed meanwhile.
// Otherwise a member that is being removed could be the only one with some mark. It could then
// neither lead nor vote for the others, which could leave the Raft group without a quorum forever.
func (g *Group) isChanging() bool { return g.isChangeProposed() || g.marks.applied.isJoint() }

func (g *Group) isChangeProposed() bool {
	change := g.leader.change
	return change.term == Term(g.raft.BasicStatus().GetTerm()) && change.index > g.marks.applied.index
}

// changeMembers proposes the next step toward the desired membership. New members first become
// learners. Once they have caught up, one joint change promotes them and removes the old voters.
func (g *Group) changeMembers() {
	s := g.marks.applied
	if g.isChangeProposed() {
		return
	}
	if s.isJoint() {
		// Raft can leave a joint configuration automatically, but drops that proposal during a leadership
		// transfer.
		g.proposeChange(&pb.ConfChangeV2{})
		return
	}
	if g.desired == nil || g.desired.matchedBy == s.members {
		return
	}
	all := slices.Concat(g.desired.voters, g.desired.learners)
	if slices.Equal(g.desired.voters, s.voters()) && slices.Equal(g.desired.learners, s.learners()) {
		g.desired.matchedBy = s.members
		return
	}
	if g.isStaleMembership(all) {
		return
	}
	change := &pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointExplicit.Enum()}
	addChanges(change, pb.ConfChangeAddLearnerNode, without(all, s.all()))
	addChanges(change, pb.ConfChangeRemoveNode, without(s.learners(), all))
	if len(change.Changes) == 0 {
		g.changeVoters(change)
	}
	if len(change.Changes) > 0 {
		g.proposeChange(change)
	}
}

// isStaleMembership reports whether the desired members predate a change that the Raft group has
// already made. This happens when a new leader has older metadata than its predecessor.
func (g *Group) isStaleMembership(all []MemberID) bool {
	s := g.marks.applied
	if slices.ContainsFunc(all, func(id MemberID) bool { _, was := s.removedAt(id); return was }) {
		return true
	}
	unwanted := without(without(s.voters(), g.desired.voters), g.desired.demoted)
	dropped := slices.Concat(unwanted, without(s.learners(), all))
	return g.o.Replaces != nil &&
		slices.ContainsFunc(dropped, func(old MemberID) bool { return !g.isRetired(old, all) })
}

// isRetired reports whether the metadata knows a member and no longer wants it. all lists the
// members that it wants. A voter that it wants as a learner has been promoted by newer metadata.
func (g *Group) isRetired(old MemberID, all []MemberID) bool {
	if slices.Contains(all, old) {
		return false
	}
	return old < g.desired.issuedBelow ||
		slices.ContainsFunc(all, func(id MemberID) bool { return g.o.Replaces(id, old) })
}

// changeVoters adds promotions, demotions and removals to change, provided that the new voters and
// a majority of the resulting configuration are caught up.
func (g *Group) changeVoters(change *pb.ConfChangeV2) {
	voters, desired := g.marks.applied.voters(), g.desired.voters
	adding, removing := without(desired, voters), without(voters, desired)
	if countOf(adding, g.isCaughtUp) < len(adding) && g.o.Replaces != nil {
		adding, removing = g.swaps(adding, removing)
		desired = append(without(voters, removing), adding...)
	}
	isReady := countOf(adding, g.isCaughtUp) == len(adding) && isMajority(desired, g.isCaughtUp)
	if !isReady {
		return
	}
	if slices.Contains(removing, g.o.ID) {
		// The leader is being removed. Transferring leadership first is faster than an election. If no
		// remaining voter can take over, or the preferred one is still a learner, only add the new
		// voters for now.
		awaitsPreferred := g.o.PreferLeaders && slices.Contains(adding, g.desired.ranks[0])
		if !awaitsPreferred && g.handOver(without(g.successors(g.o.ID), removing)) {
			return
		}
		removing = nil
	}
	addChanges(change, pb.ConfChangeAddNode, adding)
	gone := without(removing, g.desired.demoted)
	addChanges(change, pb.ConfChangeAddLearnerNode, without(removing, gone))
	addChanges(change, pb.ConfChangeRemoveNode, gone)
}

// swaps returns the caught-up learners that replace a voter, and the voters that they replace.
// These replacements need not wait for another new member that is down.
func (g *Group) swaps(adding, removing []MemberID) (in, out []MemberID) {
	for _, later := range adding {
		i := slices.IndexFunc(removing, func(earlier MemberID) bool {
			return g.o.Replaces(later, earlier)
		})
		if i >= 0 && g.isCaughtUp(later) {
			in, out = append(in, later), append(out, removing[i])
		}
	}
	return in, out
}

func (g *Group) proposeChange(change *pb.ConfChangeV2) {
	if g.raft.ProposeConfChange(change) == nil {
		g.leader.change = termStart{Term(g.raft.BasicStatus().GetTerm()), g.marks.last() + 1}
	}
}

func addChanges(change *pb.ConfChangeV2, t pb.ConfChangeType, ids []MemberID) {
	for _, id := range ids {
		one := &pb.ConfChangeSingle{Type: t.Enum(), NodeId: new(uint64(id))}
		change.Changes = append(change.Changes, one)
	}
}

// isRemovalDurable reports whether a member may delete its data: a change has removed it, and a
// majority of the remaining voters have durably applied that change. Until then a crash could bring
// back a configuration that needs the member. A member that has not been added yet does not count
// as removed.
func (g *Group) isRemovalDurable(id MemberID) bool {
	s := g.marks.applied
	at, wasRemoved := s.removedAt(id)
	if !wasRemoved || s.isJoint() {
		return false
	}
	return isMajority(s.voters(), func(voter MemberID) bool {
		if voter == g.o.ID {
			return g.durableCommit >= at
		}
		return g.peer(voter).applied >= at
	})
}

// trackPromotions notes the voters that a joint configuration adds, and then the entry that ends
// it. at is the index of the change that has just been applied.
func (g *Group) trackPromotions(at Index) {
	s := g.marks.applied
	for _, id := range without(s.voters(), []MemberID{g.o.ID}) {
		isNew := s.isJoint() && !slices.Contains(s.members.VotersOutgoing, uint64(id))
		p := g.peer(id)
		if isNew {
			p.votesFrom = at + 1 // This estimate stays if a snapshot replaces the end.
		} else if p.isNewVoter {
			p.votesFrom = at
		}
		p.isNewVoter = isNew
	}
}

// promoting returns Status.Promoting.
func (g *Group) promoting() (ids []MemberID) {
	for _, id := range g.leader.inSync {
		if p := g.peers[id]; p != nil && p.applied < p.votesFrom {
			ids = append(ids, id)
		}
	}
	return ids
}

// memberProgress is what a leader reports about a change of members. See Status.
type memberProgress struct{ caughtUp, removed []MemberID }

// trackMembers finds the learners that have caught up, and the members that have been removed.
func (g *Group) trackMembers() (p memberProgress) {
	s, d := g.marks.applied, g.desired
	if d == nil || g.isChanging() {
		return p
	}
	if len(s.members.Learners) <= 2*votersMax { // The metadata Raft group may have hundreds.
		p.caughtUp = slices.DeleteFunc(s.learners(), func(id MemberID) bool { return !g.isCaughtUp(id) })
	}
	listed := d.leaving
	if d.matchedBy != s.members {
		listed = slices.Concat(d.leaving, d.voters, d.learners)
	}
	if len(listed) == 0 {
		return p
	}
	for _, id := range without(listed, s.all()) {
		// A joiner may be cancelled before it has been added.
		if _, was := s.removedAt(id); g.isRemovalDurable(id) || !was && slices.Contains(d.leaving, id) {
			p.removed = append(p.removed, id)
		}
	}
	return p
}

// without returns the elements of ids that are not in others.
func without(ids, others []MemberID) []MemberID {
	isOther := func(id MemberID) bool { return slices.Contains(others, id) }
	return slices.DeleteFunc(slices.Clone(ids), isOther)
}

func isMajority(ids []MemberID, is func(MemberID) bool) bool {
	return 2*countOf(ids, is) > len(ids)
}

func countOf(ids []MemberID, is func(MemberID) bool) (n int) {
	for _, id := range ids {
		if is(id) {
			n++
		}
	}
	return n
}
