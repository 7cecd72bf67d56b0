package replication

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// backlogRecords is more than the schedules catch up on before a node serves.
const backlogRecords = 34_000

// crashWithBacklog flushes the index, and runs before. It then stages backlogRecords in partition
// 0 that are due in a day, and cuts the power. The index has lost both.
func (n *node) crashWithBacklog(before func()) {
	n.t.Helper()
	n.sendAcked(0, "indexed", "chronos-schedule-delay=24h")
	if err := n.index.Flush(); err != nil {
		n.t.Fatal(err)
	}
	before()
	for range backlogRecords / 500 {
		n.append(n.batch(-1, -1, slices.Repeat([]rec{{"", new(86_400_000)}}, 500)...))
	}
	n.commitAcked()
	n.powerCut()
	n.wantRecovering(true)
}

// commitAcked commits and propagates without a step of any schedule, and expects the acks.
func (n *node) commitAcked(acks ...*progress.Ack) {
	n.t.Helper()
	if err := n.CommitOnce(); err != nil {
		n.t.Fatal(err)
	}
	n.propagator.ServeRequests()
	for i, ack := range acks {
		if !ack.IsDone() {
			n.t.Fatalf("batch %d is not acknowledged", i)
		}
	}
}

func (n *node) wantRecovering(want bool) {
	n.t.Helper()
	if got := n.at(0).Schedule().IsRecovering(); got != want {
		n.t.Fatalf("the schedule is recovering: %v, want %v", got, want)
	}
}

// A recovering partition accepts records, cancellations and replacements, also through another
// partition, although its index lacks the records that they refer to.
func TestIDsApplyWhileRecovering(t *testing.T) {
	for _, crashesAgain := range []bool{false, true} {
		n := startWide(t, 2)
		n.crashWithBacklog(func() {
			n.sendAcked(0, "delivered", "chronos-schedule-delay=0s", "chronos-schedule-id=delivered")
			for _, id := range []string{"a", "b", "c", "d", "e", "kept"} {
				n.sendAcked(0, id, inAMinute, "chronos-schedule-id="+id)
			}
			n.sendAcked(0, "", "chronos-schedule-cancel=e")
		})
		n.clock.Advance(2 * time.Minute)
		n.commitAcked(
			n.sendTo(0, "plain"),
			n.sendTo(0, "", "chronos-schedule-cancel=a"),
			n.sendTo(1, "", "chronos-schedule-cancel=b"),
			n.sendTo(0, "c2", inAMinute, "chronos-schedule-id=c"),
			n.sendTo(1, "d2", inAMinute, "chronos-schedule-id=d"))
		if err := errors.Join(n.at(0).Checkpoint(nil), n.Retain()); err != nil {
			t.Fatal(err)
		}
		n.wantAll("delivered", "plain")
		n.wantRecovering(true)
		if crashesAgain {
			n.powerCut()
		}
		n.clock.Advance(time.Minute)
		n.idle()
		n.wantAll("c2", "d2", "delivered", "kept", "plain")
		if got := n.at(0).Schedule().Pending(); got != backlogRecords+1 {
			t.Fatalf("%d records are pending", got)
		}
	}
}

func TestPauseHoldsWhileRecovering(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() {
		if err := n.PauseTopic(t.Context(), "t", true); err != nil {
			t.Fatal(err)
		}
	})
	n.append(n.batch(-1, -1, rec{"overdue", new(-5)}, rec{value: "plain"}))
	n.grow(2)
	n.sendAcked(1, "due", "chronos-schedule-delay=0s")
	n.wantAll("plain")
}

// A start pauses the new partitions that a crash has left unpaused, and does not wait for a catch-up
// to find out whether the topic is paused.
func TestPauseOfAGrownTopicIsKnownAtTheStart(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() {
		if err := n.PauseTopic(t.Context(), "t", true); err != nil {
			t.Fatal(err)
		}
		n.grow(2)
	})
	if !n.at(0).IsPaused() {
		t.Fatal("the recovering partition does not know of the pause")
	}
}

// These requests need the whole index, so they wait for the catch-up.
func TestRequestsAwaitRecovery(t *testing.T) {
	t.Run("lookup", func(t *testing.T) {
		n := startNode(t)
		n.crashWithBacklog(func() { n.sendAcked(0, "v", inAMinute, "chronos-schedule-id=a") })
		if got := n.list(pending.Filter{Topic: "t", Partition: -1, ID: "a"}, 10); len(got) != 1 {
			t.Fatalf("found %d records", len(got))
		}
	})
	t.Run("deletion", func(t *testing.T) {
		n := startNode(t)
		n.crashWithBacklog(func() { n.sendAcked(0, "delivered", "chronos-schedule-delay=0s") })
		if start, err := n.part().DeleteRecords(t.Context(), 1); start != 1 || err != nil {
			t.Fatalf("DeleteRecords = %d, %v", start, err)
		}
		n.powerCut()
		n.idle()
		n.wantValues()
	})
	t.Run("limit", func(t *testing.T) {
		const delivered = 3 // The estimate counts these records as pending.
		n := startWithConfigs(t, metadata.ConfigScheduleMaxPending, strconv.Itoa(backlogRecords+delivered+2))
		n.crashWithBacklog(func() { n.appendAcked(n.batch(-1, -1, slices.Repeat([]rec{{"", new(0)}}, delivered)...)) })
		n.commitAcked(n.sendTo(0, "within the estimate", inAMinute))
		n.wantRecovering(true)
		for range delivered {
			n.sendTo(0, "within the limit", inAMinute)
		}
		if err := n.stage("beyond the limit"); !errors.Is(err, partition.ErrTooManyPending) {
			t.Fatalf("got %v, want ErrTooManyPending", err)
		}
	})
}

