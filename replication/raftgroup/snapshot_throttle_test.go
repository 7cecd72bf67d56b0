package raftgroup

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// rates are the limits of all nodes.
type rates struct{ send, receive throttle.Rate }

// recordBytes is about the size of a batch from world.produce.
const recordBytes = 582

// withThrottle runs a scenario in a throttled Raft group of three, whose leader has all its marks. stored is the size
// of its batches.
func withThrottle(t *testing.T, limits rates, scenario func(w *world, leader *node, stored int)) {
	t.Helper()
	inWorld(t, 1, 0, func(w *world) {
		w.rates = &limits
		for range 3 {
			w.add([]MemberID{1, 2, 3})
		}
		leader := w.elect(1)
		w.write(leader, 200)
		w.runTicks(2 * heartbeatTicks)
		scenario(w, leader, leader.storedBytes())
	})
}

func (n *node) storedBytes() (bytes int) {
	for _, r := range n.parts {
		bytes += int(r.logs[0].Size() + r.logs[1].Size())
	}
	return bytes
}

// join adds a member with an empty disk.
func (w *world) join() *node {
	n := w.add(nil)
	w.want(1, 2, 3, n.id)
	return n
}

func (w *world) votes(n *node) bool { return slices.Contains(w.node(1).Status().Voters, n.id) }

// copyAtRate ticks until n votes, and writes a number of records in each tick. It checks that the copy never has more
// than the rate and those writes allow, and that it ends about when that is enough.
func (w *world) copyAtRate(leader, n *node, rate, records int) {
	stored := leader.storedBytes()
	for now := 1; !w.votes(n); now++ {
		w.write(leader, records)
		w.runTicks(1)
		allowed := now*rate/throttle.TicksPerSecond + leader.storedBytes() - stored
		if got := int(n.throttle.Receive.Stats().Bytes); got > allowed+recordBytes ||
			now > stored*throttle.TicksPerSecond/rate+2*electionTicks {
			w.fail("%d bytes are copied after %d ticks, of %d that are allowed", got, now, allowed)
		}
	}
}

// TestCopyKeepsToTheRate limits each side in turn. The copy must take small chunks, and not long pauses.
func TestCopyKeepsToTheRate(t *testing.T) {
	const rate = 10_000
	for _, limits := range []rates{{rate, throttle.Unlimited}, {throttle.Unlimited, rate}, {rate, rate}} {
		withThrottle(t, limits, func(w *world, leader *node, stored int) {
			n := w.join()
			w.drops = func(m *Message) bool {
				if _, isChunk := m.Body.(*Chunk); isChunk && m.size() > rate/throttle.TicksPerSecond {
					w.fail("a chunk has %d bytes", m.size())
				}
				return false
			}
			w.copyAtRate(leader, n, rate, 0)
			sent, received := leader.throttle.Send.Stats(), n.throttle.Receive.Stats()
			if sent.Bytes != int64(stored) || received.Bytes != int64(stored) || received.Running > 0 {
				w.fail("of %d bytes, %+v were sent and %+v received", stored, sent, received)
			}
		})
	}
}

// TestWritesOutrunTheThrottle writes at more than twice the rate, so the copy ends only because it is granted those
// writes too.
func TestWritesOutrunTheThrottle(t *testing.T) {
	const rate = 10_000
	for _, limits := range []rates{{rate, throttle.Unlimited}, {throttle.Unlimited, rate}} {
		withThrottle(t, limits, func(w *world, leader *node, _ int) {
			n, asMarks := w.join(), 0
			w.drops = func(m *Message) bool {
				if _, isRaft := m.Body.(*Raft); isRaft && m.To == n.id {
					asMarks += m.size()
				}
				return false
			}
			w.copyAtRate(leader, n, rate, 4)
			if asMarks > 4*recordBytes*2*electionTicks {
				w.fail("%d bytes have bypassed the throttle as marks", asMarks)
			}
			w.mustCommit(n.id)
		})
	}
}

func TestCopyThatAQuorumAwaitsIsNotThrottled(t *testing.T) {
	withThrottle(t, rates{0, 0}, func(w *world, leader *node, _ int) {
		n := w.lag(leader)
		w.runTicks(2 * silenceTicks)
		w.mustBe(n, Copying)
		if n.pacing.priority != throttle.AtRisk || n.throttle.Receive.Stats().Bytes > 0 {
			w.fail("the copy has priority %d, and %+v", n.pacing.priority, n.throttle.Receive.Stats())
		}
		w.cutPower(w.node(2), 0)
		w.mustCommit(3)
	})
}

// TestNewRateAppliesToRunningCopy also checks that the source postpones compaction during a long pause.
func TestNewRateAppliesToRunningCopy(t *testing.T) {
	withThrottle(t, rates{throttle.Unlimited, 10_000}, func(w *world, leader *node, _ int) {
		n := w.join()
		w.runTicks(2 * electionTicks)
		w.rates.receive = 0
		w.runTicks(1)
		before := n.storedBytes()
		for range 3 * silenceTicks {
			w.runTicks(1)
			if before == 0 || n.storedBytes() != before || !leader.Status().IsSource {
				w.fail("a paused copy went from %d to %d bytes; the leader has %+v", before, n.storedBytes(), leader.Status())
			}
		}
		w.rates.receive = throttle.Unlimited
		w.runTicks(3)
		if !w.votes(n) {
			w.fail("the copy has %d bytes without a limit", n.storedBytes())
		}
	})
}

func TestTwoCopiesAtATime(t *testing.T) {
	withThrottle(t, rates{100_000, throttle.Unlimited}, func(w *world, _ *node, stored int) {
		joiners, most := []*node{w.add(nil), w.add(nil), w.add(nil), w.add(nil)}, 0
		w.want(1, 2, 3, 4, 5, 6, 7)
		w.until("all vote", func() bool {
			unfinished := 0
			for _, n := range joiners {
				if n.storedBytes() > 0 && n.storedBytes() < stored {
					unfinished++
				}
			}
			most = max(most, unfinished)
			return w.votes(joiners[0])
		})
		if most != throttle.RunningMax {
			w.fail("%d copies ran at once", most)
		}
	})
}

// TestSnapshotWaitsForItsBatches checks the last chunks, whose sync the transfer has not awaited.
func TestSnapshotWaitsForItsBatches(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.join()
		for trips := 0; n.marks.applied.index == 0; trips++ {
			if trips%100 == 99 {
				w.tick()
			}
			sent := w.network
			w.network = nil
			for _, m := range sent {
				w.deliver(m)
			}
			for _, one := range w.up() {
				_, err := one.committer.CommitOnce()
				w.must(one, err)
				w.must(one, one.advance(0))
			}
		}
		for _, r := range n.parts {
			if l := r.logs[partitionLog]; l.FlushedEnd() < endsOf(leader.parts[r.id])[partitionLog] {
				w.fail("the snapshot is written, but partition %d is synced only up to %d", r.id, l.FlushedEnd())
			}
		}
	})
}

// TestThrottledSimulation runs the random faults of TestSimulation with a rate that holds most copies back.
func TestThrottledSimulation(t *testing.T) {
	for seed := range seeds.Many(*simulations / 6) {
		simulateWith(t, seed, &rates{20_000, 15_000})
	}
}
