package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// startFaulty is like startNode, but uses a disk with fault injection.
func startFaulty(t *testing.T) (n *node, disk *vfs.Faulty, failures *[]error) {
	t.Helper()
	n = &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	disk = vfs.NewFaulty(n.fs)
	failures = new([]error)
	n.openOver(disk, failures)
	topic, err := n.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	return n, disk, failures
}

// openOver opens the node on disk, and appends fatal errors to failures.
func (n *node) openOver(disk vfs.FS, failures *[]error) {
	n.t.Helper()
	m, err := Open(Options{
		DataDir: "/data", FS: disk, Clock: n.clock, Manual: true, DiskReserve: n.diskReserve,
		TailBytesMax: n.tailBytesMax,
		OnFailure:    func(err error) { *failures = append(*failures, err) },
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.Manager = m
}

// restartOver closes the node and opens it again over a disk.
func (n *node) restartOver(disk vfs.FS, failures *[]error) {
	n.t.Helper()
	if err := n.Manager.Close(); err != nil {
		n.t.Fatal(err)
	}
	n.openOver(disk, failures)
}

// TestCleaningKeepsProducerState cleans the staging log after a shutdown that advanced the recovery
// points, but had no space for the producer snapshot.
func TestCleaningKeepsProducerState(t *testing.T) {
	n, disk, failures := startFaulty(t)
	if err := n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigInternalSegmentBytes: new("16384")}); err != nil {
		t.Fatal(err)
	}
	deliver := func(b batch.Batch) {
		n.append(b)
		n.clock.Advance(time.Millisecond)
		n.idle()
	}
	first := n.batch(5, 0, rec{"first", new(1)})
	deliver(first)
	for i := range 60 { // Fill several segments.
		deliver(n.batch(6, batch.Sequence(i), rec{strings.Repeat("x", 1000), new(1)}))
	}
	deliver(n.batch(5, 1, rec{"second", new(1)}))
	disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: n.partDir() + "/" + datadir.ProducerSnapshot + "*", Err: vfs.ErrNoSpace})
	_ = n.Close() // Close may report the failed snapshot.
	disk.Clear()
	n.openOver(disk, failures)
	n.idle()
	before := n.part().Stats().Staging.Bytes
	n.CleanStaging()
	if after := n.part().Stats().Staging.Bytes; after > before/2 {
		t.Fatalf("%d bytes of %d are left, so the test shows nothing", after, before)
	}
	n.powerCut()
	if _, err := n.try(first, nil); err != nil {
		t.Fatalf("the retry of the second-to-last batch is not recognized: %v", err)
	}
}

// TestFailedFsyncIsFinal: Linux reports a failed fsync once and then claims success. Nothing may be
// acknowledged after it, whatever later calls return.
func TestFailedFsyncIsFinal(t *testing.T) {
	n, disk, failures := startFaulty(t)
	before := n.append(n.batch(5, 0, rec{value: "kept"}))
	n.idle()
	n.wantAck(before, 0)
	disk.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*.journal", Times: 1, Err: vfs.ErrIO})
	lost := n.append(n.batch(5, 1, rec{value: "lost"}))
	if err := n.CommitOnce(); err == nil {
		t.Fatal("a failed fsync went unnoticed")
	}
	if len(*failures) != 1 {
		t.Fatalf("OnFailure was called %d times, want once", len(*failures))
	}
	for range 3 {
		if err := n.CommitOnce(); err == nil && lost.IsDone() {
			break
		}
	}
	if lost.IsDone() {
		t.Fatal("a batch was acknowledged after its fsync had failed")
	}
	if _, err := n.try(n.batch(5, 2, rec{value: "later"}), nil); err == nil {
		t.Fatal("a batch was taken after a failed fsync")
	}
	if hw := n.part().HighWatermark(); hw != 1 {
		t.Fatalf("the high watermark is %d, want 1", hw)
	}
	n.powerCut()
	n.wantValues("kept")
}

// filling is a value that almost fills the 64 KiB that a new log preallocates, so that no other
// batch fits.
var filling = strings.Repeat("k", 65_400)

