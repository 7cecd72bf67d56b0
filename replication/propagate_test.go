package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// startWithPropagator starts a node with its goroutines, a manual clock and a topic of two
// partitions.
func startWithPropagator(t *testing.T, disk vfs.FS, mode log.Mode) *node {
	t.Helper()
	n := &node{t: t, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	m, err := Open(Options{
		DataDir: "/data", FS: disk, Clock: n.clock, FsyncMode: mode, FsyncInterval: time.Hour,
		OnFailure: func(err error) { t.Errorf("the data directory failed: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	n.topic, err = m.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitAck waits for ack and expects success.
func (n *node) awaitAck(ack *progress.Ack) {
	n.t.Helper()
	ctx, stop := context.WithTimeout(n.t.Context(), testenv.Patience)
	defer stop()
	select {
	case <-ack.Done():
	case <-ctx.Done():
		n.t.Fatal("timed out waiting for the acknowledgement")
	}
	if _, err := ack.Result(); err != nil {
		n.t.Errorf("the batch was rejected: %v", err)
	}
}

// TestTargetGoesOfflineDuringPropagation takes a partition offline before the command that replaces
// its record is durable. The data directory must not fail, and the replacement must not be
// acknowledged.
func TestTargetGoesOfflineDuringPropagation(t *testing.T) {
	disk := vfs.NewFaulty(vfs.NewCrash(1))
	n := startWithPropagator(t, disk, log.Batch)
	n.awaitAck(n.sendTo(0, "old", inAMinute, scheduleID))
	target, syncs := n.at(0), make(chan struct{})
	t.Cleanup(func() { close(syncs) })
	before := partition.NewProbe(target).Log(progress.Staging).End()
	disk.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*.journal", Before: func(string) {
		if partition.NewProbe(target).Log(progress.Staging).End() > before {
			<-syncs // The command is appended, but not durable.
		}
	}})
	ack := n.sendTo(1, "new", inAMinute, scheduleID)
	for partition.NewProbe(target).Log(progress.Staging).End() == before {
		runtime.Gosched()
	}
	takeOffline(target)
	if err := n.at(1).Propagate(nil); !errors.Is(err, partition.ErrSiblingOffline) || ack.IsDone() {
		t.Errorf("the propagation gives %v, and the batch is acknowledged: %t", err, ack.IsDone())
	}
}

// TestPropagationDoesNotWaitForSyncInterval covers periodic mode. One goroutine propagates for all
// partitions, so waiting an interval for each would stall the producers.
func TestPropagationDoesNotWaitForSyncInterval(t *testing.T) {
	n := startWithPropagator(t, vfs.NewCrash(1), log.Periodic)
	n.awaitAck(n.sendTo(0, "old", inAMinute, scheduleID))
	n.awaitAck(n.sendTo(1, "new", inAMinute, scheduleID))
}

// TestOnlyDurableBatchesArePropagated covers periodic mode, where the high watermark passes
// unsynced records. Propagating such a record would let a power cut lose both it and the record
// that it replaces.
func TestOnlyDurableBatchesArePropagated(t *testing.T) {
	n := &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	m, err := Open(Options{
		DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, FsyncMode: log.Periodic,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	n.topic, err = m.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendTo(1, "new", inAMinute, scheduleID)
	if ready := partition.NewProbe(n.at(1)).ReadyToPropagate(); ready != 0 {
		t.Errorf("%d unsynced batches are ready to propagate", ready)
	}
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if ready := partition.NewProbe(n.at(1)).ReadyToPropagate(); ready != 1 {
		t.Errorf("%d batches are ready to propagate, want 1", ready)
	}
	n.idle()
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("new")
}

// TestRetryWaitsForPropagation simulates a start that could not propagate a replacement, as on a
// full disk. The producer's retry must wait for the propagation.
func TestRetryWaitsForPropagation(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	b := n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1m"))
	b = reissued(b, 0, b.Attributes()&^batch.AttrTransactional)
	send := func() *progress.Ack {
		ack, err := n.at(1).Append(t.Context(), slices.Clone(b), partition.AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return ack
	}
	send()
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	n.powerCut()
	p := n.at(1)
	if err := partition.NewProbe(p).ResetPropagation(); err != nil || partition.NewProbe(p).ReadyToPropagate() != 1 {
		t.Fatalf("%d batches are unpropagated: %v", partition.NewProbe(p).ReadyToPropagate(), err)
	}
	ack := send()
	if ack.IsDone() {
		t.Error("the retry is acknowledged while the old record can still be delivered")
	}
	n.propagator.Request(p)
	n.idle()
	if !ack.IsDone() {
		t.Error("the retry is not acknowledged")
	}
}

// TestCleaningDuringPropagation checks that cleaning keeps an unpropagated batch, and still frees
// the staging log before it. A busy topic always has such a batch.
func TestCleaningDuringPropagation(t *testing.T) {
	n := startWide(t, 2)
	for range 60 { // Fill several segments.
		n.sendAcked(1, strings.Repeat("x", 1000), "chronos-schedule-delay=1")
		n.clock.Advance(time.Millisecond)
		n.idle()
	}
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendTo(1, "new", inAMinute, scheduleID)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	before := partition.NewProbe(n.at(1)).Log(progress.Staging).Size()
	n.CleanStaging()
	if after := partition.NewProbe(n.at(1)).Log(progress.Staging).Size(); after > before/2 {
		t.Errorf("%d bytes of %d are left", after, before)
	}
	n.powerCut()
	n.clock.Advance(time.Minute)
	n.idle()
	if got := n.all(); !slices.Contains(got, "new") || slices.Contains(got, "old") {
		t.Errorf("of the old and the new record, consumers see %q", got[:2])
	}
}

// TestTransactionReplacesAcrossPartitions cuts the power after each step of a commit that replaces
// a record in another partition. The coordinator retries, and only the new record may be delivered.
func TestTransactionReplacesAcrossPartitions(t *testing.T) {
	for steps := range 10 {
		t.Run(fmt.Sprintf("%d steps", steps), func(t *testing.T) {
			n := startWide(t, 2)
			n.sendAcked(1, "old", inAMinute, scheduleID)
			n.inTxn(n.txnWithHeaders(5, 0, headers(
				batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1m")))
			n.idle()
			ack := n.end(5, 0, true)
			for i := range steps {
				n.step(i)
			}
			acked := ack.IsDone()
			n.powerCut()
			if !acked {
				n.end(5, 0, true)
			}
			n.idle()
			n.clock.Advance(time.Minute)
			n.idle()
			if got := n.all(); !slices.Contains(got, "5.0") || slices.Contains(got, "old") {
				t.Errorf("acknowledged: %v, consumers see %q", acked, got)
			}
		})
	}
}

// TestTransactionalMessageIDIsTopicWide checks that another partition rejects the ID during the
// transaction, drops it after a commit, and accepts it after an abort.
func TestTransactionalMessageIDIsTopicWide(t *testing.T) {
	for _, commit := range []bool{true, false} {
		t.Run(fmt.Sprintf("commit=%v", commit), func(t *testing.T) {
			n := startWide(t, 2)
			n.inTxn(n.txnWithHeaders(5, 0, headers(batch.HeaderMessageID, "m-1")))
			n.idle()
			n.powerCut()
			_, err := n.at(1).Append(t.Context(), n.record("again", messageID), partition.AppendOptions{})
			if !errors.Is(err, partition.ErrMessageIDClaimed) {
				t.Fatalf("in an open transaction: %v", err)
			}
			n.end(5, 0, commit)
			n.idle()
			n.powerCut()
			n.sendAcked(1, "again", messageID)
			if delivered := slices.Contains(n.all(), "again"); delivered == commit {
				t.Errorf("the record was stored: %v", delivered)
			}
		})
	}
}

// TestDuplicateWaitsForPropagation checks that a duplicate cancellation is not acknowledged while
// the cancelled record can still be delivered.
func TestDuplicateWaitsForPropagation(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendTo(1, "", cancel, messageID)
	again := n.sendTo(1, "", cancel, messageID)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if again.IsDone() {
		t.Fatal("the duplicate is acknowledged before the cancellation is propagated")
	}
	n.idle()
	if !again.IsDone() {
		t.Error("the duplicate is not acknowledged")
	}
}

// TestDuplicateInOtherPartitionWaitsForPropagation sends the duplicate cancellation to a third
// partition.
func TestDuplicateInOtherPartitionWaitsForPropagation(t *testing.T) {
	n := startWide(t, 3)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	first := n.sendTo(1, "", cancel, messageID)
	again := n.sendTo(2, "", cancel, messageID)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if again.IsDone() && !first.IsDone() {
		t.Fatal("the duplicate is acknowledged before its original")
	}
	n.idle()
	if !again.IsDone() {
		t.Error("the duplicate is not acknowledged")
	}
}

// In manual mode a request propagates by itself. If its context never ends, that resembles a start,
// after which a single node forgets the ends of its producer snapshot. A replica must keep them.
func TestAPropagationKeepsTheSnapshotOfAReplica(t *testing.T) {
	n := startTrioWith(t, 1, TopicSpec{Partitions: 2}).leader
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendAcked(1, "deleted")
	if _, err := n.at(1).DeleteRecords(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	want := n.at(1).Replica().SnapshotEnds()
	if _, err := n.at(1).CancelID(context.Background(), "reminder-7", false); err != nil {
		t.Fatal(err)
	}
	n.sendAcked(1, "kept")
	if got := n.at(1).Replica().SnapshotEnds(); !got.Covers(want) {
		t.Errorf("the producer snapshot ends at %d, want at least %d", got, want)
	}
}
