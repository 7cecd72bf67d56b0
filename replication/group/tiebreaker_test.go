package group

import (
	"errors"
	"slices"
	"testing"
)

// damage starts a member again without one of its logs.
func (w *world) damage(n *node) {
	w.note("%d loses a staging log", n.id)
	w.cutPower(n, 1)
	w.must(n, errors.Join(n.fs.RemoveAll("/d/p0s"), n.fs.SyncDir("/d"), n.open()))
}

// TestADamagedVoterBreaksTheTie: one disk is gone and one is damaged, while the leader has records in flight.
func TestADamagedVoterBreaksTheTie(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.damage(w.node(2))
		w.node(3).isGone = true
		w.write(leader, 8)
		fresh := w.add(nil)
		w.isolate(fresh.id)
		w.want(1, 2, fresh.id)
		w.until("the new member is a learner", func() bool { return len(leader.Status().Learners) == 1 })
		w.mustStayLeaderless(stallTicks) // A record would be on one disk only.
		w.restart(w.node(2))
		w.loses = nil
		w.mustMove(1, fresh.id)
		w.mustBe(w.node(2), Damaged)
	})
}

// TestTwoDamagedVotersAreReplaced: one of them needs marks that the leader has forgotten.
func TestTwoDamagedVotersAreReplaced(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		first, second := w.node(2), w.node(3)
		w.want(1, 2, 3)
		w.damage(second)
		leader.o.MarkBytes = 4 << 10
		w.write(leader, 400)
		if w.pass(reluctanceTicks); second.Status().IsDispensable || second.tiebreak.lacksBytes {
			w.fail("a damaged member is used beside an intact majority")
		}
		w.damage(first)
		w.until("2 may be replaced", func() bool { return first.Status().IsDispensable })
		first.isGone = true
		w.want(1, 3, w.add(nil).id)
		w.mustMove(1, 4)
		w.want(1, 4, w.add(nil).id)
		w.until("3 is out", func() bool { return second.Status().Condition == Out })
		w.mustMove(1, 4, 5)
	})
}

// TestNoTiebreakerForAVoterThatIsDown: the damaged member keeps its marks as they are, so it can be repaired.
func TestNoTiebreakerForAVoterThatIsDown(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		w.want(1, 2, 3)
		w.damage(n)
		w.cutPower(w.node(3), 0)
		w.write(leader, 8)
		if w.pass(3 * stallTicks); n.tiebreak.lacksBytes || n.Status().IsDispensable {
			w.fail("the damaged member has become a tiebreaker")
		}
	})
}

// TestATiebreakerGetsOnlyDurableMarks: with a mark that the only intact member loses, it would never vote for it.
func TestATiebreakerGetsOnlyDurableMarks(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.damage(w.node(2))
		w.damage(w.node(3))
		w.until("the leader commits with them", func() bool {
			return leader.isInCharge() && leader.tiebreak.usedIn == leader.Status().Term
		})
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.must(leader, leader.advance(0))
		w.cutPower(leader, 0)
		w.settle()
		w.must(leader, leader.open())
		w.until("the voters are replaced", func() bool { return slices.Equal(leader.Status().Voters, w.wanted) })
		w.mustMove(1, 4, 5)
	})
}
