package raftgroup

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// These tests cover scenarios that the random simulation rarely reaches: steady load and
// long-lasting faults.

// keepBusy lets a leader append during each of its syncs, so that Raft always has something ready.
func (w *world) keepBusy(leader *node, syncs int) {
	for i := range syncs {
		w.produce(leader, 1)
		for _, n := range w.up() {
			w.must(n, n.advance(0))
		}
		sent := w.network
		w.network = nil
		for _, m := range sent {
			w.deliver(m)
		}
		for _, n := range w.up() {
			_, err := n.committer.CommitOnce()
			w.must(n, err)
			if i%10 == 0 {
				n.Tick()
			}
		}
	}
}

func TestBusyGroupCompactsMarks(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.markBytes = 4 << 10
		for range 3 {
			w.add([]MemberID{1, 2, 3})
		}
		w.keepBusy(w.elect(1), max(300, seeds.Count(1000)))
		for _, n := range w.up() {
			if n.marks.size > 4*w.markBytes || n.raftLog.Start() == 0 {
				w.fail("member %d keeps %d bytes of marks, from offset %d on", n.id, n.marks.size, n.raftLog.Start())
			}
		}
	})
}

func TestBusyLeaderServesSnapshot(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		missed := leader.Status().Last
		w.keepBusy(leader, seeds.Count(2000))
		if n.Status().Applied < missed {
			w.fail("the follower has applied %d, want at least %d", n.Status().Applied, missed)
		}
	})
}

// copySlowly delays each chunk of a snapshot transfer by the given ticks, until cond holds.
func (w *world) copySlowly(ticks int, cond func() bool) {
	now, arriving := 0, map[int][]*Message{}
	w.drops = func(m *Message) bool {
		_, isChunk := m.Body.(*Chunk)
		if isChunk {
			arriving[now+ticks] = append(arriving[now+ticks], m)
		}
		return isChunk
	}
	for ; !cond(); now++ {
		for _, m := range arriving[now] {
			w.node(m.To).Receive(m)
		}
		w.runTicks(1)
		if now > 3000 {
			w.fail("the snapshot transfer did not finish")
		}
	}
}

// TestSnapshotOverSlowLink delivers each chunk only after its request has been retried.
func TestSnapshotOverSlowLink(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		w.copySlowly(electionTicks+1, func() bool { return n.Status().Applied == leader.Status().Applied })
		w.checkKeys(n)
	})
}

// TestLongSnapshotNeededForQuorum checks that the leader stays although it cannot commit during the
// transfer.
func TestLongSnapshotNeededForQuorum(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.isolate(3)
		for range 600 {
			w.must(leader, leader.parts[0].produce(staging, 500))
			w.settle()
		}
		w.drop(leader)
		w.cutPower(w.node(2), 0)
		w.restart(leader)
		w.copySlowly(electionTicks-2, func() bool { return w.leader() != nil })
	})
}

// TestMajorityOfDisksFull checks that a leader emerges although the best log has marks that the
// others cannot store.
func TestMajorityOfDisksFull(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.node(2).setFull(true)
		w.node(3).setFull(true)
		w.write(leader, 200)
		w.runTicks(stallTicks + 2)
		w.until("a member leads", func() bool { return w.leader() != nil })
	})
}

// TestCorruptMemberFetchesNoSnapshot guards against a leader that postpones compaction until the
// member is replaced.
func TestCorruptMemberFetchesNoSnapshot(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(3)
		w.cutPower(n, 0)
		w.must(n, n.fs.RemoveAll("/d/p0s"))
		w.write(leader, 400)
		w.drop(leader)
		w.must(n, n.open())
		leader.o.MarkBytes = 4 << 10
		w.runTicks(2 * silenceTicks)
		for range 2 * silenceTicks {
			w.runTicks(1)
			if leader.Status().IsSource {
				w.fail("the leader reports a snapshot transfer")
			}
		}
	})
}

// TestUnreachableTransferee checks that commits resume, although Raft drops proposals during a
// leadership transfer.
func TestUnreachableTransferee(t *testing.T) {
	withLeader(t, 3, func(w *world, _ *node) {
		w.drops = func(m *Message) bool { return m.From == 1 && m.To == 2 }
		w.want(2, 3)
		w.runTicks(1)
		w.mustCommit(3)
	})
}

