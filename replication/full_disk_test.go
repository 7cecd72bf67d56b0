package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// TestFullDiskWithoutReservation fills a file system on which preallocation reserves no space (NFS,
// btrfs, ZFS). The node must reject writes without failing, restart on the full disk, even after a
// power cut, and resume when space is freed. No acknowledged record may be lost.
func TestFullDiskWithoutReservation(t *testing.T) {
	seeds.Long(t)
	for _, cut := range []bool{false, true} {
		n := startNode(t)
		var failures []error
		disk := vfs.NewFaulty(n.fs)
		disk.SetReserving(false)
		disk.SetFree(1 << 30)
		n.diskReserve = 128 << 20
		n.restartOver(disk, &failures)
		var acked []string
		padding := strings.Repeat("x", 30_000)
		put := func() (refused error) {
			value := fmt.Sprint(len(acked), padding)
			ack, err := n.try(n.batch(-1, -1, rec{value: value}), nil)
			if err != nil {
				return errors.Join(err, n.CommitOnce())
			}
			err = n.CommitOnce()
			if ack.IsDone() {
				acked = append(acked, value)
			}
			return err
		}
		for range 100 {
			if err := put(); err != nil {
				t.Fatal(err)
			}
		}
		disk.SetFree(0)
		refused := 0
		for i := 0; i < 10_000 && refused < 100; i++ {
			if err := put(); err != nil {
				// A commit gets log.ErrNoSpace if the journal fills up and cannot be released.
				if !errors.Is(err, partition.ErrStorage) && !vfs.IsNoSpace(err) && !errors.Is(err, log.ErrNoSpace) {
					t.Fatalf("refused with %v", err)
				}
				refused++
			}
		}
		if refused == 0 || len(failures) > 0 {
			t.Fatalf("%d batches were refused, %d acknowledged; failures: %v", refused, len(acked), failures)
		}
		n.checkKept(acked)
		if cut {
			n.fs = n.fs.Crash(0, nil)
			free := disk
			disk = vfs.NewFaulty(n.fs)
			disk.SetReserving(false)
			disk.SetFree(free.Free())
			n.openOver(disk, &failures)
		} else {
			n.restartOver(disk, &failures)
		}
		n.checkKept(acked)
		if err := put(); !errors.Is(err, space.ErrFull) {
			t.Fatalf("a record after the restart gets %v", err)
		}
		disk.SetFree(1 << 30)
		n.KeepReserve()
		for i := 0; put() != nil; i++ {
			if i > 10 {
				t.Fatal("every batch is still rejected after space was freed")
			}
		}
		n.checkKept(acked)
		if len(failures) > 0 {
			t.Errorf("failures: %v", failures)
		}
	}
}

// checkKept checks that all acknowledged values can be read in order. Unacknowledged values may
// appear between them.
func (n *node) checkKept(acked []string) {
	n.t.Helper()
	found := 0
	c := committedReader{p: n.part(), next: n.part().LogStart()}
	for c.next < c.p.LastStable() {
		at := c.next
		values, err := c.read(1 << 20)
		if err != nil {
			n.t.Fatal(err)
		}
		for _, v := range values {
			if found < len(acked) && v == acked[found] {
				found++
			}
		}
		if c.next == at {
			break
		}
	}
	if found != len(acked) {
		n.t.Fatalf("of %d acknowledged batches %d are there", len(acked), found)
	}
}

// TestDeletedTopicDoesNotBlockCommits deletes a topic whose segment write failed on a full disk,
// and whose files cannot be removed. Other topics must still commit.
func TestDeletedTopicDoesNotBlockCommits(t *testing.T) {
	n, disk, failures := startFaulty(t)
	gone, err := n.CreateTopic(specsOf(1, 1)[0], false)
	if err != nil {
		t.Fatal(err)
	}
	p, err := n.Partition(gone.ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	dir := n.partitionDir(gone.ID, 0)
	disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: dir + "/*.log", Err: vfs.ErrNoSpace})
	disk.Add(vfs.Fault{Op: vfs.OpRemove, Glob: dir, Err: vfs.ErrIO})
	large := n.batch(-1, -1, rec{value: strings.Repeat("x", 500_000)})
	if _, err := p.Append(t.Context(), large, partition.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := n.CommitOnce(); !partition.IsTransient(err) {
		t.Fatalf("the commit gave %v", err)
	}
	if err := n.DeleteTopic(gone.ID); err != nil {
		t.Fatal(err)
	}
	ack := n.append(n.batch(-1, -1, rec{value: "a"}))
	if err := n.CommitOnce(); err != nil || !ack.IsDone() {
		t.Errorf("a commit gives %v", err)
	}
	disk.Clear()
	n.restartOver(disk, failures)
	if _, err := n.fs.Stat(dir); !errors.Is(err, fs.ErrNotExist) || len(*failures) > 0 {
		t.Errorf("the directory after a restart: %v; failures: %v", err, *failures)
	}
}

