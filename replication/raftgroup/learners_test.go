package raftgroup

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// addLearners adds permanent learners to the given voters, and waits until all members know them.
func (w *world) addLearners(count int, voters ...MemberID) (learners []MemberID) {
	for range count {
		learners = append(learners, w.add(nil).id)
	}
	for _, n := range w.up() {
		w.must(n, n.SetMembership(Membership{Voters: voters, Learners: learners}))
	}
	w.until("all members know the learners", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool {
			return len(n.Status().Learners) < count || n.Status().Changing
		})
	})
	w.runTicks(barrierTicks)
	return learners
}

// sendersTo returns the members that send something to id within one heartbeat interval.
func (w *world) sendersTo(id MemberID) []MemberID {
	senders := map[MemberID]bool{}
	w.drops = func(m *Message) bool {
		if m.To == id {
			senders[m.From] = true
		}
		return false
	}
	w.runTicks(heartbeatTicks)
	w.drops = nil
	return sortedKeys(senders)
}

func TestLearnersTalkOnlyToVotersUntilOneIsPromoted(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.addLearners(3, 1, 2, 3)
		w.write(leader, 4)
		if got := w.sendersTo(4); !slices.Equal(got, []MemberID{1, 2, 3}) {
			w.fail("a learner gets messages from %v", got)
		}
		if got := w.node(4).newRecord().counts; len(got) != 3 {
			w.fail("a learner persists the Raft log lengths %v", got)
		}
		if got := w.sendersTo(2); !slices.Equal(got, []MemberID{1, 3, 4, 5, 6}) {
			w.fail("a voter gets messages from %v", got)
		}
		for _, n := range w.up() {
			w.must(n, n.SetMembership(Membership{Voters: []MemberID{1, 2, 3, 4}, Learners: []MemberID{5, 6}}))
		}
		w.until("4 votes", func() bool { return len(w.node(5).Status().Voters) == 4 })
		if got := w.sendersTo(4); !slices.Equal(got, []MemberID{1, 2, 3, 5, 6}) {
			w.fail("the promoted member gets messages from %v", got)
		}
		if got := w.sendersTo(5); !slices.Equal(got, []MemberID{1, 2, 3, 4}) {
			w.fail("after the promotion a learner gets messages from %v", got)
		}
	})
}

// TestStaleDiskOfPromotedLearner restores member 2 to the time when 2 and 3 were learners. Both have
// since become voters and committed records without member 1, the only voter that the backup knows.
func TestStaleDiskOfPromotedLearner(t *testing.T) {
	withLeader(t, 1, func(w *world, first *node) {
		w.addLearners(2, 1)
		n, other := w.node(2), w.node(3)
		old := n.fs.CrashClone(1, w.rng)
		w.drops = func(m *Message) bool { return m.From == 2 && m.To == 1 }
		w.want(1, 2, 3)
		w.settle()
		if len(other.Status().Voters) != 3 || other.Status().Changing {
			w.fail("the learners were not promoted")
		}
		w.isolate(1) // It gets no ticks, so it still believes that it leads.
		n.ReportDown(1)
		other.ReportDown(1)
		w.settle()
		if w.leader() == first {
			w.fail("members 2 and 3 have elected no leader")
		}
		w.write(w.leader(), 8)
		w.cutPower(n, 1)
		n.fs = old
		w.must(n, n.open())
		w.isolate(3)
		w.produce(first, 8)
		w.settle()
		w.runBusyTicks(heartbeatTicks)
		w.drops = nil
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
		w.mustCommit(1, 3)
	})
}

// A member that drops off the list gets no RemovalNotice, and a leader with old metadata adds it again.
func TestASnapshotListsAllMembersThatOneChangeRemoves(t *testing.T) {
	var all []MemberID
	for id := range MemberID(MembersMax) {
		all = append(all, id+1)
	}
	s := initialSnapshot(all)
	s.apply(&mark{entry: entryAt(2), members: initialSnapshot(all[:1]).members})
	for _, id := range all[1:] {
		if _, ok := s.removedAt(id); !ok {
			t.Fatalf("member %d is not listed", id)
		}
	}
	small := initialSnapshot(all[:3])
	for i := range 2 * removedKept {
		small.apply(&mark{entry: entryAt(2 + i), members: initialSnapshot(all[i+1 : i+4]).members})
	}
	if len(small.removed) != removedKept {
		t.Errorf("a small Raft group lists %d removed members", len(small.removed))
	}
}

func entryAt(index int) *pb.Entry { return &pb.Entry{Term: new(uint64(1)), Index: new(uint64(index))} }
