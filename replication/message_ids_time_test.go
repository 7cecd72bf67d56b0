package replication

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const day = 24 * time.Hour

// openGuarded opens a node that does not trust a clock which jumps ahead by more than an hour.
func (n *node) openGuarded() {
	n.t.Helper()
	m, err := Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, MaxClockJump: time.Hour})
	if err != nil {
		n.t.Fatal(err)
	}
	n.Manager = m
}

// loseIndex cuts the power and removes the index; the caller opens the node again.
func (n *node) loseIndex() {
	n.t.Helper()
	n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
	if err := n.fs.RemoveAll("/data/index"); err != nil {
		n.t.Fatal(err)
	}
}

// TestMessageIDsAndAClockThatJumps checks that a wrong clock neither shortens nor extends the
// lifetime of message IDs.
func TestMessageIDsAndAClockThatJumps(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprintf("index lost %v", lost), func(t *testing.T) {
			n := startNode(t)
			if err := n.Manager.Close(); err != nil {
				t.Fatal(err)
			}
			n.openGuarded()
			start := n.clock.Now()
			n.sendIDs(0, "before")
			if err := n.CheckpointAll(); err != nil {
				t.Fatal(err)
			}
			n.clock.Set(start.Add(365 * day))
			n.sendIDs(-1, "before")
			n.sendIDs(1, "meanwhile")
			n.sendIDs(-1, "staged!")
			// The deleted record's ID must survive.
			if _, err := n.part().DeleteRecords(context.Background(), 1); err != nil {
				t.Fatal(err)
			}
			n.clock.Set(start)
			if lost {
				n.loseIndex()
				n.openGuarded()
			}
			n.sendIDs(-1, "before", "meanwhile", "staged")
			n.clock.Advance(30 * day)
			n.sendIDs(2, "before", "meanwhile", "staged")
		})
	}
}

// TestMessageIDsAcrossPartitionsAfterAcceptedJump checks that an ID keeps its lifetime in all
// partitions after a clock step.
func TestMessageIDsAcrossPartitionsAfterAcceptedJump(t *testing.T) {
	n := startWide(t, 2)
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	n.openGuarded()
	n.sendAcked(0, "first", "chronos-message-id=a")
	n.clock.Set(n.clock.Now().Add(30 * day))
	if n.AcceptClock() != 30*day {
		t.Fatal("the clock was trusted")
	}
	for i := range int32(2) {
		n.sendAcked(i, "again", "chronos-message-id=a")
	}
	n.wantAll("first")
}

// TestMessageIDsAroundAnIdleTime checks that an ID replayed from the log does not get the append
// time of a record from days later.
func TestMessageIDsAroundAnIdleTime(t *testing.T) {
	n := startNode(t)
	for i, pause := range []time.Duration{time.Minute, 6 * day, 0} {
		n.sendIDs(batch.Offset(i), fmt.Sprint(i))
		if err := n.CheckpointAll(); err != nil {
			t.Fatal(err)
		}
		n.clock.Advance(pause)
	}
	n.loseIndex()
	n.open()
	n.sendIDs(-1, "0", "1", "2")
	n.clock.Advance(2 * day)
	n.sendIDs(3, "0", "1")
	n.sendIDs(-1, "2")
}

// TestExpiredMessageIDsAreNotRead removes the index after the IDs in the first segment have
// expired.
func TestExpiredMessageIDsAreNotRead(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.set(metadata.ConfigInternalSegmentBytes, "16384")
	readsOfFirst := func() (reads int) {
		t.Helper()
		if err := n.Manager.Close(); err != nil {
			t.Fatal(err)
		}
		if err := n.fs.RemoveAll("/data/index"); err != nil {
			t.Fatal(err)
		}
		disk.Add(vfs.Fault{
			Op: vfs.OpRead, Glob: n.partitionDir(n.topic.ID, 0) + "/00000000000000000000.log",
			Before: func(string) { reads++ },
		})
		n.openOver(disk, failures)
		disk.Clear()
		return reads
	}
	for i := range 60 {
		n.sendIDs(batch.Offset(i), fmt.Sprintf("%d=%01000d", i, 0))
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	live := readsOfFirst()
	n.clock.Advance(30 * day)
	n.sendIDs(60, "new")
	if expired := readsOfFirst(); live < 10 || expired > 3 {
		t.Errorf("%d reads of the first segment, %d after its ids had expired", live, expired)
	}
	n.sendIDs(-1, "new")
	n.sendIDs(61, "0")
}
