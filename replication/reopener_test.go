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

// startMissing starts a node again, of whose topic the first partitions find no file handle. Of what was
// sent before, all that is durable has survived a power cut.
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

// TestNamesWaitForAMissingPartition: what has replaced a record would be delivered beside it, once the
// partition comes back that has it. So it is refused until then.
func TestNamesWaitForAMissingPartition(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) { n.sentTo(0, "old", inAMinute, named) })
	_, err := n.at(1).Append(t.Context(), n.record("new", inAMinute, named), partition.AppendOptions{})
	if !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("a name that a missing partition may have gave %v", err)
	}
	n.sentTo(1, "plain")
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the partition does not come back")
	}
	n.sentTo(1, "new", inAMinute, named)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("new", "plain")
}

// TestAPartitionIsToldBeforeItComesBack: a crash came before a partition had heard that its record was
// replaced, and it could not be opened then. It hears of it before it delivers what is long due, though
// another one is still missing.
func TestAPartitionIsToldBeforeItComesBack(t *testing.T) {
	n, disk := startMissing(t, 3, 2, func(n *node) {
		n.sentTo(0, "old", inAMinute, named)
		n.sendTo(2, "new", inAMinute, named)
		if err := n.CommitOnce(); err != nil {
			t.Fatal(err)
		}
		n.clock.Advance(time.Hour)
	})
	n.idle()
	disk.Clear()
	disk.Add(vfs.Fault{Op: vfs.OpList, Glob: n.partitionDir(n.topic.ID, 1), Err: unix.EMFILE})
	if !n.reopenSlot(place{topic: n.topic.ID}) {
		t.Fatal("the partition does not come back")
	}
	n.idle()
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the other partition does not come back")
	}
	n.idle()
	n.wantAll("new")
}

// TestAPartitionFailsWhileItComesBack: nobody could find it to take it out of service. It is offline all
// the same, and stays so.
func TestAPartitionFailsWhileItComesBack(t *testing.T) {
	n, disk := startMissing(t, 1, 1, func(*node) {})
	disk.Clear()
	s := n.openSlot(n.topic, 0, partition.Spec{Siblings: partition.NewSiblings()})
	takeOffline(s.partition)
	n.putIntoService(place{topic: n.topic.ID}, s)
	if _, err := n.Partition(n.topic.ID, 0); !errors.Is(err, partition.ErrOffline) || !n.reopener.reopen() {
		t.Errorf("a partition that has failed is served: %v", err)
	}
}

// TestANewcomerThatComesBackIsPaused: its topic was, when a full disk kept it from being opened.
func TestANewcomerThatComesBackIsPaused(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) {
		if err := n.at(1).Pause(t.Context(), true); err != nil {
			t.Fatal(err)
		}
	})
	disk.Clear()
	release, err := n.siblingsOf(n.topic.ID).Hold(t.Context())
	if err != nil || n.reopener.reopen() {
		t.Fatalf("it comes back while its topic is paused or resumed: %v", err)
	}
	release()
	if !n.reopener.reopen() {
		t.Fatal("the partition does not come back")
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

// TestAPartitionThatComesBackPausesNoOther: the topic was resumed meanwhile.
func TestAPartitionThatComesBackPausesNoOther(t *testing.T) {
	n, disk := startMissing(t, 2, 1, func(n *node) {
		if err := n.at(0).Pause(t.Context(), true); err != nil {
			t.Fatal(err)
		}
	})
	disk.Clear()
	if !n.reopener.reopen() {
		t.Fatal("the partition does not come back")
	}
	n.sendTo(1, "later", inAMinute)
	n.clock.Advance(time.Hour)
	n.idle()
	n.wantAll("later")
}
