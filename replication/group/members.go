package group

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/mutant"
)

const (
	// votersMax bounds the voters of a group.
	votersMax = 9
	// MembersMax bounds them together with those that stay learners.
	MembersMax = 48
)

// wish is which members a group should have.
type wish struct {
	voters, learners []MemberID // sorted
	ranks            []MemberID // the voters, in the order in which they are to lead
	isMetBy          *pb.ConfState
}

// isChanging says that a change of members is proposed and not over. Nothing else is proposed
// meanwhile: else who is put out may have a mark that nobody else has, can neither lead nor vote
// for the others, and the rest stands still for good.
func (g *Group) isChanging() bool { return g.isChangeProposed() || g.marks.applied.isJoint() }

func (g *Group) isChangeProposed() bool {
	change := g.leader.change
	return change.term == Term(g.raft.BasicStatus().GetTerm()) && change.index > g.marks.applied.index
}

// changeMembers makes the next step towards the voters that are wanted: those that are new become
// learners; when all of them keep up, one change makes them voters and puts the others out.
func (g *Group) changeMembers() {
	s := g.marks.applied
	if g.isChangeProposed() {
		return
	}
	if s.isJoint() {
		// Raft can leave the joint step by itself, but forgets it while the lead is handed over.
		if !mutant.On(mutant.JointLeftToRaft) {
			g.proposeChange(&pb.ConfChangeV2{})
		}
		return
	}
	if g.wanted == nil || g.wanted.isMetBy == s.members {
		return
	}
	all := slices.Concat(g.wanted.voters, g.wanted.learners)
	if slices.Equal(g.wanted.voters, s.voters()) && slices.Equal(g.wanted.learners, s.learners()) {
		g.wanted.isMetBy = s.members
		return
	}
	if g.isOld(all) {
		return
	}
	change := &pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointExplicit.Enum()}
	if mutant.On(mutant.JointLeftToRaft) {
		change.Transition = pb.ConfChangeTransitionJointImplicit.Enum()
	}
	if !mutant.On(mutant.VoterBeforeCopy) {
		addChanges(change, pb.ConfChangeAddLearnerNode, without(all, s.all()))
	}
	addChanges(change, pb.ConfChangeRemoveNode, without(s.learners(), all))
	if len(change.Changes) == 0 {
		g.changeVoters(change)
	}
	if len(change.Changes) > 0 {
		g.proposeChange(change)
	}
}

// isOld says that the wish for some members is older than what the group has done: a leader may
// hear of the metadata later than the one before it.
func (g *Group) isOld(all []MemberID) bool {
	s := g.marks.applied
	if slices.ContainsFunc(all, func(id MemberID) bool { _, was := s.putOutAt(id); return was }) {
		return true
	}
	losers := slices.Concat(without(s.voters(), g.wanted.voters), without(s.learners(), all))
	return g.o.Succeeds != nil && !mutant.On(mutant.OldWishObeyed) &&
		slices.ContainsFunc(losers, func(loser MemberID) bool {
			return !slices.ContainsFunc(all, func(id MemberID) bool { return g.o.Succeeds(id, loser) })
		})
}

// changeVoters adds to a change the voters that come and go, if the group can go on with them.
func (g *Group) changeVoters(change *pb.ConfChangeV2) {
	voters, wanted := g.marks.applied.voters(), g.wanted.voters
	coming, going := without(wanted, voters), without(voters, wanted)
	if countOf(coming, g.keepsUp) < len(coming) && g.o.Succeeds != nil {
		coming, going = g.swaps(coming, going)
		wanted = append(without(voters, going), coming...)
	}
	isReady := countOf(coming, g.keepsUp) == len(coming) && isMost(wanted, g.keepsUp)
	if !isReady && !mutant.On(mutant.VoterBeforeCopy) {
		return
	}
	if slices.Contains(going, g.o.ID) {
		// Another one puts it out, which is shorter than an election. If there is none, they come first.
		if g.handOver(without(voters, going)) {
			return
		}
		going = nil
	}
	addChanges(change, pb.ConfChangeAddNode, coming)
	addChanges(change, pb.ConfChangeRemoveNode, going)
}

// swaps returns those who keep up and take a voter's place, and those voters. They need not wait
// for another one that comes, and is down.
func (g *Group) swaps(coming, going []MemberID) (in, out []MemberID) {
	for _, later := range coming {
		i := slices.IndexFunc(going, func(earlier MemberID) bool { return g.o.Succeeds(later, earlier) })
		if i >= 0 && g.keepsUp(later) {
			in, out = append(in, later), append(out, going[i])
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

// mayGo says whether a member may delete what it has: a change has put it out, and most of those
// that stay have applied that, durably. Until then a crash may bring back voters that need it. Who
// is not in yet is not out.
func (g *Group) mayGo(id MemberID) bool {
	s := g.marks.applied
	at, wasPutOut := s.putOutAt(id)
	switch {
	case mutant.On(mutant.StrangerDismissed) && s.index > 0 && !s.has(id),
		mutant.On(mutant.DismissedEarly) && wasPutOut:
		return true
	case !wasPutOut || s.isJoint():
		return false
	}
	return isMost(s.voters(), func(voter MemberID) bool {
		if voter == g.o.ID {
			return g.durableCommit >= at
		}
		return g.peer(voter).applied >= at
	})
}

// without returns those of ids that are not among others.
func without(ids, others []MemberID) []MemberID {
	isOther := func(id MemberID) bool { return slices.Contains(others, id) }
	return slices.DeleteFunc(slices.Clone(ids), isOther)
}

func isMost(ids []MemberID, is func(MemberID) bool) bool { return 2*countOf(ids, is) > len(ids) }

func countOf(ids []MemberID, is func(MemberID) bool) (n int) {
	for _, id := range ids {
		if is(id) {
			n++
		}
	}
	return n
}
