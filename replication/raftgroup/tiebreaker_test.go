package raftgroup

import (
	"errors"
	"slices"
	"testing"
)

// corrupt restarts a member without one of its logs.
func (w *world) corrupt(n *node) {
	w.tracef("%d loses a staging log", n.id)
	w.cutPower(n, 1)
	w.must(n, errors.Join(n.fs.RemoveAll("/d/p0s"), n.fs.SyncDir("/d"), n.open()))
}

// TestCorruptVoterBreaksTie loses one disk and corrupts another while the leader has records in
// flight.
func TestCorruptVoterBreaksTie(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.corrupt(w.node(2))
		w.node(3).isGone = true
		w.write(leader, 8)
		fresh := w.add(nil)
		w.isolate(fresh.id)
		w.want(1, 2, fresh.id)
		w.until("the new member is a learner", func() bool { return len(leader.Status().Learners) == 1 })
		w.mustStayLeaderless(stallTicks) // A record would be on one disk only.
		w.restart(w.node(2))
		w.drops = nil
		w.mustCommit(1, fresh.id)
		w.mustBe(w.node(2), Corrupt)
	})
}

// TestTwoCorruptVotersAreReplaced includes a voter that needs marks that the leader has compacted.
func TestTwoCorruptVotersAreReplaced(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		first, second := w.node(2), w.node(3)
		w.want(1, 2, 3)
		w.corrupt(second)
		leader.o.MarkBytes = 4 << 10
		w.write(leader, 400)
		w.runTicks(campaignDelayTicks)
		if second.Status().IsDispensable || second.tiebreak.lacksBatches {
			w.fail("a corrupt member is a tiebreaker despite an intact quorum")
		}
		w.corrupt(first)
		w.until("2 may be replaced", func() bool { return first.Status().IsDispensable })
		first.isGone = true
		w.want(1, 3, w.add(nil).id)
		w.mustCommit(1, 4)
		w.want(1, 4, w.add(nil).id)
		w.until("3 is removed", func() bool { return second.Status().Condition == Removed })
		w.mustCommit(1, 4, 5)
	})
}

// TestNoTiebreakerForAVoterThatIsDown checks that the corrupt member accepts no marks, so it stays
// repairable.
func TestNoTiebreakerForAVoterThatIsDown(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		w.want(1, 2, 3)
		w.corrupt(n)
		w.cutPower(w.node(3), 0)
		w.write(leader, 8)
		w.runTicks(3 * stallTicks)
		if n.tiebreak.lacksBatches || n.Status().IsDispensable {
			w.fail("the corrupt member has become a tiebreaker")
		}
	})
}

// TestATiebreakerGetsOnlyDurableMarks crashes the only intact member before it syncs a mark. A
// tiebreaker with that mark would never vote for it.
func TestATiebreakerGetsOnlyDurableMarks(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.corrupt(w.node(2))
		w.corrupt(w.node(3))
		w.until("the leader commits with tiebreakers", func() bool {
			return leader.isEstablished() && leader.tiebreak.usedInTerm == leader.Status().Term
		})
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.must(leader, leader.advance(0))
		w.cutPower(leader, 0)
		w.settle()
		w.must(leader, leader.open())
		w.until("the voters are replaced", func() bool { return slices.Equal(leader.Status().Voters, w.desired) })
		w.mustCommit(1, 4, 5)
	})
}