// TestPowerCutDuringReset leaves an empty log that starts one offset after its old end, which is
// exactly where the source's compaction gaps end.
func TestPowerCutDuringReset(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n, source := w.node(3), leader.parts[0].logs[staging]
		stage := func(records int) {
			for range records {
				w.must(leader, leader.parts[0].produce(staging, 500))
				w.settle()
			}
		}
		stage(60)
		w.runTicks(4)
		w.isolate(3)
		stage(1)
		w.must(leader, source.Roll())
		stage(1)
		w.drop(leader)
		n.disk.Add(vfs.Fault{Op: vfs.OpSyncDir, Before: func(string) {
			if l := n.parts[0].logs[staging]; n.crashed == nil && l.Start() == source.GapsBelow() && l.End() == l.Start() {
				n.crashed = n.fs.Crash(0, w.rng)
			}
		}})
		w.drops = nil
		w.until("the power fails", func() bool { return !n.isUp() })
		w.must(n, n.open())
		w.mustCommit(3)
	})
}

// TestAnErrorOfAdvanceIsFinal checks that a failed member stops using Raft, which can panic after
// an interrupted step.
func TestAnErrorOfAdvanceIsFinal(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		w.mustCommit(1, 2, 3)
		leader.Receive(&Message{Version: formatVersion + 1, From: 2, To: 1, Body: &Hello{}})
		for range 2 {
			w.produce(leader, 4)
			if _, err := leader.Advance(); !errors.Is(err, ErrFormat) {
				w.fail("Advance on a failed member returned %v", err)
			}
		}
	})
}

// TestSlowFollowerRespondsBetweenAppends makes each append take a tick, as when it creates a log's
// files. The leader would step down after an election timeout without responses.
func TestSlowFollowerRespondsBetweenAppends(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		for range 3 * electionTicks {
			w.produce(leader, 1)
			w.must(leader, leader.advance(-1))
		}
		sent, slow := w.network, w.node(2)
		w.network = nil
		for _, m := range sent {
			w.deliver(m)
		}
		appends, responses, silence := 0, 0, 0
		slow.parts[0].onAppend = func() {
			slow.Tick()
			if len(w.network) > responses {
				responses, silence = len(w.network), 0
			}
			if appends, silence = appends+1, silence+1; silence >= electionTicks/2 {
				w.fail("the follower was silent for %d ticks", silence)
			}
		}
		w.must(slow, slow.advance(-1))
		if appends != 3*electionTicks {
			w.fail("the follower appended %d marks", appends)
		}
	})
}

// TestNoMarkAfterCorruptionReport reports corruption after the mailbox was drained. The partition's
// bounds are no longer valid, so they must not be proposed.
func TestNoMarkAfterCorruptionReport(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		before := w.model[0].ends
		leader.parts[0].onPosition = func() { leader.Report(log.ErrCorrupt) }
		w.produce(leader, 4)
		w.until("another member leads", func() bool { return w.leader() != nil && w.leader() != leader })
		if w.model[0].ends != before {
			w.fail("partition 0 is committed up to %d, and was up to %d", w.model[0].ends, before)
		}
		w.mustCommit(2, 3)
	})
}

// TestLogStartsInsideBatchAfterCrash checks that such a log is reset. The source's start offset is
// in the same batch, and the source sends the whole batch.
func TestLogStartsInsideBatchAfterCrash(t *testing.T) {
	withLeader(t, 3, func(w *world, _ *node) {
		n := w.node(2)
		r, f, chunk := n.parts[0], &fetch{resetLogs: map[logName]int64{}}, &Chunk{}
		w.must(n, r.Reset(partitionLog, 101))
		chunk.Logs[partitionLog] = SourceLog{First: 100, Start: 102}
		_, err := f.resetStaleLogs(0, r, chunk)
		w.must(n, err)
		if r.logs[partitionLog].End() != 100 {
			w.fail("the log ends at %d, not at the base offset of the source's first batch", r.logs[partitionLog].End())
		}
	})
}

func TestCopyOfATrimmedLogWastesOneBatch(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.write(leader, 200)
		r, chunk := leader.parts[0], &Chunk{}
		l := r.logs[partitionLog]
		w.must(leader, l.AdvanceStart(l.End()/2))
		req := &ChunkRequest{}
		req.To[partitionLog] = l.End()
		buffer, err := readChunkBatches(chunk, r, req, 1<<20)
		defer buffer.Release()
		w.must(leader, err)
		if len(chunk.Batches) != batch.Batch(chunk.Batches).Length() {
			w.fail("the chunk that makes the requester empty its log has %d bytes", len(chunk.Batches))
		}
	})
}

// TestALeaderProbesAFollowerThatHasLostMarks runs a seed that can provoke an endless loop of
// appends and rejections.
func TestALeaderProbesAFollowerThatHasLostMarks(t *testing.T) {
	simulate(t, 12423117365212246528)
}
