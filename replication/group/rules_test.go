package group

import (
	"context"
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Each test here is one history that a rule of DESIGN.md is for.

// led runs a history among so many members, of which the first leads and all have some records.
func led(t *testing.T, members int, history func(w *world, leader *node)) {
	t.Helper()
	inWorld(t, 1, members, func(w *world) {
		leader := w.elect(1)
		w.write(leader, 8)
		w.pass(2 * heartbeatTicks)
		history(w, leader)
	})
}

// restart cuts the power of a member, and starts it again.
func (w *world) restart(n *node) {
	w.cutPower(n, 0)
	w.must(n, n.open())
}

// mustSayOnce demands one line above the level info of a member, with some words in it.
func (w *world) mustSayOnce(id MemberID, words string) {
	lines := w.logs.FilterField(zap.Uint64("member", uint64(id))).FilterMessageSnippet(words)
	if lines.Len() != 1 || lines.All()[0].Level < zap.WarnLevel {
		w.fail("member %d says %q in %d lines", id, words, lines.Len())
	}
}

// mustNotLead lets a member be the heir and the only one that is asked, for long.
func (w *world) mustNotLead(n *node) {
	for range 2 * electionTicks {
		if l := w.leader(); l == n {
			w.fail("member %d leads, though it is %v", n.id, n.Status().Condition)
		} else if l != nil {
			l.HandOver(n.id)
		}
		w.pass(2)
	}
}

func (w *world) mustBe(n *node, c Condition) {
	if got := n.Status().Condition; got != c {
		w.fail("member %d is %v, not %v", n.id, got, c)
	}
}

// lostIf loses the library's messages of a type that pass.
func lostIf(t pb.MessageType, pass func(m *Message) bool) func(m *Message) bool {
	return func(m *Message) bool {
		r, ok := m.Body.(*Raft)
		return ok && r.GetType() == t && pass(m)
	}
}

func TestAStartCutsToTheNewestMark(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.produce(leader, 4)
		w.must(leader, flush(leader.parts[0]))
		w.restart(leader)
		w.elect(1)
		w.mustMove(1, 2, 3)
	})
}

func TestAStartDropsMarksWithoutBytes(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.isolate(1)
		w.produce(leader, 4)
		w.must(leader, leader.advance(0))
		last := leader.Status().Last
		_, err := leader.own.Flush()
		w.must(leader, err)
		w.restart(leader)
		if s := leader.Status(); s.Last != last-1 || s.Condition >= Copying {
			w.fail("of %d marks there are %d", last, s.Last)
		}
		w.loses = nil
		w.elect(1)
		w.mustMove(1, 2, 3)
	})
}

// TestRotIsNoTornTail: 1 and 2 have marks that 3 has not. 2 loses their bytes, and 1 is down. To go on
// without those marks would lose what was acknowledged.
func TestRotIsNoTornTail(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		rotten := w.node(2)
		w.isolate(3)
		w.write(leader, 12)
		w.pass(1)
		w.cutPower(leader, 0)
		w.cutPower(rotten, 0)
		w.must(rotten, rotten.fs.RemoveAll("/d/p0s"))
		w.must(rotten, rotten.open())
		w.loses = nil
		w.pass(2 * reluctanceTicks)
		w.mustBe(rotten, Damaged)
		w.mustSayOnce(2, "disk is damaged")
		if l := w.leader(); l != nil {
			w.fail("member %d leads", l.id)
		}
		w.must(leader, leader.open())
		w.mustMove(1, 3)
		w.mustNotLead(rotten)
		if lost := w.leader().Status().Lost; !slices.Equal(lost, []MemberID{2}) {
			w.fail("to be replaced are %v", lost)
		}
		w.want(1, 3, w.add(nil).id)
		w.until("2 is out", func() bool { return rotten.Status().Condition == Out })
		w.mustMove(1, 3, 4)
	})
}

// TestADamagedMemberVotes: it is needed for the majority once the leader is dead, so its time must pass.
func TestADamagedMemberVotes(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		damaged := w.node(2)
		w.cutPower(damaged, 0)
		w.must(damaged, errors.Join(damaged.fs.RemoveAll("/d/p0s"), damaged.open()))
		w.pass(electionTicks)
		w.cutPower(leader, 0)
		w.until("3 is elected", func() bool { return w.node(3).Status().Leader == 3 })
	})
}

// TestMembersOutliveAStart: all lose power after a change, and the one that was put out has gone. By the
// old voters, two of the three that are left would be no majority.
func TestMembersOutliveAStart(t *testing.T) {
	led(t, 3, func(w *world, _ *node) {
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.until("2 and 3 are out", func() bool {
			return w.node(2).Status().Condition == Out && w.node(3).Status().Condition == Out
		})
		w.node(2).isGone, w.node(3).isGone = true, true
		w.pass(1)
		for _, id := range w.wanted {
			w.restart(w.node(id))
		}
		w.node(5).isGone = true
		w.mustMove(1, 4)
	})
}

