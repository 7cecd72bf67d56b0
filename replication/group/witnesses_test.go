package group

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// grown is led for a group that has begun with one voter, as a cluster does. Only marks name the others.
func grown(t *testing.T, members int, history func(w *world, leader *node)) {
	t.Helper()
	led(t, 1, func(w *world, leader *node) {
		voters := []MemberID{leader.id}
		for len(voters) < members {
			voters = append(voters, w.add(nil).id)
		}
		w.want(voters...)
		w.until("all vote", func() bool { return len(leader.Status().Voters) == members && !leader.Status().Changing })
		w.pass(witnessTicks)
		history(w, leader)
	})
}

// withAnOldDisk lets 1 and 3 commit records in a new term of which 2 knows nothing, and starts 1 with a disk from
// before. For a while it is only 2 that talks to it. prepare says what 2 does when it is cut off.
func withAnOldDisk(t *testing.T, first MemberID, prepare func(w *world, other *node)) {
	t.Helper()
	history := func(w *world, _ *node) {
		w.elect(first)
		w.pass(2 * heartbeatTicks)
		n, other := w.node(1), w.node(2)
		old := n.fs.CrashClone(1, w.rng)
		w.isolate(2)
		if first == 3 {
			w.write(w.elect(1), 8)
		} else { // 2 is given no time, and goes on believing that it leads.
			n.Miss(2)
			w.node(3).Miss(2)
			w.settle()
			w.write(w.leader(), 8)
		}
		w.cutPower(n, 1)
		n.fs = old
		w.must(n, n.open())
		w.isolate(3)
		prepare(w, other)
		w.settle()
		w.passBusy(heartbeatTicks)
		w.loses = nil
		w.passBusy(2 * heartbeatTicks)
		w.mustBe(n, Outdated)
		w.mustMove(2, 3)
	}
	t.Run("three from the first", func(t *testing.T) { led(t, 3, history) })
	t.Run("grown from one", func(t *testing.T) { grown(t, 3, history) })
}

// TestAnOldDiskDoesNotVoteTwice: it has led the term for which it is asked.
func TestAnOldDiskDoesNotVoteTwice(t *testing.T) {
	withAnOldDisk(t, 3, func(_ *world, other *node) { other.Miss(3) })
}

// TestAnOldDiskDoesNotFollowAFormerLeader: together they would commit other records in the place of committed ones.
func TestAnOldDiskDoesNotFollowAFormerLeader(t *testing.T) {
	withAnOldDisk(t, 2, func(w *world, other *node) { w.produce(other, 8) })
}

// TestAnOldDiskDoesNotElectItself: the only voter needs no answer, and its records would make up for those that it
// has lost before its learner speaks. Two brokers are that for their metadata.
func TestAnOldDiskDoesNotElectItself(t *testing.T) {
	led(t, 1, func(w *world, n *node) {
		learner := w.add(nil)
		w.must(n, n.Want([]MemberID{1}, learner.id))
		w.until("the learner has all", func() bool { return learner.Status().Applied == n.Status().Last })
		w.pass(witnessTicks)
		old := n.fs.CrashClone(1, w.rng)
		w.write(n, 4)
		w.pass(heartbeatTicks)
		w.cutPower(n, 1)
		n.fs, w.prefers = old, true
		w.must(n, n.open())
		w.must(n, n.Want([]MemberID{1}, learner.id))
		w.isolate(1)
		w.pass(witnessTicks / 2)
		w.loses = nil
		w.passBusy(2 * heartbeatTicks)
		w.mustBe(n, Outdated)
	})
}

