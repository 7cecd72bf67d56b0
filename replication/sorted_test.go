package replication

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer"
)

// gaugedFS reports a disk of 100 GB.
type gaugedFS struct {
	vfs.FS
	freeGB atomic.Uint64
}

func (f *gaugedFS) GetDiskUsage(string) (pebblevfs.DiskUsage, error) {
	return pebblevfs.DiskUsage{TotalBytes: 100e9, AvailBytes: f.freeGB.Load() * 1e9}, nil
}

func TestSortedCopiesLeaveADiskReserve(t *testing.T) {
	n := startNode(t)
	disk := &gaugedFS{FS: n.fs}
	disk.freeGB.Store(19)
	err := n.Close()
	if err == nil {
		n.Manager, err = Open(Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	value := strings.Repeat(".", 7000)
	for range 30 {
		n.appendAcked(n.batch(-1, -1, rec{value, new(10_000)}, rec{value, new(20_000)}))
	}
	for i, c := range []struct {
		freeGB    uint64
		hasCopies bool
	}{{19, false}, {21, true}, {11, true}, {9, false}, {19, false}, {21, true}, {9, false}} {
		disk.freeGB.Store(c.freeGB)
		n.CleanStaging()
		for range 2 { // The first step may only look for files to merge.
			n.idle()
		}
		if got := n.Metrics().Schedules; got.SortedBytes > 0 != c.hasCopies {
			t.Fatalf("step %d, with %d GB free: %+v", i, c.freeGB, got)
		}
	}
	n.clock.Advance(30 * time.Second)
	want := timer.Backlog{Overdue: 20 * time.Second, Bottleneck: timer.BottleneckDiskSpace}
	if name, got := n.Backlog(); name != "t-0" || got != want {
		t.Errorf("the backlog is %+v in %q, want %+v", got, name, want)
	}
	n.idle()
	if _, got := n.Backlog(); got.Overdue != 0 || n.Metrics().Pending != 0 {
		t.Errorf("the backlog is %+v after the deliveries", got)
	}
}
