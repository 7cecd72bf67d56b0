package replication

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// startMissing calls send, cuts the power, and restarts the node. The first missing partitions fail
// to open with EMFILE.
func startMissing(t *testing.T, partitions, missing int32, send func(n *node)) (*node, *vfs.Faulty) {
	t.Helper()
	n := &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	failures := new([]error)
	n.openOver(n.fs, failures)
	var err error
	n.topic, err = n.CreateTopic(TopicSpec{Name: "wide", Partitions: partitions, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	send(n)
	n.fs = n.fs.Crash(0, nil)
	disk := vfs.NewFaulty(n.fs)
	for i := range missing {
		disk.Add(vfs.Fault{Op: vfs.OpList, Glob: n.partitionDir(n.topic.ID, i), Err: unix.EMFILE})
	}
	n.openOver(disk, failures)
	if got := n.Metrics().OfflinePartitions; got != int(missing) {
		t.Fatalf("%d partitions are offline, want %d", got, missing)
	}
	t.Cleanup(func() {
		if err := n.Manager.Close(); err != nil || len(*failures) > 0 {
			t.Errorf("%v, %v", err, *failures)
		}
	})
	return n, disk
}

// TestIDsAreRejectedUntilPartitionReopens checks that a record with an ID is rejected while a
// partition awaits reopening. Otherwise a record and its replacement could both be delivered.
func TestIDsAreRejectedUntilPartitionReopens(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) { n.sendAcked(0, "old", inAMinute, scheduleID) })
	_, err := n.at(1).Append(t.Context(), n.record("new", inAMinute, scheduleID), partition.AppendOptions{})
	if !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("an ID that the unopened partition may have gave %v", err)
	}
	n.sendAcked(1, "plain")
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the partition was not reopened")
	}
	n.sendAcked(1, "new", inAMinute, scheduleID)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("new", "plain")
}

// TestPropagationPrecedesReopening crashes before a replacement is propagated to a partition, which
// then fails to open. When it reopens, it must not deliver the replaced record, even if another
// partition is still offline.
func TestPropagationPrecedesReopening(t *testing.T) {
	n, disk := startMissing(t, 3, 2, func(n *node) {
		n.sendAcked(0, "old", inAMinute, scheduleID)
		n.sendTo(2, "new", inAMinute, scheduleID)
		if err := n.CommitOnce(); err != nil {
			t.Fatal(err)
		}
		n.clock.Advance(time.Hour)
	})
	n.idle()
	disk.Clear()
	disk.Add(vfs.Fault{Op: vfs.OpList, Glob: n.partitionDir(n.topic.ID, 1), Err: unix.EMFILE})
	if !n.reopenSlot(slotRef{topic: n.topic.ID}) {
		t.Fatal("the partition was not reopened")
	}
	n.idle()
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the other partition was not reopened")
	}
	n.idle()
	n.wantAll("new")
}

// TestPartitionFailsWhileReopening checks that a partition that fails before its slot is published
// stays offline.
func TestPartitionFailsWhileReopening(t *testing.T) {
	n, disk := startMissing(t, 1, 1, func(*node) {})
	disk.Clear()
	s := n.openSlot(n.topic, 0, partition.Spec{Siblings: partition.NewSiblings()})
	takeOffline(s.partition)
	n.putIntoService(slotRef{topic: n.topic.ID}, s)
	if _, err := n.Partition(n.topic.ID, 0); !errors.Is(err, partition.ErrOffline) || !n.reopener.reopen() {
		t.Errorf("a partition that has failed is served: %v", err)
	}
}

// TestReopenedNewPartitionIsPaused covers a new partition of a paused topic that initially failed
// to open.
func TestReopenedNewPartitionIsPaused(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) {
		if err := n.at(1).Pause(t.Context(), true); err != nil {
			t.Fatal(err)
		}
	})
	disk.Clear()
	release, err := n.siblingsOf(n.topic.ID).Hold(t.Context())
	if err != nil || n.reopener.reopen() {
		t.Fatalf("the partition was reopened during a pause or resume of its topic: %v", err)
	}
	release()
	if !n.reopener.reopen() {
		t.Fatal("the partition was not reopened")
	}
	n.sendTo(0, "later", inAMinute)
	n.clock.Advance(time.Hour)
	n.idle()
	n.wantAll()
	if err := n.PauseTopic(t.Context(), n.topic.Name, false); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantAll("later")
}

// TestReopenedPartitionPausesNoOther covers a topic that was resumed while a paused partition was
// offline.
func TestReopenedPartitionPausesNoOther(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) {
		if err := n.at(0).Pause(t.Context(), true); err != nil {
			t.Fatal(err)
		}
	})
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the partition was not reopened")
	}
	n.sendTo(1, "later", inAMinute)
	n.clock.Advance(time.Hour)
	n.idle()
	n.wantAll("later")
}