// TestADiskFromBeforeItsCopyDoesNotVote: it knows of no member to wait for, and any log is ahead of its own.
func TestADiskFromBeforeItsCopyDoesNotVote(t *testing.T) {
	led(t, 1, func(w *world, leader *node) {
		other, n := w.add(nil), w.add(nil)
		old := n.fs.CrashClone(1, w.rng)
		w.loses = func(m *Message) bool { return m.From == n.id && m.To == other.id }
		w.want(1, 2, 3)
		w.until("all vote", func() bool { return len(other.Status().Voters) == 3 && !other.Status().Changing })
		w.isolate(other.id)
		w.write(leader, 8)
		w.cutPower(n, 1)
		n.fs = old
		w.must(n, n.open())
		w.isolate(leader.id)
		other.Miss(leader.id)
		w.passBusy(witnessTicks / 2)
		if s := other.Status(); s.Term != leader.Status().Term {
			w.fail("member 2 has found votes: %+v", s)
		}
		w.loses = nil
		w.passBusy(2 * heartbeatTicks)
		w.mustBe(n, Outdated)
		w.mustMove(1, 2)
	})
}

// TestAStartTakesNoPartBeforeItHasHeardAll: whatever it is sent, and whether its disk is its own or wiped.
func TestAStartTakesNoPartBeforeItHasHeardAll(t *testing.T) {
	for _, isWiped := range []bool{false, true} {
		led(t, 3, func(w *world, leader *node) {
			n := w.node(2)
			if w.cutPower(n, 1); isWiped {
				n.fs = vfs.NewCrash(1)
			}
			w.must(n, n.open())
			w.must(n, n.advance(-1))
			count, term := n.own.FlushedEnd(), leader.raft.BasicStatus().GetTerm()+1
			for _, kind := range []pb.MessageType{pb.MsgHeartbeat, pb.MsgApp, pb.MsgTimeoutNow, pb.MsgVote} {
				n.Receive(&Message{Version: formatVersion, From: 1, To: 2, Body: &Raft{Message: &pb.Message{
					Type: kind.Enum(), From: proto.Uint64(1), To: proto.Uint64(2), Term: &term,
				}}})
			}
			w.network = nil
			if w.must(n, n.advance(-1)); len(w.network) > 0 || n.own.FlushedEnd() != count {
				w.fail("it has sent %d messages and written %d records", len(w.network), n.own.FlushedEnd()-count)
			}
		})
	}
}

// TestAVoteThatWasHeldBackIsGiven: the candidate need not ask again.
func TestAVoteThatWasHeldBackIsGiven(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.restart(w.node(2))
		w.isolate(1)
		w.node(3).Miss(1)
		w.pass(heirTicks)
		if s := w.node(3).Status(); s.Term != leader.Status().Term+1 || s.Leads {
			w.fail("member 3 does not wait for a vote: %+v", s)
		}
		leader.greet()
		w.loses = func(m *Message) bool { _, isRaft := m.Body.(*Raft); return isRaft && m.To == 1 }
		if w.settle(); !w.node(3).Status().Leads {
			w.fail("member 3 does not lead")
		}
	})
}

// TestAStartDoesNotWaitLongForWhoIsAway: two of three are enough.
func TestAStartDoesNotWaitLongForWhoIsAway(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.cutPower(w.node(3), 0)
		w.restart(w.node(2))
		w.write(leader, 4)
		before := w.book[0].ends
		w.pass(witnessTicks + 2*heartbeatTicks)
		if w.book[0].ends == before {
			w.fail("nothing is committed")
		}
	})
}

// TestAStartDoesNotWaitForWhoIsOut: it will never speak again.
func TestAStartDoesNotWaitForWhoIsOut(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.node(3).isGone = true
		w.want(1, 2, w.add(nil).id)
		w.until("3 is out", func() bool { return !leader.marks.applied.has(3) })
		w.pass(witnessTicks)
		w.restart(w.node(2))
		if got := w.node(2).witnesses.unheard; !slices.Equal(got, []MemberID{1, 4}) {
			w.fail("it waits for %v", got)
		}
	})
}

// TestAStartWaitsForWhoMayHaveCome: others may have committed a change that it only has.
func TestAStartWaitsForWhoMayHaveCome(t *testing.T) {
	led(t, 3, func(w *world, _ *node) {
		w.loses = lostIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, w.add(nil).id)
		w.settle()
		w.restart(w.node(2))
		if got := w.node(2).witnesses.unheard; !slices.Equal(got, []MemberID{1, 3, 4}) {
			w.fail("it waits for %v", got)
		}
	})
}
