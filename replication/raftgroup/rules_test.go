package raftgroup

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

// Each test in this file runs a scenario that one of the safety rules in DESIGN.md protects
// against.

// withLeader runs a scenario in a Raft group in which member 1 leads and all members have some
// records.
func withLeader(t *testing.T, members int, scenario func(w *world, leader *node)) {
	t.Helper()
	inWorld(t, 1, members, func(w *world) {
		leader := w.elect(1)
		w.write(leader, 8)
		w.runTicks(2 * heartbeatTicks)
		scenario(w, leader)
	})
}

// restart cuts the power of a member, and starts it again.
func (w *world) restart(n *node) {
	w.cutPower(n, 0)
	w.must(n, n.open())
}

// mustLogOnce checks that a member has logged exactly one line that contains words, as a warning or
// error.
func (w *world) mustLogOnce(id MemberID, words string) {
	lines := w.logs.FilterField(zap.Uint64("member", uint64(id))).FilterMessageSnippet(words)
	if lines.Len() != 1 || lines.All()[0].Level < zap.WarnLevel {
		w.fail("member %d logged %q %d times, want one warning or error", id, words, lines.Len())
	}
}

// mustNotLead repeatedly tries to transfer leadership to n, and fails if n becomes the leader.
func (w *world) mustNotLead(n *node) {
	for range 2 * electionTicks {
		if l := w.leader(); l == n {
			w.fail("member %d leads, though it is %v", n.id, n.Status().Condition)
		} else if l != nil {
			l.TransferLeadership(n.id)
		}
		w.runTicks(2)
	}
}

func (w *world) mustBe(n *node, c Condition) {
	if got := n.Status().Condition; got != c {
		w.fail("member %d is %v, not %v", n.id, got, c)
	}
}

// dropIf returns a filter that drops the Raft messages of type t for which matches returns true.
func dropIf(t pb.MessageType, matches func(m *Message) bool) func(m *Message) bool {
	return func(m *Message) bool {
		r, ok := m.Body.(*Raft)
		return ok && r.GetType() == t && matches(m)
	}
}

func TestRestartTruncatesToLastMark(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.produce(leader, 4)
		w.must(leader, flush(leader.parts[0]))
		w.restart(leader)
		w.elect(1)
		w.mustCommit(1, 2, 3)
	})
}

func TestRestartDropsMarksWithoutBatches(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.isolate(1)
		w.produce(leader, 4)
		w.must(leader, leader.advance(0))
		last := leader.Status().Last
		_, err := leader.raftLog.Flush()
		w.must(leader, err)
		w.restart(leader)
		if s := leader.Status(); s.Last != last-1 || s.Condition >= Copying {
			w.fail("the last index was %d before the restart and is %d after it", last, s.Last)
		}
		w.drops = nil
		w.elect(1)
		w.mustCommit(1, 2, 3)
	})
}

// TestCorruptionIsNotATornTail commits marks on members 1 and 2 only. Member 2 then loses their
// batches while member 1 is down. Continuing without those marks would lose acknowledged records.
func TestCorruptionIsNotATornTail(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		corrupted := w.node(2)
		w.isolate(3)
		w.write(leader, 12)
		w.runTicks(1)
		w.cutPower(leader, 0)
		w.cutPower(corrupted, 0)
		w.must(corrupted, corrupted.fs.RemoveAll("/d/p0s"))
		w.must(corrupted, corrupted.open())
		w.drops = nil
		w.runTicks(2 * campaignDelayTicks)
		w.mustBe(corrupted, Corrupt)
		w.mustLogOnce(2, "data is corrupt")
		if l := w.leader(); l != nil {
			w.fail("member %d leads", l.id)
		}
		w.must(leader, leader.open())
		w.mustCommit(1, 3)
		w.mustNotLead(corrupted)
		if lost := w.leader().Status().Lost; !slices.Equal(lost, []MemberID{2}) {
			w.fail("Status.Lost is %v", lost)
		}
		w.want(1, 3, w.add(nil).id)
		w.until("2 is removed", func() bool { return corrupted.Status().Condition == Removed })
		w.mustCommit(1, 3, 4)
	})
}

