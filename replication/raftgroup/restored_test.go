package raftgroup

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestTheNewestBackupWinsTheFirstElection: only member 3 has the last entry, and no disk knows whether it was
// acknowledged. Member 1 is the preferred leader.
func TestTheNewestBackupWinsTheFirstElection(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		newest := w.restartWithNewestEntryOn3(leader)
		w.mustCommit(1, 2, 3)
		if !leader.marks.has(newest.Index, newest.Term) {
			w.fail("the entry %+v is lost", newest)
		}
	})
}

// TestTheNewestBackupWaitsForVotersWithoutMetadata uses voters that are NotServing and accept no
// entries, as they do until a recovery has run.
func TestTheNewestBackupWaitsForVotersWithoutMetadata(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		newest := w.restartWithNewestEntryOn3(leader)
		w.drops = dropIf(pb.MsgApp, func(m *Message) bool { return m.From == 3 })
		leader.SetNotServing(true)
		w.node(2).SetNotServing(true)
		w.runTicks(3 * stallTicks)
		w.drops = nil
		leader.SetNotServing(false)
		w.node(2).SetNotServing(false)
		w.mustCommit(1, 2, 3)
		if !leader.marks.has(newest.Index, newest.Term) {
			w.fail("the entry %+v is lost", newest)
		}
	})
}

func (w *world) restartWithNewestEntryOn3(leader *node) EntryID {
	w.drops = func(m *Message) bool { return m.To != 3 }
	w.produce(leader, 4)
	w.must(leader, leader.advance(0)) // The leader sends the entry but does not sync it.
	w.cutPower(leader, 0)
	w.settle()
	newest := w.node(3).marks.idOf(w.node(3).marks.last())
	if w.node(2).marks.last() >= newest.Index {
		w.fail("member 3 has no entry that member 2 lacks")
	}
	w.drops, w.prefers = nil, true
	w.restart(w.node(2))
	w.restart(w.node(3))
	w.must(leader, leader.open())
	w.want(1, 2, 3)
	return newest
}

func TestStaleVoterIsReplacedDespiteCorruptVoter(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		restored := w.node(2)
		backup := restored.fs.CrashClone(1, w.rng)
		w.want(1, 2, 3)
		w.write(leader, 8)
		w.cutPower(restored, 1)
		restored.fs = backup
		w.must(restored, restored.open())
		w.corrupt(w.node(3))
		w.until("2 may be replaced", func() bool { return restored.Status().IsDispensable })
		w.mustBe(restored, StaleDisk)
		restored.isGone = true
		w.want(1, 3, w.add(nil).id)
		w.mustCommit(1, 4)
	})
}
