package raftgroup

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
)

// TestCatchUpIsLimitedByWindow checks that the leader avoids large reads, which would delay
// commits.
func TestCatchUpIsLimitedByWindow(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.isolate(3)
		w.write(leader, 800)
		w.runTicks(2) // The producers have stopped.
		w.drops = nil
		for trips := 0; w.node(3).Status().Last < leader.Status().Last; trips++ {
			if trips > 1000 {
				w.fail("the follower does not catch up")
			}
			if len(w.network) == 0 {
				w.tick()
			}
			w.must(leader, leader.advance(-1))
			inFlight := 0
			for _, m := range w.network {
				inFlight += m.size()
			}
			if inFlight > 2*leader.o.MessageBytes {
				w.fail("the leader has read %d bytes at once", inFlight)
			}
			w.exchange(1)
		}
	})
}

// TestDistantFollowerCatchesUpUnderLoad uses a follower that responds once per tick, while
// producers write many times the minimum window per tick.
func TestDistantFollowerCatchesUpUnderLoad(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		const recordsPerTick = 20
		w.isolate(3)
		w.write(leader, 3*recordsPerTick)
		var delayed []*Message
		for ticks := 0; ticks < 2 || w.node(3).Status().Last+recordsPerTick/4 < leader.Status().Last; ticks++ {
			if ticks > 20 {
				w.fail("the follower has %d of %d marks", w.node(3).Status().Last, leader.Status().Last)
			}
			w.drops = nil
			for _, m := range delayed {
				w.deliver(m)
			}
			delayed = nil
			w.drops = func(m *Message) bool {
				if m.From == 3 {
					delayed = append(delayed, m)
				}
				return m.From == 3
			}
			w.runTicks(1)
			w.write(leader, recordsPerTick)
		}
	})
}

// TestRestartedFollowerLeavesISR checks that a follower gets no grace period after a restart.
func TestRestartedFollowerLeavesISR(t *testing.T) {
	for _, downTicks := range []int{0, silenceTicks + 1} {
		withLeader(t, 3, func(w *world, leader *node) {
			n := w.node(3)
			w.cutPower(n, 0)
			w.write(leader, 80)
			w.runTicks(downTicks)
			w.drops = func(m *Message) bool { return m.To == 3 && m.size() > 0 }
			w.must(n, n.open())
			n.SetNotServing(downTicks == 0) // as a broker does while it starts
			w.runTicks(2 * heartbeatTicks)
			n.SetNotServing(false)
			w.runTicks(electionTicks)
			if slices.Contains(leader.Status().InSync, 3) {
				w.fail("the follower is in sync with only %d of %d marks", n.Status().Last, leader.Status().Last)
			}
			w.drops = nil
			w.until("the follower is in sync", func() bool { return len(leader.Status().InSync) == 3 })
		})
	}
}

// TestTheMedianClockLeads covers the case in which no two clocks agree.
func TestTheMedianClockLeads(t *testing.T) {
	for _, members := range []int{3, 5} {
		withLeader(t, members, func(w *world, _ *node) {
			for _, n := range w.up() {
				n.clockMs = clock.UnixMs(n.id) * 1000
			}
			median := w.node(MemberID(members+1) / 2)
			w.runTicks(electionTicks)
			w.until("the median leads", func() bool { return w.leader() == median })
			w.mustCommit(1, 2, 3)
			w.mustLogOnce(median.id, "no majority outvotes")
			w.mustNotLead(w.node(1))
		})
	}
}

// TestStaleDiskOfFormerSoleVoter restores the preferred leader from a disk that knows no peers to
// wait for.
func TestStaleDiskOfFormerSoleVoter(t *testing.T) {
	withLeader(t, 1, func(w *world, n *node) {
		old := n.fs.CrashClone(1, w.rng)
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.until("all vote", func() bool { return len(n.Status().Voters) == 3 && !n.Status().Changing })
		w.write(n, 8)
		w.cutPower(n, 1)
		n.fs, w.prefers = old, true
		w.must(n, n.open())
		w.settle()
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
		w.mustCommit(2, 3)
	})
}