// TestCorruptMemberVotes checks that a corrupt member times out a dead leader, because the quorum
// needs its vote.
func TestCorruptMemberVotes(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		corrupted := w.node(2)
		w.cutPower(corrupted, 0)
		w.must(corrupted, errors.Join(corrupted.fs.RemoveAll("/d/p0s"), corrupted.open()))
		w.runTicks(electionTicks)
		w.cutPower(leader, 0)
		w.until("3 is elected", func() bool { return w.node(3).Status().Leader == 3 })
	})
}

// TestMembershipSurvivesRestart restarts all members after two voters were replaced. The two
// members that stay up would not be a quorum of the old configuration.
func TestMembershipSurvivesRestart(t *testing.T) {
	withLeader(t, 3, func(w *world, _ *node) {
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.until("2 and 3 are removed", func() bool {
			return w.node(2).Status().Condition == Removed && w.node(3).Status().Condition == Removed
		})
		w.node(2).isGone, w.node(3).isGone = true, true
		w.runTicks(1)
		for _, id := range w.desired {
			w.restart(w.node(id))
		}
		w.node(5).isGone = true
		w.mustCommit(1, 4)
	})
}

// TestProducerSnapshotRaisesCommit restarts a leader that has dropped data beyond its synced commit
// index. The only other live member needs a snapshot that covers that data.
func TestProducerSnapshotRaisesCommit(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.isolate(3)
		w.produce(leader, 200)
		w.settle()
		w.drop(leader)
		w.node(2).isGone = true
		w.restart(leader)
		w.drops = nil
		w.mustCommit(1, 3)
	})
}

func TestMarkCapturesBothLogsAtomically(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		first := uint64(leader.Status().Last) + 1
		w.drops = dropIf(pb.MsgApp, func(m *Message) bool { // any mark but the first
			return m.Body.(*Raft).GetIndex()+uint64(len(m.Body.(*Raft).GetEntries())) > first
		})
		w.produce(leader, 8)
		w.settle()
		w.drops = nil
		w.mustCommit(1, 2, 3)
	})
}

// TestAFullFollowerAcknowledgesNothing checks that records stored only on the leader are not
// committed.
func TestAFullFollowerAcknowledgesNothing(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		full := w.node(2)
		full.setFull(true)
		w.write(leader, 200)
		w.mustCommit(1, 3)
		w.mustBe(full, DiskFull)
		w.mustLogOnce(2, "disk is full")
		w.mustNotLead(full)
		w.isolate(3)
		before := w.model[0].ends
		w.write(leader, 4)
		w.runTicks(electionTicks)
		if w.model[0].ends != before {
			w.fail("the leader has committed alone")
		}
		full.setFull(false)
		w.mustCommit(1, 2)
	})
}

func TestFullLeaderTransfersLeadership(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		leader.setFull(true)
		for range 100 {
			w.write(leader, 4)
		}
		w.until("another one leads", func() bool { return w.leader() != nil && w.leader() != leader })
		w.mustLogOnce(1, "disk is full")
		w.mustCommit(2, 3)
	})
}

// lag makes member 3 miss cancellations of records that it has. The leader then cleans both from
// its log.
func (w *world) lag(leader *node) *node {
	w.write(leader, 120)
	w.isolate(3)
	w.write(leader, 400)
	w.drop(leader)
	w.runTicks(1)
	w.drops = nil
	return w.node(3)
}

// TestLaggingMemberSeesEveryCancellation checks that the member fetches the whole log. It would
// miss cancellations if it received cleaned batches after its own end offset.
func TestLaggingMemberSeesEveryCancellation(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.lag(leader)
		w.mustCommit(3)
		if w.totals["logs emptied"] == 0 {
			w.fail("no log was fetched from its start")
		}
		w.elect(3)
	})
}

