package raftgroup

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A member may start with a restored or wiped disk that has lost a vote. Only a peer that has seen
// a longer Raft log on this member can detect that (see Message.Seen), and it may not be the first
// peer to send a message. A starting member therefore waits for a message from every peer.
//
// Until then it sends no votes or acknowledgements. It also ignores new terms, because persisting
// them would lengthen the Raft log and hide the loss. The wait ends after barrierTicks, so that a
// peer that is down does not block the others.
//
// A learner also waits for the other learners, although they normally send it nothing. Its disk may
// predate its promotion, and a peer that was promoted with it may be the only witness of its votes.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.

// startupBarrier tracks the peers that have sent no message since startup.
type startupBarrier struct {
	unheard []MemberID
	// awaitsUnknown is set if the disk may predate other members. Only a sole voter has to wait for
	// such members. Any other member needs the vote of a peer, and that peer knows them.
	awaitsUnknown bool
	// held keeps the last heldMax blocked messages that their senders would retry only after a
	// timeout.
	held []*pb.Message
}

const heldMax = 2 * MembersMax

func (g *Group) initBarrier() {
	g.barrier.unheard = without(g.marks.possibleMembers(), []MemberID{g.o.ID})
}

// possibleMembers returns every ID that may currently be a member. At startup no mark is applied,
// and the base snapshot can be as old as the Raft group. A change may have committed without this
// member knowing. An added member therefore counts immediately, and a removed member counts until
// the end of the joint configuration is known to be committed.
func (l *marks) possibleMembers() []MemberID {
	ids := l.base.all()
	removing := without(ids, slices.Concat(l.base.voters(), l.base.learners()))
	for _, m := range l.list {
		change, err := m.change()
		if change == nil || err != nil { // Applying the mark reports the error.
			continue
		}
		if change.LeaveJoint() && m.index() <= l.commit {
			ids, removing = without(ids, removing), nil
		}
		for _, one := range change.GetChanges() {
			if id := MemberID(one.GetNodeId()); one.GetType() == pb.ConfChangeRemoveNode {
				removing = append(removing, id)
			} else if !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// stopAwaiting stops waiting for a peer.
func (b *startupBarrier) stopAwaiting(id MemberID) {
	b.unheard = slices.DeleteFunc(b.unheard, func(other MemberID) bool { return other == id })
}

// holdsBack reports whether the barrier blocks m, and keeps m for later if necessary.
func (b *startupBarrier) holdsBack(m *pb.Message) bool {
	t := m.GetType()
	if len(b.unheard) == 0 || t == pb.MsgPreVote { // A pre-vote is not binding.
		return false
	}
	if t != pb.MsgApp && t != pb.MsgHeartbeat { // The leader soon resends these two types.
		b.held = appendBounded(b.held, m, heldMax)
	}
	return true
}

// soleVoterMustWait reports whether this member could elect itself before the barrier has opened.
// Only early campaigns need this check, because the election timeout is at least barrierTicks.
func (g *Group) soleVoterMustWait() bool {
	b := &g.barrier
	return (len(b.unheard) > 0 || b.awaitsUnknown) &&
		slices.Equal(g.marks.applied.voters(), []MemberID{g.o.ID})
}

// asksJoinerToVote reports whether m requests a vote from a member with an empty log. A member
// becomes a voter only after catching up, so this disk must predate its first snapshot transfer,
// and it knows no peers to wait for.
func (g *Group) asksJoinerToVote(m *pb.Message) bool {
	t := m.GetType()
	return (t == pb.MsgPreVote || t == pb.MsgVote) && g.marks.last() == 0
}

// releaseHeld handles the held messages once all peers have been heard from or the wait has timed
// out.
func (g *Group) releaseHeld() error {
	b := &g.barrier
	if g.now >= barrierTicks {
		b.unheard, b.awaitsUnknown = nil, false
	}
	if len(b.unheard) > 0 || g.health.fault >= StaleDisk {
		return nil
	}
	held := b.held
	b.held = nil
	for _, m := range held {
		if err := g.handleRaft(&Raft{Message: m}); err != nil {
			return err
		}
	}
	return nil
}