// TestASnapshotProvesACommit: the leader has dropped bytes for a commit that its start does not know of.
// The only other member that is there needs a copy that goes beyond them.
func TestASnapshotProvesACommit(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.isolate(3)
		w.produce(leader, 200)
		w.settle()
		w.drop(leader)
		w.node(2).isGone = true
		w.restart(leader)
		w.loses = nil
		w.mustMove(1, 3)
	})
}

func TestAMarkHasBothEndsOfOneMoment(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		first := uint64(leader.Status().Last) + 1
		w.loses = lostIf(pb.MsgApp, func(m *Message) bool { // any mark but the first
			return m.Body.(*Raft).GetIndex()+uint64(len(m.Body.(*Raft).GetEntries())) > first
		})
		w.produce(leader, 8)
		w.settle()
		w.loses = nil
		w.mustMove(1, 2, 3)
	})
}

// TestAFullFollowerAcknowledgesNothing: what it has no room for is on one disk only, and not committed.
func TestAFullFollowerAcknowledgesNothing(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		full := w.node(2)
		full.fill(true)
		w.write(leader, 200)
		w.mustMove(1, 3)
		w.mustBe(full, Full)
		w.mustSayOnce(2, "disk is full")
		w.mustNotLead(full)
		w.isolate(3)
		before := w.book[0].ends
		w.write(leader, 4)
		if w.pass(electionTicks); w.book[0].ends != before {
			w.fail("the leader has committed alone")
		}
		full.fill(false)
		w.mustMove(1, 2)
	})
}

func TestAFullLeaderHandsOver(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		leader.fill(true)
		for range 100 {
			w.write(leader, 4)
		}
		w.until("another one leads", func() bool { return w.leader() != nil && w.leader() != leader })
		w.mustSayOnce(1, "disk is full")
		w.mustMove(2, 3)
	})
}

// TestAFullDiskVotes: the space of the reserve is for that.
func TestAFullDiskVotes(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.cutPower(leader, 0)
		for _, n := range w.up() {
			w.must(n, n.own.Roll()) // The next record needs space of its own.
			n.disk.Add(vfs.Fault{Op: vfs.OpRemove, Glob: "reserve", Before: func(string) { n.disk.SetFree(16 << 10) }})
			n.disk.SetFree(0)
		}
		w.until("one of them leads", func() bool { return w.leader() != nil })
	})
}

// lag lets the third member miss records that cancel some of its own, and the leader drop both.
func (w *world) lag(leader *node) *node {
	w.write(leader, 120)
	w.isolate(3)
	w.write(leader, 400)
	w.drop(leader)
	w.pass(1)
	w.loses = nil
	return w.node(3)
}

// TestWhoWasAwayHearsOfEveryCancel: by marks whose bytes were cleaned it would not, and neither by a copy
// that goes on behind what it has.
func TestWhoWasAwayHearsOfEveryCancel(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.lag(leader)
		w.mustMove(3)
		if w.totals["logs emptied"] == 0 {
			w.fail("nothing was copied anew")
		}
		w.elect(3)
	})
}

// TestACopyGoesOnBehindWhatIsThere: where nothing was dropped, nothing is copied again.
func TestACopyGoesOnBehindWhatIsThere(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.markBytes = 4 << 10
		for range 3 {
			w.add([]MemberID{1, 2, 3})
		}
		leader := w.elect(1)
		w.write(leader, 40)
		w.isolate(3)
		w.write(leader, 400)
		w.loses = nil
		w.mustMove(3)
		if w.note("looked at"); w.totals["this member's copy is whole"] == 0 || w.totals["logs emptied"] > 0 {
			w.fail("the totals are %v", w.totals)
		}
	})
}

// TestACopyKeepsWhatWasAcknowledged: the member has marks of which it has not heard that they are
// committed. The leader counts on them, also when the power goes during the copy.
func TestACopyKeepsWhatWasAcknowledged(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgApp, func(m *Message) bool { return m.To == 3 && len(m.Body.(*Raft).Entries) == 0 })
		w.write(leader, 4)
		w.isolate(3)
		w.write(leader, 400)
		w.drop(leader)
		n := w.node(3)
		w.loses = func(m *Message) bool {
			r, isRaft := m.Body.(*Raft)
			_, isPiece := m.Body.(*Piece)
			return isPiece || isRaft && m.To == 3 && r.GetType() == pb.MsgHeartbeat && n.copying == 0
		}
		w.until("it copies", func() bool {
			leader.raft.ReportUnreachable(3)
			w.produce(leader, 1)
			leader.step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), Term: new(uint64(leader.epoch))})
			return n.Status().Condition == Copying
		})
		w.restart(n)
		w.pass(electionTicks)
		w.mustBe(n, Copying)
		w.mustNotLead(n)
		w.loses = nil
		w.mustMove(3)
	})
}

