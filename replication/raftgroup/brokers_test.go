package raftgroup

import (
	"bytes"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log"
)

// overTheWire encodes and decodes a message.
func overTheWire(m *Message) (*Message, error) {
	parts, err := m.Encode(nil)
	if err != nil {
		return nil, err
	}
	return Decode(bytes.Join(parts, nil))
}

func TestALeaderThatIsCutOffIsNotConfirmed(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		first, follower := leader.ReadIndex(), w.node(2).ReadIndex()
		w.settle()
		if !first.IsConfirmed() || follower.IsConfirmed() {
			w.fail("the leader is confirmed: %v; a follower: %v", first.IsConfirmed(), follower.IsConfirmed())
		}
		w.isolate(1)
		second := leader.ReadIndex()
		w.until("the leader gives up", func() bool { return leader.epoch == 0 })
		select {
		case <-second.Done():
		default:
			w.fail("the read index request is still pending")
		}
		if second.IsConfirmed() {
			w.fail("an isolated leader is confirmed")
		}
	})
}

// TestStaleMembershipRemovesNoMember covers a leader with older metadata than its predecessor.
func TestStaleMembershipRemovesNoMember(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.replaces = func(later, earlier MemberID) bool { return later == 4 && earlier == 3 }
		w.cutPower(w.node(1), 1)
		w.must(w.node(1), w.node(1).open())
		w.add(nil)
		w.add(nil)
		hasVoters := func(ids ...MemberID) func() bool {
			return func() bool {
				l := w.leader()
				return l != nil && !l.Status().Changing && slices.Equal(l.Status().Voters, ids)
			}
		}
		w.want(1, 2, 3)
		w.until("three vote", hasVoters(1, 2, 3))
		w.want(1)
		w.runTicks(50)
		if !hasVoters(1, 2, 3)() {
			w.fail("the voters are %v", w.node(1).Status().Voters)
		}
		w.add(nil)
		w.cutPower(w.add(nil), 1) // Member 5 stays down.
		w.want(1, 2, 4, 5)
		w.until("the successor votes", hasVoters(1, 2, 4))
	})
}

// TestMessageSizeCountsBatches also checks that heartbeats do not queue behind batches.
func TestMessageSizeCountsBatches(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		w.isolate(3)
		w.write(leader, 80)
		w.drops = func(m *Message) bool {
			r, ok := m.Body.(*Raft)
			if m.size() > 2*leader.o.MessageBytes || m.size() > 0 && m.IsUrgent() ||
				ok && r.GetType() == pb.MsgHeartbeat && !m.IsUrgent() {
				w.fail("a message with %d bytes is urgent: %v", m.size(), m.IsUrgent())
			}
			return false
		}
		for range heartbeatTicks { // Busy producers open the follower's window beyond one message.
			w.write(leader, 40)
			w.runTicks(1)
		}
		w.mustCommit(1, 2, 3)
	})
}

func TestISR(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		want := func(when string, ticks int, ids ...MemberID) {
			w.runTicks(ticks)
			if !slices.Equal(leader.Status().InSync, ids) {
				w.fail("%s, %v are in sync", when, leader.Status().InSync)
			}
		}
		want("idle", LagTicks+1, 1, 2, 3)
		w.node(3).setFull(true)
		w.write(leader, 80)
		want("after a short lag", silenceTicks+1, 1, 2, 3)
		want("after a long lag", LagTicks, 1, 2)
		w.node(3).setFull(false)
		want("after disk space is freed", 2*electionTicks, 1, 2, 3)
		w.isolate(2)
		want("with an isolated follower", silenceTicks+1, 1, 3)
	})
}

// TestSlowFollowersStayInSync delays each message by three ticks under steady load.
func TestSlowFollowersStayInSync(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		var late [3][]*Message
		for now := range 2 * LagTicks {
			for _, m := range late[now%len(late)] {
				w.deliver(m)
			}
			w.produce(leader, 1)
			for _, n := range w.up() {
				n.Tick()
				w.must(n, n.advance(-1))
			}
			late[now%len(late)], w.network = w.network, nil
		}
		if s := leader.Status(); len(s.InSync) != 3 {
			w.fail("%v are in sync", s.InSync)
		}
	})
}

func TestNewVotersAreInSyncAtOnce(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		first := w.elect(1)
		w.add(nil)
		w.add(nil)
		w.want(1, 2, 3)
		w.until("others vote", func() bool { return len(first.Status().Voters) == 3 })
		if s := first.Status(); len(s.InSync) != 3 {
			w.fail("%v are in sync", s.InSync)
		}
	})
}

