package replication

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestIndexWithoutFDs runs out of file descriptors just as the schedule index opens a file. All due
// records must still be delivered.
func TestIndexWithoutFDs(t *testing.T) {
	n := startNode(t)
	var failures []error
	disk := vfs.NewFaulty(n.fs)
	n.restartOver(disk, &failures)
	for range 50 {
		n.append(n.batch(-1, -1, rec{"a", new(3_600_000)}, rec{"b", new(7_200_000)}))
		n.idle()
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	n.restartOver(disk, &failures)
	disk.Add(vfs.Fault{Op: vfs.OpOpen, Glob: "*.sst", Times: 2, Err: unix.EMFILE})
	n.append(n.batch(-1, -1, rec{"c", new(3_600_000)}))
	n.idle()
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	n.clock.Advance(time.Hour)
	n.idle()
	if disk.Stats().Injected == 0 {
		t.Fatal("no file of the index was opened")
	}
	if got := len(n.committed()); got != 51 || len(failures) > 0 {
		t.Errorf("%d of 51 records are delivered; failures: %v", got, failures)
	}
}

// TestFDShortageAtEachOpen fails each file open in turn. Batches may be rejected and deliveries
// delayed, but the node must not fail or lose a record.
func TestFDShortageAtEachOpen(t *testing.T) {
	seeds.Long(t)
	hits := int64(0)
	for nth := 1; nth <= 60; nth++ {
		n := startNode(t)
		var failures []error
		disk := vfs.NewFaulty(n.fs)
		n.restartOver(vfs.NewPool(disk, 1), &failures)
		want := 0
		put := func() {
			if _, err := n.try(n.batch(-1, -1, rec{value: "a"}, rec{"b", new(1000)}), nil); err == nil {
				want += 2
			} else if !vfs.IsOutOfFDs(err) {
				t.Fatalf("opening %d: refused with %v", nth, err)
			}
		}
		put()
		disk.Add(vfs.Fault{Op: vfs.OpOpen, Nth: nth, Times: 2, Err: unix.EMFILE})
		for range 5 {
			put()
			for _, do := range []func() error{n.CommitOnce, n.CheckpointAll, n.RunUntilIdle} {
				if err := do(); err != nil && !vfs.IsOutOfFDs(err) {
					t.Fatalf("opening %d: %v", nth, err)
				}
			}
			n.clock.Advance(time.Second)
		}
		disk.Clear()
		hits += disk.Stats().Injected
		for range 3 {
			n.clock.Advance(10 * time.Second) // longer than any retry backoff
			n.idle()
		}
		if got := len(n.committed()); got != want || len(failures) > 0 {
			t.Fatalf("opening %d: %d records of %d are there; failures: %v", nth, got, want, failures)
		}
	}
	if hits < 60 {
		t.Errorf("%d openings failed", hits)
	}
}