// TestACopyWhoseReceiverDies: nobody tells the leader.
func TestACopyWhoseReceiverDies(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		wasTold := false
		w.loses = lostIf(pb.MsgSnap, func(*Message) bool { wasTold = true; return true })
		w.until("it is told to copy", func() bool { return wasTold })
		w.restart(n)
		w.loses = nil
		w.mustMove(3)
	})
}

// TestOneVoterBecomesThree: in one change, and not before both have their copies.
func TestOneVoterBecomesThree(t *testing.T) {
	led(t, 1, func(w *world, leader *node) {
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.isolate(3)
		w.pass(3 * electionTicks)
		w.mustMove(1, 2)
		if s := leader.Status(); len(s.Voters) != 1 || len(s.Learners) != 2 {
			w.fail("voters are %v, learners %v", s.Voters, s.Learners)
		}
		w.loses = nil
		w.until("all three vote", func() bool { return len(leader.Status().Voters) == 3 && !leader.Status().Changing })
		w.mustMove(1, 2, 3)
		w.cutPower(leader, 0)
		w.mustMove(2, 3)
	})
}

func TestALeaderIsPutOutByAnotherOne(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.want(w.add(nil).id, w.add(nil).id, w.add(nil).id)
		w.until("the first three are out", func() bool {
			return !slices.ContainsFunc(w.nodes[:3], func(n *node) bool { return n.Status().Condition != Out })
		})
		w.mustMove(4, 5, 6)
	})
}

// TestNothingIsProposedDuringAChange: else the member that is put out may be the only one with a mark.
func TestNothingIsProposedDuringAChange(t *testing.T) {
	led(t, 5, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, 4)
		w.settle()
		last := leader.Status().Last
		w.write(leader, 8)
		if leader.Status().Last != last || leader.marks.at(last).entry.GetType() != pb.EntryConfChangeV2 {
			w.fail("there are marks behind the change at %d", last)
		}
		w.loses = nil
		w.mustMove(1, 2, 3, 4)
	})
}

// TestAChangeEndsThoughAHandOverFails: Raft drops the end of the joint step while it waits for the heir,
// and would propose it again only with a mark, of which there are none meanwhile.
func TestAChangeEndsThoughAHandOverFails(t *testing.T) {
	led(t, 5, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, 4)
		w.settle()
		leader.HandOver(2)
		w.loses = lostIf(pb.MsgTimeoutNow, func(*Message) bool { return true })
		w.until("the joint step has begun", func() bool { return leader.Status().Changing })
		w.pass(3 * electionTicks)
		if s := leader.Status(); s.Changing || !s.Leads {
			w.fail("the leader's status is %+v", s)
		}
		w.mustMove(1, 2, 3, 4)
	})
}

// TestWhoIsPutOutStaysUntilMostKnow: only the leader knows that the change is over. If it dies, the
// others need the votes of the old voters.
func TestWhoIsPutOutStaysUntilMostKnow(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.want(1, 2, w.add(nil).id)
		w.loses = func(m *Message) bool {
			_, isRaft := m.Body.(*Raft)
			_, isOut := leader.marks.applied.putOutAt(3)
			return isRaft && isOut && m.From == 1
		}
		w.until("the change is over", func() bool { return !leader.marks.applied.has(3) })
		w.pass(2 * heartbeatTicks)
		w.mustBe(w.node(3), Fit)
		leader.isGone, w.loses = true, nil
		w.mustMove(2, 4)
		w.until("3 is out", func() bool { return w.node(3).Status().Condition == Out })
	})
}

// TestWhoIsNotInYetIsNotOut: a member that has missed the change is greeted by the new one.
func TestWhoIsNotInYetIsNotOut(t *testing.T) {
	led(t, 3, func(w *world, _ *node) {
		w.loses = func(m *Message) bool { return m.From == 1 && m.To == 3 }
		w.want(1, 2, 3, w.add(nil).id)
		w.pass(electionTicks)
		w.mustMove(4)
		w.mustBe(w.node(4), Fit)
	})
}

// TestANewLeaderWaitsForItsFirstCommit: until then it may have marks that another one cuts.
func TestANewLeaderWaitsForItsFirstCommit(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.write(leader, 4)
		w.cutPower(leader, 0)
		w.pass(3 * electionTicks)
		if l := w.leader(); l != nil {
			w.fail("member %d leads", l.id)
		}
		w.loses = nil
		w.mustMove(2, 3)
	})
}