// TestPromotedVotersOutliveTheLeader loses the first voter at the earliest moment at which operators
// see a full ISR. Each message takes one tick.
func TestPromotedVotersOutliveTheLeader(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		first := w.elect(1)
		w.add(nil)
		w.add(nil)
		w.want(1, 2, 3)
		for ticks := 0; len(first.Status().InSync)-len(first.Status().Promoting) < 3; ticks++ {
			if ticks > stallTicks {
				w.fail("the promotion does not end")
			}
			w.tickWithOneHop()
		}
		w.network = nil
		w.isolate(1)
		w.until("another leads", func() bool { return w.node(2).Status().Leads || w.node(3).Status().Leads })
	})
}

func (w *world) tickWithOneHop() {
	sent := w.network
	w.network = nil
	for _, m := range sent {
		w.deliver(m)
	}
	for _, n := range w.up() {
		n.Tick()
		w.must(n, n.advance(-1))
	}
}

// TestCorruptionCountsOnceOthersVote checks that only a sole voter tolerates an offline partition.
// If it kept leading after other voters joined, the partition would stay unavailable.
func TestCorruptionCountsOnceOthersVote(t *testing.T) {
	for isStillOffline, want := range map[bool]Condition{true: Corrupt, false: Healthy} {
		inWorld(t, 1, 1, func(w *world) {
			first := w.elect(1)
			first.offline[1] = true
			first.Report(log.ErrCorrupt)
			w.runTicks(electionTicks)
			if first.Status().Condition != Healthy || first.epoch == 0 {
				w.fail("the sole voter stopped leading")
			}
			first.offline[1] = isStillOffline // Its topic may have been deleted.
			w.add(nil)
			w.add(nil)
			w.want(1, 2, 3)
			w.until("others vote", func() bool { return len(first.Status().Voters) > 1 })
			w.runTicks(silenceTicks + 1)
			if first.Status().Condition != want {
				w.fail("its condition is %v, want %v", first.Status().Condition, want)
			}
		})
	}
}

// TestCorruptionWaitsForEndOfChange checks that the old voter participates until the joint change
// ends, because no entry can commit without it. Each message takes one tick.
func TestCorruptionWaitsForEndOfChange(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		first := w.elect(1)
		first.offline[1] = true
		first.Report(log.ErrCorrupt)
		w.add(nil)
		w.add(nil)
		w.want(1, 2, 3)
		for range stallTicks {
			w.tickWithOneHop()
		}
		w.until("another leads", func() bool { return w.leader() != nil && w.leader() != first })
		w.mustCommit(2, 3)
	})
}

// TestRestartDoesNotLogOldChanges guards against log lines that an operator would mistake for a new
// membership change.
func TestRestartDoesNotLogOldChanges(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		reported := func() int { return w.logs.FilterMessage("replica group membership changed").Len() }
		w.elect(1)
		before := reported()
		w.add(nil)
		w.want(1, 2, 3, 4)
		w.until("four vote", func() bool { return len(w.node(4).Status().Voters) == 4 && !w.node(1).Status().Changing })
		w.mustCommit(1, 2, 3, 4)
		w.mustCommit(1, 2, 3, 4) // Every member has now persisted the commit of the change.
		if reported() == before {
			w.fail("the membership change was not logged")
		}
		before = reported()
		w.cutPower(w.node(2), 1)
		w.must(w.node(2), w.node(2).open())
		w.mustCommit(1, 2, 3, 4)
		if reported() != before {
			w.fail("the restart logged %d old changes", reported()-before)
		}
	})
}

// FuzzDecode checks that every decodable message survives a round trip.
func FuzzDecode(f *testing.F) {
	marks := &Raft{
		Message: &pb.Message{
			Type: pb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)),
			Entries: []*pb.Entry{{Index: new(uint64(1)), Data: encodeMark(sampleDeltas, 5)}},
		},
		Batches: []MarkBatches{{{[]byte("abc"), nil}, {nil, []byte("de")}}},
	}
	for _, body := range []Body{
		marks, &Hello{SentAt: -1}, &RemovalNotice{}, &SnapshotRequest{}, &SnapshotResponse{Snapshot: sampleRecord().base},
		&ChunkRequest{},
		&ChunkRequest{IsPaced: true, Allowance: 5},
		&Chunk{Batches: []byte("abc")},
		&Chunk{Pace: &Pace{IsHeld: true, Priority: 2, Written: 9}},
	} {
		m := &Message{Version: formatVersion, From: 1, To: 2, Body: body}
		parts, _ := m.Encode(nil)
		if _, err := overTheWire(m); err != nil {
			f.Fatal(err)
		}
		f.Add(bytes.Join(parts, nil))
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		m, err := Decode(p)
		if err != nil {
			return
		}
		if again, err := overTheWire(m); err != nil || again.size() != m.size() {
			t.Errorf("%+v comes back as %+v, %v", m, again, err)
		}
	})
}