// TestSnapshotResumesAtLogEnd checks that existing batches are not fetched again if the source has
// dropped none.
func TestSnapshotResumesAtLogEnd(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.markBytes = 4 << 10
		for range 3 {
			w.add([]MemberID{1, 2, 3})
		}
		leader := w.elect(1)
		w.write(leader, 40)
		w.isolate(3)
		w.write(leader, 400)
		w.drops = nil
		w.mustCommit(3)
		w.tracef("collecting totals")
		if w.totals["snapshot transfer completed"] == 0 || w.totals["logs emptied"] > 0 {
			w.fail("the totals are %v", w.totals)
		}
	})
}

// TestSnapshotKeepsAcknowledgedMarks uses a member with marks that it does not know to be
// committed. The leader has counted them, so they must survive a power failure during the transfer.
func TestSnapshotKeepsAcknowledgedMarks(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgApp, func(m *Message) bool { return m.To == 3 && len(m.Body.(*Raft).Entries) == 0 })
		w.write(leader, 4)
		w.isolate(3)
		w.write(leader, 400)
		w.drop(leader)
		n := w.node(3)
		w.drops = func(m *Message) bool {
			r, isRaft := m.Body.(*Raft)
			_, isChunk := m.Body.(*Chunk)
			return isChunk || isRaft && m.To == 3 && r.GetType() == pb.MsgHeartbeat && n.copying == 0
		}
		w.until("the snapshot transfer starts", func() bool {
			leader.raft.ReportUnreachable(3)
			w.produce(leader, 1)
			leader.step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), Term: new(uint64(leader.epoch))})
			return n.Status().Condition == Copying
		})
		w.restart(n)
		w.runTicks(electionTicks)
		w.mustBe(n, Copying)
		w.mustNotLead(n)
		w.drops = nil
		w.mustCommit(3)
	})
}

// TestSnapshotReceiverCrashes checks that the leader retries without being notified of the crash.
func TestSnapshotReceiverCrashes(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.lag(leader)
		wasSent := false
		w.drops = dropIf(pb.MsgSnap, func(*Message) bool { wasSent = true; return true })
		w.until("the leader sends MsgSnap", func() bool { return wasSent })
		w.restart(n)
		w.drops = nil
		w.mustCommit(3)
	})
}

// TestOneVoterBecomesThree checks that both learners are promoted together, after both have caught
// up.
func TestOneVoterBecomesThree(t *testing.T) {
	withLeader(t, 1, func(w *world, leader *node) {
		w.want(1, w.add(nil).id, w.add(nil).id)
		w.isolate(3)
		w.runTicks(3 * electionTicks)
		w.mustCommit(1, 2)
		if s := leader.Status(); len(s.Voters) != 1 || len(s.Learners) != 2 {
			w.fail("voters are %v, learners %v", s.Voters, s.Learners)
		}
		w.drops = nil
		w.until("all three vote", func() bool { return len(leader.Status().Voters) == 3 && !leader.Status().Changing })
		w.mustCommit(1, 2, 3)
		w.cutPower(leader, 0)
		w.mustCommit(2, 3)
	})
}

func TestLeaderIsRemovedByItsSuccessor(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.want(w.add(nil).id, w.add(nil).id, w.add(nil).id)
		w.until("the first three are removed", func() bool {
			return !slices.ContainsFunc(w.nodes[:3], func(n *node) bool { return n.Status().Condition != Removed })
		})
		w.mustCommit(4, 5, 6)
	})
}

// TestNothingIsProposedDuringAChange guards against a mark that only the removed member has.
func TestNothingIsProposedDuringAChange(t *testing.T) {
	withLeader(t, 5, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, 4)
		w.settle()
		last := leader.Status().Last
		w.write(leader, 8)
		if leader.Status().Last != last || leader.marks.at(last).entry.GetType() != pb.EntryConfChangeV2 {
			w.fail("marks were proposed after the change at %d", last)
		}
		w.drops = nil
		w.mustCommit(1, 2, 3, 4)
	})
}

