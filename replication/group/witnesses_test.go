package group

import "testing"

// withAnOldDisk lets 1 and 3 commit records in a new term of which 2 knows nothing, and starts 1 with a disk from
// before. For a while it is only 2 that talks to it. prepare says what 2 does when it is cut off.
func withAnOldDisk(t *testing.T, first MemberID, prepare func(w *world, other *node)) {
	t.Helper()
	led(t, 3, func(w *world, _ *node) {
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
	})
}

// TestAnOldDiskDoesNotVoteTwice: it has led the term for which it is asked.
func TestAnOldDiskDoesNotVoteTwice(t *testing.T) {
	withAnOldDisk(t, 3, func(_ *world, other *node) { other.Miss(3) })
}

// TestAnOldDiskDoesNotFollowAFormerLeader: together they would commit other records in the place of committed ones.
func TestAnOldDiskDoesNotFollowAFormerLeader(t *testing.T) {
	withAnOldDisk(t, 2, func(w *world, other *node) { w.produce(other, 8) })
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
