package raftgroup

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// withGrownGroup is withLeader for a Raft group that started with one voter, as a cluster does. The
// other members appear only in marks, not in the base snapshot.
func withGrownGroup(t *testing.T, members int, scenario func(w *world, leader *node)) {
	t.Helper()
	withLeader(t, 1, func(w *world, leader *node) {
		voters := []MemberID{leader.id}
		for len(voters) < members {
			voters = append(voters, w.add(nil).id)
		}
		w.want(voters...)
		w.until("all vote", func() bool { return len(leader.Status().Voters) == members && !leader.Status().Changing })
		w.runTicks(barrierTicks)
		scenario(w, leader)
	})
}

// withStaleDisk lets members 1 and 3 commit records in a term that member 2 does not know, and then
// restores member 1 from an earlier backup. At first only member 2 can reach it. prepare acts on
// member 2 at that point.
func withStaleDisk(t *testing.T, first MemberID, prepare func(w *world, other *node)) {
	t.Helper()
	scenario := func(w *world, _ *node) {
		w.elect(first)
		w.runTicks(2 * heartbeatTicks)
		n, other := w.node(1), w.node(2)
		old := n.fs.CrashClone(1, w.rng)
		w.isolate(2)
		if first == 3 {
			w.write(w.elect(1), 8)
		} else { // Member 2 gets no ticks, so it still believes that it leads.
			n.ReportDown(2)
			w.node(3).ReportDown(2)
			w.settle()
			w.write(w.leader(), 8)
		}
		w.cutPower(n, 1)
		n.fs = old
		w.must(n, n.open())
		w.isolate(3)
		prepare(w, other)
		w.settle()
		w.runBusyTicks(heartbeatTicks)
		w.drops = nil
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
		w.mustCommit(2, 3)
	}
	t.Run("three from the first", func(t *testing.T) { withLeader(t, 3, scenario) })
	t.Run("grown from one", func(t *testing.T) { withGrownGroup(t, 3, scenario) })
}

// TestStaleDiskDoesNotVoteTwice requests a vote for a term in which the restored member was the
// leader.
func TestStaleDiskDoesNotVoteTwice(t *testing.T) {
	withStaleDisk(t, 3, func(_ *world, other *node) { other.ReportDown(3) })
}

// TestStaleDiskIgnoresDeposedLeader guards against the two forming a quorum that overwrites
// committed records.
func TestStaleDiskIgnoresDeposedLeader(t *testing.T) {
	withStaleDisk(t, 2, func(w *world, other *node) { w.produce(other, 8) })
}

// TestStaleDiskDoesNotElectItself restores a sole voter that has a learner, as in the metadata Raft
// group of two brokers. An immediate election would lengthen its Raft log and hide the loss from
// the learner.
func TestStaleDiskDoesNotElectItself(t *testing.T) {
	withLeader(t, 1, func(w *world, n *node) {
		learner := w.add(nil)
		w.must(n, n.SetMembership(Membership{Voters: []MemberID{1}, Learners: []MemberID{learner.id}}))
		w.until("the learner has caught up", func() bool { return learner.Status().Applied == n.Status().Last })
		w.runTicks(barrierTicks)
		old := n.fs.CrashClone(1, w.rng)
		w.write(n, 4)
		w.runTicks(heartbeatTicks)
		w.cutPower(n, 1)
		n.fs, w.prefers = old, true
		w.must(n, n.open())
		w.must(n, n.SetMembership(Membership{Voters: []MemberID{1}, Learners: []MemberID{learner.id}}))
		w.isolate(1)
		w.runTicks(barrierTicks / 2)
		w.drops = nil
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
	})
}