// TestChangeEndsAfterFailedTransfer checks that the leader leaves the joint configuration itself.
// Raft drops its automatic proposal during a leadership transfer, and would retry only after
// another entry, which never comes.
func TestChangeEndsAfterFailedTransfer(t *testing.T) {
	withLeader(t, 5, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.want(1, 2, 3, 4)
		w.settle()
		leader.TransferLeadership(2)
		w.drops = dropIf(pb.MsgTimeoutNow, func(*Message) bool { return true })
		w.until("the configuration is joint", func() bool { return leader.Status().Changing })
		w.runTicks(3 * electionTicks)
		if s := leader.Status(); s.Changing || !s.Leads {
			w.fail("the leader's status is %+v", s)
		}
		w.mustCommit(1, 2, 3, 4)
	})
}

// TestRemovedMemberStaysUntilQuorumKnows stops the leader when only it knows that the change has
// finished. The others then need the votes of the old voters.
func TestRemovedMemberStaysUntilQuorumKnows(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.want(1, 2, w.add(nil).id)
		w.drops = func(m *Message) bool {
			_, isRaft := m.Body.(*Raft)
			_, isOut := leader.marks.applied.removedAt(3)
			return isRaft && isOut && m.From == 1
		}
		w.until("the change is over", func() bool { return !leader.marks.applied.has(3) })
		w.runTicks(2 * heartbeatTicks)
		w.mustBe(w.node(3), Healthy)
		leader.isGone, w.drops = true, nil
		w.mustCommit(2, 4)
		w.until("3 is removed", func() bool { return w.node(3).Status().Condition == Removed })
	})
}

// TestNewMemberGetsNoRemovalNotice has a new member send a Hello to a member that has missed its
// addition.
func TestNewMemberGetsNoRemovalNotice(t *testing.T) {
	withLeader(t, 3, func(w *world, _ *node) {
		w.drops = func(m *Message) bool { return m.From == 1 && m.To == 3 }
		w.want(1, 2, 3, w.add(nil).id)
		w.runTicks(electionTicks)
		w.mustCommit(4)
		w.mustBe(w.node(4), Healthy)
	})
}

// TestANewLeaderWaitsForItsFirstCommit checks that partitions do not lead while another leader
// could truncate their marks.
func TestANewLeaderWaitsForItsFirstCommit(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgAppResp, func(*Message) bool { return true })
		w.write(leader, 4)
		w.cutPower(leader, 0)
		w.runTicks(3 * electionTicks)
		if l := w.leader(); l != nil {
			w.fail("member %d leads", l.id)
		}
		w.drops = nil
		w.mustCommit(2, 3)
	})
}

func TestDeposedLeaderTruncatesToLastMark(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		leader.TransferLeadership(2)
		w.must(leader, leader.advance(-1))
		w.produce(leader, 4) // Raft drops proposals during the transfer.
		w.elect(2)
		w.elect(1)
		w.mustCommit(1, 2, 3)
	})
}

// TestFailedLeadershipTransfer checks that appends made during the transfer commit without a
// further append.
func TestFailedLeadershipTransfer(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgTimeoutNow, func(*Message) bool { return true })
		leader.TransferLeadership(2)
		w.settle()
		w.produce(leader, 4)
		w.until("the appends are committed", func() bool { return w.model[0].ends == endsOf(leader.parts[0]) })
	})
}