// startFull starts a node with a disk reserve and a small window, lets prepare write, and fills the disk.
func startFull(t *testing.T, prepare func(n *node)) (*node, *vfs.Faulty) {
	n := startNode(t)
	disk := vfs.NewFaulty(n.fs)
	disk.SetFree(1 << 30)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	var err error
	n.Manager, err = Open(Options{
		DataDir: "/data", FS: disk, Clock: n.clock, Manual: true, DiskReserve: 1 << 20,
		ScheduleLimits: timer.Limits{Entries: 8}, OnFailure: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	prepare(n)
	n.idle()
	disk.SetFree(0)
	n.KeepReserve()
	return n, disk
}

func (n *node) deleteAll() {
	n.t.Helper()
	p := n.part()
	start, err := p.DeleteRecords(n.t.Context(), partition.BeforeHighWatermark)
	if err != nil || start != p.HighWatermark() {
		n.t.Fatalf("the log starts at %d of %d: %v", start, p.HighWatermark(), err)
	}
}

// TestDueRecordsWaitForSpace has more due records than the schedule's window holds. They must not
// keep the deliveries before them from being deleted.
func TestDueRecordsWaitForSpace(t *testing.T) {
	var due []string
	n, _ := startFull(t, func(n *node) {
		for range 40 {
			n.append(n.batch(-1, -1, rec{strings.Repeat("x", 10_000), new(0)}))
			n.idle()
		}
		for i := range 500 {
			due = append(due, fmt.Sprint(i))
			n.append(n.batch(-1, -1, rec{due[i], new(1000)}))
		}
	})
	n.clock.Advance(time.Minute)
	n.idle()
	if n.part().HighWatermark() != 40 {
		t.Fatalf("the full node has %d records", n.part().HighWatermark())
	}
	n.deleteAll()
	n.KeepReserve()
	n.idle()
	n.wantValues(due...)
}

func TestFullNodeAcknowledgesRetries(t *testing.T) {
	var stored batch.Batch
	n, _ := startFull(t, func(n *node) {
		stored = n.batch(7, 0, rec{value: "a"})
		n.append(stored)
	})
	if _, err := n.try(n.batch(7, 1, rec{value: "b"}), nil); !errors.Is(err, space.ErrFull) {
		t.Errorf("a new batch gets %v", err)
	}
	n.wantAck(n.append(stored), 0)
}

// TestUpkeepLeavesSpaceForDeletions appends as a coordinator does, for as long as the node allows.
func TestUpkeepLeavesSpaceForDeletions(t *testing.T) {
	n, _ := startFull(t, func(n *node) { n.append(n.batch(-1, -1, rec{"delivered", new(0)})) })
	var err error
	for appended := 0; err == nil; appended++ {
		_, err = n.part().AppendLocal(n.batch(-1, -1, rec{value: strings.Repeat("x", 5000)}))
		n.idle()
		if err != nil && (appended < 100 || !errors.Is(err, space.ErrFull)) {
			t.Fatalf("append %d gets %v", appended, err)
		}
	}
	n.deleteAll()
	n.KeepReserve()
	if n.Disk().Level > space.Full {
		t.Errorf("the deletion has left %+v", n.Disk())
	}
}

func TestShares(t *testing.T) {
	for _, c := range []struct {
		path                string
		category            pebblevfs.DiskWriteCategory
		usual, unreservable space.Share
	}{
		{"journal/0002.journal", "", space.ShareNone, space.ShareAll},
		{"topics/t-0/sorted/1", "", space.ShareNone, space.ShareNone},
		{"topics/t-0/staging/0.log.cleaned", "", space.ShareHalf, space.ShareHalf},
		{"index/000007.sst", "pebble-compaction", space.ShareHalf, space.ShareHalf},
		{"topics/t-0/0.log", "", space.ShareRecords, space.ShareAll},
		{"index/000008.sst", "pebble-memtable-flush", space.ShareIndex, space.ShareIndex},
		{"topics/t-0/producers.tmp", "", space.ShareAll, space.ShareAll},
		{"groups/1/0.log", "", space.ShareAll, space.ShareAll},
	} {
		if shareOf(c.path, c.category, true) != c.usual || shareOf(c.path, c.category, false) != c.unreservable {
			t.Errorf("%s has the wrong share", c.path)
		}
	}
}