// A start must not extend a pause that had ended before the partitions were added.
func TestResumeOfAGrownTopicIsKnownAtTheStart(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() {
		err := errors.Join(n.PauseTopic(t.Context(), "t", true), n.index.Flush(), n.PauseTopic(t.Context(), "t", false))
		if err != nil {
			t.Fatal(err)
		}
		n.grow(2)
	})
	if n.at(0).IsPaused() || n.at(1).IsPaused() {
		t.Fatal("a partition is paused")
	}
}

func TestRecoveringPartitionsAreCounted(t *testing.T) {
	n := startWide(t, 2)
	n.crashWithBacklog(func() {})
	during := n.Metrics().RecoveringPartitions
	n.idle()
	if after := n.Metrics().RecoveringPartitions; during != 1 || after != 0 {
		t.Fatalf("%d partitions are recovering during the catch-up, and %d after it", during, after)
	}
}

// reopenFaulty restarts the node, whose logs then have nothing in memory, on a disk that takes faults.
func (n *node) reopenFaulty() *vfs.Faulty {
	n.t.Helper()
	err := n.Manager.Close()
	disk := vfs.NewFaulty(n.fs)
	if err == nil {
		n.Manager, err = Open(Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true})
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return disk
}

// A request that waits for a catch-up that finds corruption learns that the partition is offline.
func TestCorruptionEndsTheWaitForRecovery(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() {})
	n.restart()
	dir := n.partDir() + "/staging/"
	names, err := n.fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") })
	slices.Sort(names)
	if err := n.fs.FlipBit(dir+names[len(names)/2], 2000, 0); err != nil {
		t.Fatal(err)
	}
	p := n.part()
	if _, err := p.DeleteRecords(t.Context(), 0); !errors.Is(err, partition.ErrOffline) || p.Offline() == nil {
		t.Fatalf("DeleteRecords = %v; offline: %v", err, p.Offline())
	}
}

// A commit replaces a record of a recovering partition at once, even if other lookups have to wait.
func TestCommitDoesNotAwaitRecovery(t *testing.T) {
	n := startWide(t, 2)
	n.crashWithBacklog(func() { n.sendAcked(0, "old", inAMinute, "chronos-schedule-id=a") })
	for s := n.at(0).Schedule(); s.MayGuess(1); {
		continue // Use up the guesses.
	}
	b := n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleDelay, "1m", batch.HeaderScheduleID, "a"))
	if _, err := n.at(1).Append(t.Context(), b, partition.AppendOptions{Transactional: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.at(1).EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true}); err != nil {
		t.Fatal(err)
	}
	n.wantRecovering(true)
	n.idle()
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("5.0")
}

// A due-now record keeps its place among plain records. Its batch waits for the catch-up, without a
// reservation of write buffer.
func TestDueNowKeepsItsPlaceWhileRecovering(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() {})
	disk := n.reopenFaulty()
	n.append(n.batch(-1, -1, rec{value: "v0"}, rec{"later", new(60_000)}))
	n.wantRecovering(true)
	reserved := int64(-1)
	disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Times: 1, Before: func(string) {
		reserved = n.buffers.Stats().ReservedBytes
	}})
	n.appendAcked(n.batch(-1, -1, rec{value: "v1"}, rec{"v2", new(-5)}, rec{value: "v3"}))
	n.wantValues("v0", "v1", "v2", "v3")
	if reserved != 0 {
		t.Fatalf("%d bytes were reserved during the catch-up", reserved)
	}
}

// A producer that the gate holds for the whole catch-up leaves the write buffers to the others.
func TestGateHoldsNoBufferWhileRecovering(t *testing.T) {
	n := startNode(t)
	n.crashWithBacklog(func() { n.appendAcked(n.batch(5, 0, rec{"later", new(60_000)})) })
	ctx, stop := context.WithTimeout(t.Context(), testenv.Patience)
	defer stop()
	p, b, appended := n.part(), n.batch(5, 1, rec{value: "plain"}), make(chan error, 1)
	go func() {
		_, err := p.Append(ctx, b, partition.AppendOptions{})
		appended <- err
	}()
	for ctx.Err() == nil && (!partition.NewProbe(p).HasWaiters() || n.buffers.Stats().ReservedBytes > 0) {
		runtime.Gosched()
	}
	if ctx.Err() != nil {
		t.Fatal("the batch did not wait at the gate without its reservation")
	}
	n.idle()
	if err := <-appended; err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantValues("plain")
	if got := n.buffers.Stats().ReservedBytes; got != 0 {
		t.Fatalf("%d bytes are still reserved", got)
	}
}
