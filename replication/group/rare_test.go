package group

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Histories that are too rare for the simulation: under steady load, or with faults that last.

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
			if w.must(n, err); i%10 == 0 {
				n.Tick()
			}
		}
	}
}

func TestABusyGroupForgetsMarks(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.markBytes = 4 << 10
		for range 3 {
			w.add([]MemberID{1, 2, 3})
		}
		w.keepBusy(w.elect(1), 1000)
		for _, n := range w.up() {
			if n.marks.size > 4*w.markBytes || n.own.Start() == 0 {
				w.fail("member %d keeps %d bytes of marks, from offset %d on", n.id, n.marks.size, n.own.Start())
			}
		}
	})
}

func TestABusyLeaderGivesACopy(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		missed := leader.Status().Last
		if w.keepBusy(leader, 2000); n.Status().Applied < missed {
			w.fail("it has mark %d, and had missed %d", n.Status().Applied, missed)
		}
	})
}

// copySlowly lets each piece of a copy take so many ticks, until something is so.
func (w *world) copySlowly(ticks int, isSo func() bool) {
	now, arriving := 0, map[int][]*Message{}
	w.loses = func(m *Message) bool {
		_, isPiece := m.Body.(*Piece)
		if isPiece {
			arriving[now+ticks] = append(arriving[now+ticks], m)
		}
		return isPiece
	}
	for ; !isSo(); now++ {
		for _, m := range arriving[now] {
			w.node(m.To).Receive(m)
		}
		if w.pass(1); now > 3000 {
			w.fail("the copy does not end")
		}
	}
}

// TestACopyOverASlowLink: each piece comes when it has been asked for again.
func TestACopyOverASlowLink(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		w.copySlowly(electionTicks+1, func() bool { return n.Status().Applied == leader.Status().Applied })
		w.checkKeys(n)
	})
}

// TestALongCopyThatTheMajorityNeeds: the leader commits nothing meanwhile, and has to stay.
func TestALongCopyThatTheMajorityNeeds(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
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

// TestMostDisksAreFull: the leader has marks that they cannot take, and the best claim.
func TestMostDisksAreFull(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.node(2).fill(true)
		w.node(3).fill(true)
		w.write(leader, 200)
		w.pass(stallTicks + 2)
		w.until("a member leads", func() bool { return w.leader() != nil })
	})
}

// TestADamagedMemberDoesNotCopy: its leader would put off compactions until it is replaced.
func TestADamagedMemberDoesNotCopy(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.node(3)
		w.cutPower(n, 0)
		w.must(n, n.fs.RemoveAll("/d/p0s"))
		w.write(leader, 400)
		w.drop(leader)
		w.must(n, n.open())
		leader.o.MarkBytes = 4 << 10
		w.pass(2 * silenceTicks)
		for range 2 * silenceTicks {
			if w.pass(1); leader.Status().IsSource {
				w.fail("the leader takes itself for a source")
			}
		}
	})
}

// TestAnHeirThatHearsNothing: Raft takes no marks while the lead is being handed over.
func TestAnHeirThatHearsNothing(t *testing.T) {
	led(t, 3, func(w *world, _ *node) {
		w.loses = func(m *Message) bool { return m.From == 1 && m.To == 2 }
		w.want(2, 3)
		w.pass(1)
		w.mustMove(3)
	})
}

// TestAPowerCutWithinAReset leaves an empty log one behind its old end, here just where the source's gaps end.
func TestAPowerCutWithinAReset(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n, source := w.node(3), leader.parts[0].logs[staging]
		stage := func(records int) {
			for range records {
				w.must(leader, leader.parts[0].produce(staging, 500))
				w.settle()
			}
		}
		stage(60)
		w.pass(4)
		w.isolate(3)
		stage(1)
		w.must(leader, source.Roll())
		stage(1)
		w.drop(leader)
		n.disk.Add(vfs.Fault{Op: vfs.OpSyncDir, Before: func(string) {
			if l := n.parts[0].logs[staging]; n.left == nil && l.Start() == source.GapsBelow() && l.End() == l.Start() {
				n.left = n.fs.Crash(0, w.rng)
			}
		}})
		w.loses = nil
		w.until("the power goes", func() bool { return !n.isUp() })
		w.must(n, n.open())
		w.mustMove(3)
	})
}

// TestAnErrorOfAdvanceIsFinal: it may come between two calls of Raft, which panics when it is asked again.
func TestAnErrorOfAdvanceIsFinal(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		w.mustMove(1, 2, 3)
		leader.Receive(&Message{Version: formatVersion + 1, From: 2, To: 1, Body: &Hello{}})
		for range 2 {
			w.produce(leader, 4)
			if _, err := leader.Advance(); !errors.Is(err, ErrFormat) {
				w.fail("a member that has failed says %v", err)
			}
		}
	})
}

// TestASlowFollowerAnswersInBetween: each of its appends takes a tick, as those do that make a log's files. A leader
// that hears nothing for an election's time gives up.
func TestASlowFollowerAnswersInBetween(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		for range 3 * electionTicks {
			w.produce(leader, 1)
			w.must(leader, leader.advance(-1))
		}
		sent, slow := w.network, w.node(2)
		w.network = nil
		for _, m := range sent {
			w.deliver(m)
		}
		appends, answers, silence := 0, 0, 0
		slow.parts[0].onAppend = func() {
			if slow.Tick(); len(w.network) > answers {
				answers, silence = len(w.network), 0
			}
			if appends, silence = appends+1, silence+1; silence >= electionTicks/2 {
				w.fail("it has been silent for %d ticks", silence)
			}
		}
		if w.must(slow, slow.advance(-1)); appends != 3*electionTicks {
			w.fail("it has taken %d marks", appends)
		}
	})
}

// TestNoMarkOfAPartitionThatJustBroke: it has forgotten what its bounds have to say, and the turn has taken its
// input already.
func TestNoMarkOfAPartitionThatJustBroke(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		before := w.book[0].ends
		leader.parts[0].onPosition = func() { leader.Report(log.ErrCorrupt) }
		w.produce(leader, 4)
		w.until("another member leads", func() bool { return w.leader() != nil && w.leader() != leader })
		if w.book[0].ends != before {
			w.fail("partition 0 is committed up to %d, and was up to %d", w.book[0].ends, before)
		}
		w.mustMove(2, 3)
	})
}

// TestALogThatACrashLeftWithinABatch: the source's start has since come to lie there, too, and it sends the
// whole batch.
func TestALogThatACrashLeftWithinABatch(t *testing.T) {
	led(t, 3, func(w *world, _ *node) {
		n := w.node(2)
		r, f, piece := n.parts[0], &fetch{begun: map[logName]int64{}}, &Piece{}
		w.must(n, r.Reset(visible, 101))
		piece.Logs[visible] = SourceLog{First: 100, Start: 102}
		_, err := f.emptyWhatCannotGoOn(0, r, piece)
		if w.must(n, err); r.logs[visible].End() != 100 {
			w.fail("the log ends at %d, where the source's first batch does not begin", r.logs[visible].End())
		}
	})
}

// TestALeaderProbesAFollowerThatHasLostMarks: in this history the two repeated an append and its rejection without end.
func TestALeaderProbesAFollowerThatHasLostMarks(t *testing.T) {
	simulate(t, 12423117365212246528)
}