// TestFullDiskIsTransient checks that a full disk only rejects batches and delays deliveries.
func TestFullDiskIsTransient(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.append(n.batch(5, 0, rec{value: filling}))
	n.append(n.batch(6, 0, rec{"due", new(100)}))
	n.idle()
	disk.SetFree(10)
	for range 2 {
		if _, err := n.try(n.batch(5, 1, rec{value: "refused"}), nil); !errors.Is(err, partition.ErrStorage) {
			t.Fatalf("a full disk gave %v, want ErrStorage", err)
		}
	}
	n.clock.Advance(200 * time.Millisecond)
	if _, err := n.DeliverOnce(); err != nil {
		t.Fatalf("a delivery on a full disk returned %v, want it to be retried", err)
	}
	n.wantValues(filling)
	disk.SetFree(1 << 30)
	ack := n.append(n.batch(5, 1, rec{value: "again"}))
	n.clock.Advance(10 * time.Second) // longer than any retry backoff
	n.idle()
	n.wantAck(ack, 1)
	n.wantValues(filling, "again", "due")
	if len(*failures) != 0 {
		t.Fatalf("a full disk ended the process: %v", *failures)
	}
	n.powerCut()
	n.wantValues(filling, "again", "due")
	if _, err := n.try(n.batch(5, 2, rec{value: "goes on"}), nil); err != nil {
		t.Fatal(err)
	}
}

// TestProducerStateIgnoresFailedAppend checks that a rejected batch can be retried with the same
// sequence number.
func TestProducerStateIgnoresFailedAppend(t *testing.T) {
	n, disk, _ := startFaulty(t)
	n.append(n.batch(5, 0, rec{value: filling}))
	n.idle()
	disk.SetFree(10)
	b := n.batch(5, 1, rec{value: "1"})
	if _, err := n.try(b, nil); !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("got %v", err)
	}
	disk.SetFree(1 << 30)
	ack := n.append(b)
	n.idle()
	n.wantAck(ack, batch.Offset(1))
	n.wantValues(filling, "1")
}

// TestFDShortageIsTransient checks that EMFILE during a segment roll rejects the batch without
// failing the data directory.
func TestFDShortageIsTransient(t *testing.T) {
	n, disk, failures := startFaulty(t)
	set := map[string]*string{metadata.ConfigInternalSegmentBytes: new("16384")}
	if err := n.SetConfigs(n.topic.ID, set); err != nil {
		t.Fatal(err)
	}
	large := string(make([]byte, 10_000))
	n.append(n.batch(5, 0, rec{value: large}))
	n.idle()
	disk.Add(vfs.Fault{Op: vfs.OpOpen, Glob: "*.log", Err: unix.EMFILE})
	b := n.batch(5, 1, rec{value: large})
	if _, err := n.try(b, nil); !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("too many open files gave %v, want ErrStorage", err)
	}
	disk.Clear()
	ack := n.append(b)
	n.idle()
	n.wantAck(ack, 1)
	if len(*failures) != 0 {
		t.Fatalf("the data directory failed: %v", *failures)
	}
}

// TestReadWithoutFDs reads closed segments while no file can be opened. The error must be
// retriable, and the partition must stay online.
func TestReadWithoutFDs(t *testing.T) {
	n, disk, failures := startFaulty(t)
	set := map[string]*string{metadata.ConfigInternalSegmentBytes: new("16384")}
	if err := n.SetConfigs(n.topic.ID, set); err != nil {
		t.Fatal(err)
	}
	for i := range batch.Sequence(6) {
		n.append(n.batch(5, i, rec{value: string(make([]byte, 10_000))}))
		n.idle()
	}
	n.restartOver(disk, failures)
	part := n.part()
	disk.Add(vfs.Fault{Op: vfs.OpOpen, Err: unix.EMFILE})
	read := partition.FetchRead{MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1}
	if _, _, err := part.Read(nil, read); !errors.Is(err, partition.ErrStorage) {
		t.Errorf("too many open files gave %v, want ErrStorage", err)
	}
	disk.Clear()
	if _, _, err := part.Read(nil, read); err != nil {
		t.Errorf("with file descriptors available again: %v", err)
	}
	if len(*failures) != 0 {
		t.Errorf("the data directory failed: %v", *failures)
	}
}

// TestAWriteErrorOfADeletionIsFinal fails a write while the log of a deleted topic is closed. The
// node must fail at once, not later when the commit journal fills up.
func TestAWriteErrorOfADeletionIsFinal(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.append(n.batch(5, 0, rec{value: "in the journal only"}))
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: n.partitionDir(n.topic.ID, 0) + "/*.log", Err: vfs.ErrIO})
	_ = n.DeleteTopic(n.topic.ID) // the topic is gone for clients either way
	if len(*failures) != 1 || !errors.Is((*failures)[0], vfs.ErrIO) {
		t.Fatalf("OnFailure was called with %v", *failures)
	}
}

