package group

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// A member may have started with a disk of yesterday, or a wiped one, which has forgotten a vote.
// Only a peer that has seen more of it can tell, and the one that speaks first may be another. So a
// start waits for a word of each. Meanwhile it answers nothing that counts for a majority, and
// hears of no term: that would write records, and make up for those that it has lost. Who is away
// is not waited for long, as the others must go on.

// witnesses are the members that have said nothing since the start.
type witnesses struct {
	unheard []MemberID
	// expectsStrangers says that the disk may be from before other members joined. Only a sole voter
	// has to wait for those: any other member needs a peer's vote, and that peer knows them.
	expectsStrangers bool
	// held came meanwhile, and would be missed for a timeout: heldMax at most, the newest.
	held []*pb.Message
}

const heldMax = 2 * MembersMax

func (g *Group) awaitWitnesses() {
	if !mutant.On(mutant.WitnessesUnheard) {
		g.witnesses.unheard = without(g.marks.possibleMembers(), []MemberID{g.o.ID})
	}
}

// possibleMembers returns all who may be members now. A start has applied no mark, and its base can
// be as old as the group. A change may be committed without this member knowing, so who comes
// counts at once, and who goes until the end of the joint step is known to be committed.
func (l *marks) possibleMembers() []MemberID {
	ids := l.base.all()
	if mutant.On(mutant.WitnessesOfBase) {
		return ids
	}
	going := without(ids, slices.Concat(l.base.voters(), l.base.learners()))
	for _, m := range l.list {
		change, err := m.change()
		if change == nil || err != nil { // Applying it says what is wrong.
			continue
		}
		if change.LeaveJoint() && m.index() <= l.commit {
			ids, going = without(ids, going), nil
		}
		for _, one := range change.GetChanges() {
			if id := MemberID(one.GetNodeId()); one.GetType() == pb.ConfChangeRemoveNode {
				going = append(going, id)
			} else if !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// excuse stops waiting for one member.
func (w *witnesses) excuse(id MemberID) {
	w.unheard = slices.DeleteFunc(w.unheard, func(other MemberID) bool { return other == id })
}

// holdsBack says that Raft must not have a message now.
func (w *witnesses) holdsBack(m *pb.Message) bool {
	t := m.GetType()
	if len(w.unheard) == 0 || t == pb.MsgPreVote { // That answer promises nothing.
		return false
	}
	if t != pb.MsgApp && t != pb.MsgHeartbeat { // These come again at once.
		w.held = appendBounded(w.held, m, heldMax)
	}
	return true
}

// wouldWinUnheard says that this member needs no vote but its own, while other members may still
// speak. Raft's own timeout is no shorter than the wait for them.
func (g *Group) wouldWinUnheard() bool {
	w := &g.witnesses
	return (len(w.unheard) > 0 || w.expectsStrangers) && !mutant.On(mutant.SoleVoterHurries) &&
		slices.Equal(g.marks.applied.voters(), []MemberID{g.o.ID})
}

// asksJoinerToVote says that a message wants the vote of a member without marks. Nobody becomes a
// voter before it has some, so the disk is from before its first copy, and knows of no witness.
func (g *Group) asksJoinerToVote(m *pb.Message) bool {
	t := m.GetType()
	return (t == pb.MsgPreVote || t == pb.MsgVote) && g.marks.last() == 0 &&
		!mutant.On(mutant.JoinerVotes)
}

// releaseHeld takes what was held back, once nobody is waited for.
func (g *Group) releaseHeld() error {
	w := &g.witnesses
	if g.now >= witnessTicks {
		w.unheard, w.expectsStrangers = nil, false
	}
	if len(w.unheard) > 0 || g.health.lost >= Outdated {
		return nil
	}
	held := w.held
	w.held = nil
	for _, m := range held {
		if err := g.takeRaft(&Raft{Message: m}); err != nil {
			return err
		}
	}
	return nil
}
