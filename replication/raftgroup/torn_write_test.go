package raftgroup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// flipBit flips one bit of a file, durably.
func (w *world) flipBit(fs *vfs.Crash, path string, at int64) {
	f, err := fs.OpenLog(path)
	if err != nil {
		w.fail("%v", err)
	}
	var b [1]byte
	_, readErr := f.ReadAt(b[:], at)
	b[0] ^= 1 << w.rng.IntN(8)
	_, err = f.WriteAt(b[:], at)
	if err := errors.Join(readErr, err, f.SyncData(), f.Close()); err != nil {
		w.fail("%v", err)
	}
}

// flipLastWrite corrupts the newest journal record of a node that is down. It returns false, and changes nothing,
// if the journal can prove that the record was durable: then the node would not start at all.
func (w *world) flipLastWrite(n *node) bool {
	names, _ := n.fs.List("/d/journal")
	var path string
	var at, length int
	open := func(fs *vfs.Crash) (*journal.Journal, error) {
		return journal.Open(journal.Options{FS: fs.CrashClone(1, w.rng), Dir: "/d/journal", Manual: true})
	}
	j, err := open(n.fs)
	if err != nil || j.MayHaveLostLastWrite("none") {
		return false
	}
	for _, name := range names {
		p, _ := n.fs.ReadFile("/d/journal/" + name)
		for pos := 0; pos+40 <= len(p); pos += 4096 {
			if bytes.HasPrefix(p[pos:], []byte("CJR1")) && binary.BigEndian.Uint64(p[pos+16:]) == uint64(j.Next()-1) {
				path, at, length = "/d/journal/"+name, pos, 40+int(binary.BigEndian.Uint32(p[pos+28:]))
			}
		}
	}
	if path == "" || at+length > 64<<10 {
		return false
	}
	flipped := n.fs.CrashClone(1, w.rng)
	w.flipBit(flipped, path, int64(at+w.rng.IntN([]int{40, length}[w.rng.IntN(2)])))
	if _, err := open(flipped); err != nil {
		return false
	}
	w.tracef("the last write of %d flips", n.id)
	w.totals["last writes flipped"]++
	n.fs = flipped
	return true
}

// loseLastWrite cuts the power of a node, corrupts its last write, and starts it again.
func (w *world) loseLastWrite(n *node) {
	last := n.Status().Last
	w.cutPower(n, 0)
	if !w.flipLastWrite(n) {
		w.fail("the last write of %d cannot be flipped", n.id)
	}
	w.must(n, n.open())
	if n.Status().Last >= last {
		w.fail("member %d still has mark %d", n.id, last)
	}
}

// commitSmall commits one record that is small enough to be written to the commit journal.
func (w *world) commitSmall(leader *node) {
	before := w.model[0].ends
	w.must(leader, leader.parts[0].produce(partitionLog, 10))
	w.settle()
	if w.model[0].ends == before {
		w.fail("the record is not committed")
	}
}

func (w *world) mustStayLeaderless(ticks int) {
	for range ticks {
		w.runTicks(1)
		if w.leader() != nil {
			w.fail("member %d leads", w.leader().id)
		}
	}
}

// TestACorruptLastWriteLosesNothing: 1 and 2 acknowledge a record, and the copy on 2 is corrupted. 2 must not
// elect 3 while 1 is down, also after another restart.
func TestACorruptLastWriteLosesNothing(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		w.isolate(3)
		w.commitSmall(leader)
		w.cutPower(leader, 0)
		w.loseLastWrite(n)
		w.drops = nil
		w.mustStayLeaderless(2 * campaignDelayTicks)
		if got := n.Status().AwaitsVoters; !slices.Equal(got, []MemberID{1}) {
			w.fail("the member waits for %v", got)
		}
		w.mustLogOnce(2, "does not vote until")
		w.restart(n)
		w.mustStayLeaderless(2 * campaignDelayTicks)
		w.must(leader, leader.open())
		w.mustCommit(1, 2, 3)
		w.until("2 is healthy", func() bool { return n.Status().Condition == Healthy })
		w.restart(n)
		w.mustBe(n, Healthy)
	})
}

// TestATornMemberVotesOnlyForTheNewestLog lets member 2 learn its bound from member 1, which then
// fails again.
func TestATornMemberVotesOnlyForTheNewestLog(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		w.isolate(3)
		w.commitSmall(leader)
		w.restart(leader)
		w.loseLastWrite(n)
		w.drops = nil
		w.until("2 knows the bound", func() bool { return n.torn.bound != nil })
		w.cutPower(leader, 0)
		w.mustStayLeaderless(2 * campaignDelayTicks)
		if got := n.Status().AwaitsVoters; !slices.Equal(got, []MemberID{1}) {
			w.fail("the member waits for %v", got)
		}
		w.must(leader, leader.open())
		w.mustCommit(1, 2, 3)
	})
}

// TestFollowersLoseTheirLastWrite checks that followers regain entries that they had acknowledged,
// without being replaced.
func TestFollowersLoseTheirLastWrite(t *testing.T) {
	for _, followers := range [][]MemberID{{2}, {2, 3}} {
		withLeader(t, 3, func(w *world, leader *node) {
			w.commitSmall(leader)
			for _, id := range followers {
				w.loseLastWrite(w.node(id))
			}
			for range 3 * campaignDelayTicks {
				w.tick()
				w.exchange(100)
			}
			for _, n := range w.up() {
				w.mustBe(n, Healthy)
				if n.parts[0].committed != w.model[0].ends {
					w.fail("member %d has %d of %d", n.id, n.parts[0].committed, w.model[0].ends)
				}
			}
			w.mustCommit(1, 2, 3)
		})
	}
}