func TestWhoLosesTheTermCutsToItsNewestMark(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		leader.HandOver(2)
		w.must(leader, leader.advance(-1))
		w.produce(leader, 4) // Raft takes no mark now.
		w.elect(2)
		w.elect(1)
		w.mustMove(1, 2, 3)
	})
}

// TestAHandOverThatFails: what was appended meanwhile is marked after all, though nothing more comes.
func TestAHandOverThatFails(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgTimeoutNow, func(*Message) bool { return true })
		leader.HandOver(2)
		w.settle()
		w.produce(leader, 4)
		w.until("it is committed", func() bool { return w.book[0].ends == endsOf(leader.parts[0]) })
	})
}

// TestADiskOfYesterday: it has forgotten what it had acknowledged, and would elect one that lacks it, too.
func TestADiskOfYesterday(t *testing.T) {
	for name, image := range map[string]func(n *node) *vfs.Crash{
		"older": func(n *node) *vfs.Crash { return n.fs.CrashClone(1, n.w.rng) },
		"empty": func(*node) *vfs.Crash { return vfs.NewCrash(1) },
	} {
		t.Run(name, func(t *testing.T) {
			led(t, 3, func(w *world, leader *node) {
				n := w.node(2)
				old := image(n)
				w.loses = func(m *Message) bool { return m.From == 1 && m.To == 3 }
				w.write(leader, 40)
				w.pass(heartbeatTicks)
				w.cutPower(leader, 0)
				w.cutPower(n, 0)
				n.fs, w.loses = old, nil
				w.must(n, n.open())
				w.pass(reluctanceTicks)
				w.mustSayOnce(2, "older than it was")
				w.pass(1)
				w.restart(n)
				w.mustBe(n, Outdated)
				w.must(leader, leader.open())
				w.mustMove(1, 3)
				w.mustNotLead(n)
			})
		})
	}
}

// TestAnOldDiskBehindItsOwnAnswer: the acknowledgement of a mark is still on its way when a disk without that mark
// starts, and that disk writes as many records again before anybody has seen more.
func TestAnOldDiskBehindItsOwnAnswer(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		old := n.fs.CrashClone(1, w.rng)
		var answer *Message
		w.loses = func(m *Message) bool {
			if r, ok := m.Body.(*Raft); ok && m.From == 2 && Index(r.GetIndex()) == leader.marks.last() {
				answer = m
			}
			return m.From == 2
		}
		w.write(leader, 4)
		w.cutPower(n, 1)
		n.fs, w.loses = old, nil
		w.must(n, n.open())
		for n.own.FlushedEnd() < answer.Count {
			n.owesHeader = true
			w.must(n, n.advance(-1))
		}
		w.deliver(answer)
		w.passBusy(2 * heartbeatTicks)
		w.mustBe(n, Outdated)
		w.mustSayOnce(2, "older than it was")
		w.mustMove(1, 3)
		w.mustNotLead(n)
	})
}

func TestAClockThatIsOff(t *testing.T) {
	for _, off := range []clock.UnixMs{-600, 600} {
		led(t, 3, func(w *world, leader *node) {
			leader.clockMs = 400
			w.pass(electionTicks)
			w.mustBe(leader, Fit)
			leader.clockMs = off
			w.pass(electionTicks)
			w.mustBe(leader, ClockOff)
			w.mustSayOnce(1, "differs from most")
			w.mustMove(1, 2, 3)
			w.mustNotLead(leader)

			// Two that are left alone cannot judge each other.
			w.node(5 - w.leader().id).isGone = true
			w.pass(2 * silenceTicks)
			w.mustSayOnce(1, "no majority outvotes")
			w.elect(1)
		})
	}
}

// TestALeaderThatIsCutOffCommitsNothing, though by its own time it still leads.
func TestALeaderThatIsCutOffCommitsNothing(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.isolate(1)
		w.write(leader, 8)
		for w.leader() == leader {
			w.node(2).Tick()
			w.node(3).Tick()
			w.settle()
		}
		w.mustMove(2, 3)
		w.loses = nil
		w.mustMove(1)
	})
}

// TestAGroupThatCannotMove: its producers wait at a bound, and nobody does for ever.
func TestAGroupThatCannotMove(t *testing.T) {
	led(t, 3, func(w *world, leader *node) {
		w.loses = lostIf(pb.MsgAppResp, func(*Message) bool { return true })
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for records := 0; leader.AwaitRoom(ctx) == nil; records += 4 {
			if w.write(leader, 4); records > 100 {
				w.fail("%d records are not committed, and more may come", records)
			}
		}
		w.pass(stallTicks + 2)
		if err := leader.AwaitRoom(ctx); leader.epoch > 0 || err != nil {
			w.fail("it leads in epoch %d: %v", leader.epoch, err)
		}
		w.loses = nil
		w.mustMove(1, 2, 3)
	})
}
