package group

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestTheNewestBackupWinsTheFirstElection: only member 3 has the last entry, and no disk knows whether it was
// acknowledged. Member 1 is the preferred leader.
func TestTheNewestBackupWinsTheFirstElection(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		newest := w.restartWithNewestEntryOn3(leader)
		w.mustMove(1, 2, 3)
		if !leader.marks.has(newest.Index, newest.Term) {
			w.fail("the entry %+v is lost", newest)
		}
	})
}

// TestTheNewestBackupWaitsForVotersWithoutMetadata: they stand aside and take no entries until a recovery has run.
func TestTheNewestBackupWaitsForVotersWithoutMetadata(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		newest := w.restartWithNewestEntryOn3(leader)
		w.loses = lostIf(pb.MsgApp, func(m *Message) bool { return m.From == 3 })
		leader.StandAside(true)
		w.node(2).StandAside(true)
		w.pass(3 * stallTicks)
		w.loses = nil
		leader.StandAside(false)
		w.node(2).StandAside(false)
		w.mustMove(1, 2, 3)
		if !leader.marks.has(newest.Index, newest.Term) {
			w.fail("the entry %+v is lost", newest)
		}
	})
}

func (w *world) restartWithNewestEntryOn3(leader *node) EntryID {
	w.loses = func(m *Message) bool { return m.To != 3 }
	w.produce(leader, 4)
	w.must(leader, leader.advance(0)) // It sends the entry, and does not sync it.
	w.cutPower(leader, 0)
	w.settle()
	newest := w.node(3).marks.idOf(w.node(3).marks.last())
	if w.node(2).marks.last() >= newest.Index {
		w.fail("member 3 has no entry that member 2 lacks")
	}
	w.loses, w.prefers = nil, true
	w.restart(w.node(2))
	w.restart(w.node(3))
	w.must(leader, leader.open())
	w.want(1, 2, 3)
	return newest
}

func TestAnOutdatedVoterIsReplacedBesideADamagedOne(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		restored := w.node(2)
		backup := restored.fs.CrashClone(1, w.rng)
		w.want(1, 2, 3)
		w.write(leader, 8)
		w.cutPower(restored, 1)
		restored.fs = backup
		w.must(restored, restored.open())
		w.damage(w.node(3))
		w.until("2 may be replaced", func() bool { return restored.Status().IsDispensable })
		w.mustBe(restored, Outdated)
		restored.isGone = true
		w.want(1, 3, w.add(nil).id)
		w.mustMove(1, 4)
	})
}