// TestEmptyLogDoesNotVote restores a disk from before its first snapshot transfer. It knows no
// peers to wait for, and would regard any candidate as up to date.
func TestEmptyLogDoesNotVote(t *testing.T) {
	withLeader(t, 1, func(w *world, leader *node) {
		other, n := w.add(nil), w.add(nil)
		old := n.fs.CrashClone(1, w.rng)
		w.drops = func(m *Message) bool { return m.From == n.id && m.To == other.id }
		w.want(1, 2, 3)
		w.until("all vote", func() bool { return len(other.Status().Voters) == 3 && !other.Status().Changing })
		w.isolate(other.id)
		w.write(leader, 8)
		w.cutPower(n, 1)
		n.fs = old
		w.must(n, n.open())
		w.isolate(leader.id)
		other.ReportDown(leader.id)
		w.runBusyTicks(barrierTicks / 2)
		if s := other.Status(); s.Term != leader.Status().Term {
			w.fail("member 2 won a pre-vote: %+v", s)
		}
		w.drops = nil
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
		w.mustCommit(1, 2)
	})
}

// TestBarrierBlocksParticipation checks that a restarted member, intact or wiped, neither responds
// nor writes before it has heard from all peers.
func TestBarrierBlocksParticipation(t *testing.T) {
	for _, isWiped := range []bool{false, true} {
		withLeader(t, 3, func(w *world, leader *node) {
			n := w.node(2)
			w.cutPower(n, 1)
			if isWiped {
				n.fs = vfs.NewCrash(1)
			}
			w.must(n, n.open())
			w.must(n, n.advance(-1))
			count, term := n.raftLog.FlushedEnd(), leader.raft.BasicStatus().GetTerm()+1
			for _, kind := range []pb.MessageType{pb.MsgHeartbeat, pb.MsgApp, pb.MsgTimeoutNow, pb.MsgVote} {
				n.Receive(&Message{Version: formatVersion, From: 1, To: 2, Body: &Raft{Message: &pb.Message{
					Type: kind.Enum(), From: proto.Uint64(1), To: proto.Uint64(2), Term: &term,
				}}})
			}
			w.network = nil
			w.must(n, n.advance(-1))
			if len(w.network) > 0 || n.raftLog.FlushedEnd() != count {
				w.fail("the member sent %d messages and wrote %d records", len(w.network), n.raftLog.FlushedEnd()-count)
			}
		})
	}
}

// TestHeldVoteIsGranted checks that the candidate need not repeat a request that the barrier has
// held.
func TestHeldVoteIsGranted(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.restart(w.node(2))
		w.isolate(1)
		w.node(3).ReportDown(1)
		w.runTicks(staggerTicks)
		if s := w.node(3).Status(); s.Term != leader.Status().Term+1 || s.Leads {
			w.fail("member 3 does not wait for a vote: %+v", s)
		}
		leader.sendHellos()
		w.drops = func(m *Message) bool { _, isRaft := m.Body.(*Raft); return isRaft && m.To == 1 }
		w.settle()
		if !w.node(3).Status().Leads {
			w.fail("member 3 does not lead")
		}
	})
}

// TestBarrierTimesOut checks that two of three members make progress while the third is down.
func TestBarrierTimesOut(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.cutPower(w.node(3), 0)
		w.restart(w.node(2))
		w.write(leader, 4)
		before := w.model[0].ends
		w.runTicks(barrierTicks + 2*heartbeatTicks)
		if w.model[0].ends == before {
			w.fail("nothing is committed")
		}
	})
}

// TestBarrierIgnoresRemovedMember checks that startup does not wait for a member that will never
// respond.
func TestBarrierIgnoresRemovedMember(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.node(3).isGone = true
		w.want(1, 2, w.add(nil).id)
		w.until("3 is removed", func() bool { return !leader.marks.applied.has(3) })
		w.runTicks(barrierTicks)
		w.restart(w.node(2))
		if got := w.node(2).barrier.unheard; !slices.Equal(got, []MemberID{1, 4}) {
			w.fail("the member waits for %v", got)
		}
	})
}

// TestBarrierAwaitsAddedMember covers a change that is in the local log and may have been committed
// by the others.
func TestBarrierAwaitsAddedMember(t *testing.T) {
	withLeader(t, 3, func(w *world, _ *node) {
		w.drops = dropIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, w.add(nil).id)
		w.settle()
		w.restart(w.node(2))
		if got := w.node(2).barrier.unheard; !slices.Equal(got, []MemberID{1, 3, 4}) {
			w.fail("the member waits for %v", got)
		}
	})
}