// TestStaleDisk checks that a member that has lost acknowledged entries does not elect a candidate
// that also lacks them.
func TestStaleDisk(t *testing.T) {
	for name, image := range map[string]func(n *node) *vfs.Crash{
		"older": func(n *node) *vfs.Crash { return n.fs.CrashClone(1, n.w.rng) },
		"empty": func(*node) *vfs.Crash { return vfs.NewCrash(1) },
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, 3, func(w *world, leader *node) {
				n := w.node(2)
				old := image(n)
				w.drops = func(m *Message) bool { return m.From == 1 && m.To == 3 }
				w.write(leader, 40)
				w.runTicks(heartbeatTicks)
				w.cutPower(leader, 0)
				w.cutPower(n, 0)
				n.fs, w.drops = old, nil
				w.must(n, n.open())
				w.runTicks(campaignDelayTicks)
				w.mustLogOnce(2, "disk is stale")
				w.runTicks(1)
				w.restart(n)
				w.mustBe(n, StaleDisk)
				w.must(leader, leader.open())
				w.mustCommit(1, 3)
				w.mustNotLead(n)
			})
		})
	}
}

// TestStaleDiskWithAckInFlight restores a disk while the acknowledgement of a newer mark is in
// flight. The Raft log regains its old length before any peer can notice that it was shorter.
func TestStaleDiskWithAckInFlight(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		old := n.fs.CrashClone(1, w.rng)
		var ack *Message
		w.drops = func(m *Message) bool {
			if r, ok := m.Body.(*Raft); ok && m.From == 2 && Index(r.GetIndex()) == leader.marks.last() {
				ack = m
			}
			return m.From == 2
		}
		w.write(leader, 4)
		w.cutPower(n, 1)
		n.fs, w.drops = old, nil
		w.must(n, n.open())
		for n.raftLog.FlushedEnd() < ack.Count {
			n.needsHeader = true
			w.must(n, n.advance(-1))
		}
		w.deliver(ack)
		w.runBusyTicks(2 * heartbeatTicks)
		w.mustBe(n, StaleDisk)
		w.mustLogOnce(2, "disk is stale")
		w.mustCommit(1, 3)
		w.mustNotLead(n)
	})
}

func TestClockSkew(t *testing.T) {
	for _, off := range []clock.UnixMs{-600, 600} {
		withLeader(t, 3, func(w *world, leader *node) {
			leader.clockMs = 400
			w.runTicks(electionTicks)
			w.mustBe(leader, Healthy)
			leader.clockMs = off
			w.runTicks(electionTicks)
			w.mustBe(leader, ClockSkewed)
			w.mustLogOnce(1, "differs from the majority")
			w.mustCommit(1, 2, 3)
			w.mustNotLead(leader)

			// Two members alone cannot tell which clock is wrong.
			w.node(5 - w.leader().id).isGone = true
			w.runTicks(2 * silenceTicks)
			w.mustLogOnce(1, "no majority outvotes")
			w.elect(1)
		})
	}
}

// TestALeaderThatIsCutOffCommitsNothing does not tick the leader, so it still believes that it
// leads.
func TestALeaderThatIsCutOffCommitsNothing(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.isolate(1)
		w.write(leader, 8)
		for w.leader() == leader {
			w.node(2).Tick()
			w.node(3).Tick()
			w.settle()
		}
		w.mustCommit(2, 3)
		w.drops = nil
		w.mustCommit(1)
	})
}

// TestStalledGroup checks that producers block at the backlog limit and are released when the
// leader resigns.
func TestStalledGroup(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.drops = dropIf(pb.MsgAppResp, func(*Message) bool { return true })
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for records := 0; leader.AwaitRoom(ctx) == nil; records += 4 {
			w.write(leader, 4)
			if records > 100 {
				w.fail("%d records are uncommitted and producers are not blocked", records)
			}
		}
		w.runTicks(stallTicks + 2)
		if err := leader.AwaitRoom(ctx); leader.epoch > 0 || err != nil {
			w.fail("the stalled leader has epoch %d, and AwaitRoom returned %v", leader.epoch, err)
		}
		w.drops = nil
		w.mustCommit(1, 2, 3)
	})
}