// TestReadErrorDuringAppendIsTransient covers the first append after a start, which reads the last
// block of the segment. While that read fails, appends to the partition must get a transient error.
func TestReadErrorDuringAppendIsTransient(t *testing.T) {
	n, disk, failures := startFaulty(t)
	other, err := n.CreateTopic(TopicSpec{Name: "other", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.append(n.batch(5, 0, rec{value: "kept"}))
	n.idle()
	n.restartOver(disk, failures)
	disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: n.partitionDir(n.topic.ID, 0) + "/*.log", Err: vfs.ErrIO})
	if _, err := n.try(n.batch(5, 1, rec{value: "refused"}), nil); !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("the append returned %v, want a transient error", err)
	}
	p, err := n.Partition(other.ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	ack, err := p.Append(t.Context(), n.batch(-1, -1, rec{value: "other"}), partition.AppendOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantAck(ack, 0)
	disk.Clear()
	n.append(n.batch(5, 1, rec{value: "later"}))
	n.idle()
	if len(*failures) != 0 {
		t.Fatalf("OnFailure was called: %v", *failures)
	}
	n.powerCut()
	n.wantValues("kept", "later")
}

// TestAnOfflineTopicCanBeDeleted deletes and recreates an offline topic, which is the only remedy
// without a backup.
func TestAnOfflineTopicCanBeDeleted(t *testing.T) {
	for _, early := range []bool{true, false} { // The partition goes offline at startup, or during a read.
		n, disk, failures := startFaulty(t)
		n.append(n.batch(5, 0, rec{value: "lost"}))
		n.append(n.batch(6, 0, rec{value: "staged", delay: new(1 << 20)}))
		n.idle()
		dir := n.partitionDir(n.topic.ID, 0)
		if early {
			disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: dir + "/recovery-point", Err: vfs.ErrIO})
			n.restartOver(disk, failures)
		} else {
			n.restartOver(disk, failures)
			flipAt(t, disk, dir+"/00000000000000000000.log", "lost", 0)
			read := partition.FetchRead{MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1}
			if _, _, err := n.part().Read(nil, read); !errors.Is(err, partition.ErrOffline) {
				t.Fatalf("the read gave %v", err)
			}
		}
		if _, err := n.Partition(n.topic.ID, 0); !errors.Is(err, partition.ErrOffline) {
			t.Fatalf("the partition is in service: %v", err)
		}
		if err := n.DeleteTopic(n.topic.ID); err != nil {
			t.Fatal(err)
		}
		if names, err := n.fs.List("/data/topics"); err != nil || len(names) != 0 {
			t.Errorf("%v are left, %v", names, err)
		}
		disk.Clear()
		var err error
		n.topic, err = n.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		n.append(n.batch(5, 0, rec{value: "anew"}))
		n.idle()
		n.wantValues("anew")
		if len(*failures) != 0 || n.Metrics().OfflinePartitions != 0 {
			t.Errorf("%v, %d partitions are offline", *failures, n.Metrics().OfflinePartitions)
		}
	}
}

// TestDeliveryWithoutFDs makes records due while the staging log's files cannot be opened. The
// partition must stay online and deliver them later.
func TestDeliveryWithoutFDs(t *testing.T) {
	for _, files := range []string{"*.log", "*.index", "*"} {
		n, disk, failures := startFaulty(t)
		set := map[string]*string{metadata.ConfigInternalSegmentBytes: new("16384")}
		if err := n.SetConfigs(n.topic.ID, set); err != nil {
			t.Fatal(err)
		}
		for i := range batch.Sequence(6) {
			n.append(n.batch(5, i, rec{value: strings.Repeat(string(rune('a'+i)), 10_000), delay: new(60_000)}))
			n.idle()
		}
		n.restartOver(disk, failures)
		n.clock.Advance(time.Minute)
		disk.Add(vfs.Fault{Op: vfs.OpOpen, Glob: files, Err: unix.EMFILE})
		n.idle()
		n.clock.Advance(10 * time.Second)
		n.idle()
		if _, err := n.Partition(n.topic.ID, 0); err != nil || len(*failures) != 0 {
			t.Fatalf("without file descriptors for %s: %v, %v", files, err, *failures)
		}
		disk.Clear()
		n.clock.Advance(10 * time.Second)
		n.idle()
		if got := len(n.values()); got != 6 {
			t.Errorf("after the file descriptor shortage for %s: %d records were delivered, want 6", files, got)
		}
	}
}
