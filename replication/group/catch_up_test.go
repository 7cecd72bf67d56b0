package group

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
)

// TestACatchUpHasAWindowOfBytes: the leader reads what it sends on the goroutine that commits for producers.
func TestACatchUpHasAWindowOfBytes(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.isolate(3)
		w.write(leader, 800)
		w.pass(2) // The producers have stopped.
		w.loses = nil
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

// TestADistantFollowerGainsOnBusyProducers: it responds once a tick, and in that time the producers write many
// times the smallest window.
func TestADistantFollowerGainsOnBusyProducers(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		const recordsPerTick = 20
		w.isolate(3)
		w.write(leader, 3*recordsPerTick)
		var delayed []*Message
		for ticks := 0; ticks < 2 || w.node(3).Status().Last+recordsPerTick/4 < leader.Status().Last; ticks++ {
			if ticks > 20 {
				w.fail("the follower has %d of %d marks", w.node(3).Status().Last, leader.Status().Last)
			}
			w.loses = nil
			for _, m := range delayed {
				w.deliver(m)
			}
			delayed = nil
			w.loses = func(m *Message) bool {
				if m.From == 3 {
					delayed = append(delayed, m)
				}
				return m.From == 3
			}
			w.pass(1)
			w.write(leader, recordsPerTick)
		}
	})
}

// TestAFollowerThatReturnsIsNotInSyncUntilItHasCaughtUp, although it was in sync a moment ago.
func TestAFollowerThatReturnsIsNotInSyncUntilItHasCaughtUp(t *testing.T) {
	for _, downTicks := range []int{0, silenceTicks + 1} {
		led(t, 3, func(w *world, leader *node) {
			n := w.node(3)
			w.cutPower(n, 0)
			w.write(leader, 80)
			w.pass(downTicks)
			w.loses = func(m *Message) bool { return m.To == 3 && m.size() > 0 }
			w.must(n, n.open())
			n.StandAside(downTicks == 0) // as a broker does while it starts
			w.pass(2 * heartbeatTicks)
			n.StandAside(false)
			if w.pass(electionTicks); slices.Contains(leader.Status().InSync, 3) {
				w.fail("it is in sync with %d of %d marks", n.Status().Last, leader.Status().Last)
			}
			w.loses = nil
			w.until("it is in sync", func() bool { return len(leader.Status().InSync) == 3 })
		})
	}
}

// TestTheMedianClockLeads when no two clocks agree.
func TestTheMedianClockLeads(t *testing.T) {
	for _, members := range []int{3, 5} {
		led(t, members, func(w *world, _ *node) {
			for _, n := range w.up() {
				n.clockMs = clock.UnixMs(n.id) * 1000
			}
			median := w.node(MemberID(members+1) / 2)
			w.pass(electionTicks)
			w.until("the median leads", func() bool { return w.leader() == median })
			w.mustMove(1, 2, 3)
			w.mustSayOnce(median.id, "no majority outvotes")
			w.mustNotLead(w.node(1))
		})
	}
}

// TestADiskFromWhenItWasTheOnlyVoter knows of no member to wait for, and is the preferred leader.
func TestADiskFromWhenItWasTheOnlyVoter(t *testing.T) {
	led(t, 1, func(w *world, n *node) {
		old := n.fs.CrashClone(1, w.rng)
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.until("all vote", func() bool { return len(n.Status().Voters) == 3 && !n.Status().Changing })
		w.write(n, 8)
		w.cutPower(n, 1)
		n.fs, w.prefers = old, true
		w.must(n, n.open())
		w.settle()
		w.passBusy(2 * heartbeatTicks)
		w.mustBe(n, Outdated)
		w.mustMove(2, 3)
	})
}