// TestALeaderEndsTheWaitAfterATornWrite: one of five voters stays down.
func TestALeaderEndsTheWaitAfterATornWrite(t *testing.T) {
	withLeader(t, 5, func(w *world, leader *node) {
		w.cutPower(w.node(5), 0)
		w.commitSmall(leader)
		w.loseLastWrite(w.node(2))
		w.until("2 is healthy", func() bool { return w.node(2).Status().Condition == Healthy })
		w.cutPower(w.elect(1), 0)
		w.mustCommit(2, 3, 4)
	})
}

// TestAReplacedVoterIsNotAwaited checks that a member with a torn write does not wait for a
// replaced disk.
func TestAReplacedVoterIsNotAwaited(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.commitSmall(leader)
		w.restart(leader)
		w.loseLastWrite(w.node(2))
		w.node(3).isGone = true
		w.mustStayLeaderless(campaignDelayTicks)
		w.want(1, 2, w.add(nil).id)
		w.mustCommit(1, 2, 4)
	})
}

// TestCorruptBytesOfTheLastMark corrupts batches that bypassed the commit journal. The mark is
// intact, so the member knows its vote bound without a response from every voter.
func TestCorruptBytesOfTheLastMark(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.node(2)
		w.isolate(3)
		w.must(leader, leader.parts[0].produce(partitionLog, 3000))
		w.settle()
		last, size := n.Status().Last, n.parts[0].logs[partitionLog].Size()
		w.cutPower(leader, 0)
		w.cutPower(n, 0)
		w.flipBit(n.fs, "/d/p0v/00000000000000000000.log", size-100)
		w.must(n, n.open())
		if n.Status().Last != last-1 {
			w.fail("the last index is %d, and was %d before the crash", n.Status().Last, last)
		}
		w.drops = nil
		w.mustStayLeaderless(2 * campaignDelayTicks)
		w.cutPower(w.node(3), 0)
		w.restart(n)
		w.must(leader, leader.open())
		w.mustCommit(1, 2)
	})
}

// TestAVoteOutlivesACorruptLastWrite guards against a member that follows the leader of an earlier
// term again.
func TestAVoteOutlivesACorruptLastWrite(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n, hasVoted := w.node(2), false
		w.drops = dropIf(pb.MsgVoteResp, func(m *Message) bool { hasVoted = hasVoted || m.From == 2; return true })
		leader.TransferLeadership(3)
		w.until("2 has voted", func() bool { return hasVoted })
		term := n.Status().Term
		w.cutPower(n, 0)
		w.flipLastWrite(n)
		w.must(n, n.open())
		if n.marks.term != term || n.marks.vote != 3 {
			w.fail("it had voted for 3 in term %d, and remembers %d in term %d", term, n.marks.vote, n.marks.term)
		}
	})
}

// TestATermIsPublishedOnceItIsDurable: clients never go back to a lower leader epoch.
func TestATermIsPublishedOnceItIsDurable(t *testing.T) {
	for commits := range 3 {
		withLeader(t, 3, func(w *world, leader *node) {
			n := w.node(2)
			leader.TransferLeadership(2)
			w.must(leader, leader.advance(-1))
			for _, m := range w.network {
				w.deliver(m)
			}
			w.must(n, n.advance(commits))
			reported := n.Status().Term
			w.restart(n)
			if n.marks.term < reported || commits == 2 && reported != leader.Status().Term+1 {
				w.fail("after %d commits it has published term %d, and starts in term %d", commits, reported, n.marks.term)
			}
		})
	}
}

// TestACorruptWriteOfManyCommitIndexes lets a leader commit marks one by one between two ticks.
// Each new commit index is a Raft log record for which Raft requires no sync. If one write held all
// of them, its loss would exceed the padding, and the peers would report the disk as stale.
func TestACorruptWriteOfManyCommitIndexes(t *testing.T) {
	for _, marks := range []int{lostRecordsMax, lostRecordsMax + 2, 2 * lostRecordsMax} {
		withLeader(t, 3, func(w *world, leader *node) {
			var acks []*Message
			w.drops = dropIf(pb.MsgAppResp, func(m *Message) bool { acks = append(acks, m); return true })
			for range marks {
				w.must(leader, leader.parts[0].produce(partitionLog, 10))
				w.settle()
			}
			for _, m := range acks { // Later acknowledgements, which cover all marks, are still dropped.
				leader.Receive(m)
				w.settle()
			}
			w.drops = nil
			w.runTicks(2 * heartbeatTicks) // The records are synced, and the peers learn their number.
			w.cutPower(leader, 0)
			if !w.flipLastWrite(leader) {
				w.fail("the last write cannot be flipped")
			}
			w.must(leader, leader.open())
			w.mustCommit(1, 2, 3)
		})
	}
}

// TestAJoinerLosesItsLastWrite covers a member that knows no voters before its first snapshot. It
// is not a sole voter, so it must pad its log.
func TestAJoinerLosesItsLastWrite(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		n := w.add(nil)
		w.drops = func(m *Message) bool { _, isChunk := m.Body.(*Chunk); return isChunk }
		w.want(1, 2, 3, 4)
		w.until("the leader has seen the last write", func() bool {
			return n.copying > 0 && leader.peer(4).count == n.raftLog.End()
		})
		w.cutPower(n, 0)
		if !w.flipLastWrite(n) {
			w.fail("the last write cannot be flipped")
		}
		w.drops = nil
		w.must(n, n.open())
		w.mustCommit(1, 2, 3, 4)
	})
}
