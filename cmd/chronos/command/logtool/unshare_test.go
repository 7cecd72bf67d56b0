package logtool

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// sharingNode is a single node that writes every append to a shared file.
type sharingNode struct {
	*testing.T
	*replication.Manager
	clock clock.Clock
	mode  log.Mode
}

func (n *sharingNode) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *sharingNode) open(fs vfs.FS) {
	var err error
	n.Manager, err = replication.Open(replication.Options{
		DataDir: "/data", FS: fs, Clock: n.clock, Manual: true, JournalBytes: 8 * 64 << 10, WheelSize: 512,
		FsyncMode: n.mode,
		Sharing:   log.SharingTuning{IsBusy: func() bool { return true }, PartBytesMin: 1, FileBytes: 32 << 10},
	})
	n.must(err)
}

func (n *sharingNode) partition() *partition.Partition {
	p, err := n.Partition(n.Image().Topic("t").ID, 0)
	n.must(err)
	return p
}

func (n *sharingNode) read() []byte {
	data, _, err := n.partition().Read(nil, partition.FetchRead{CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20})
	n.must(err)
	return data
}

func (n *sharingNode) unshare(fs vfs.FS) (rounds int) {
	_, err := replication.Unshare(n.Context(), replication.UnshareOptions{
		FS: fs, DataDir: "/data", Clock: n.clock, OnProgress: func(int64, int64) { rounds++ },
		Partitions: func() (map[string]string, error) { return inspect.Partitions(fs, "/data") },
	})
	n.must(err)
	return rounds - 1
}

// TestUnshareSurvivesPowerFailures unshares a crashed node on a nearly full disk, and repeats that
// after a power failure at many of its steps.
func TestUnshareSurvivesPowerFailures(t *testing.T) {
	n, fs := &sharingNode{T: t, clock: clock.NewManual(time.Unix(1e9, 0)), mode: log.Batch}, vfs.NewCrash(1)
	n.open(fs)
	_, err := n.CreateTopic(replication.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	n.must(err)
	for i := range 16 {
		b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: 1e12}.NoProducer())
		n.must(b.Append(batch.RecordFields{TimestampMs: 1e12, Value: bytes.Repeat([]byte{byte(i + 1)}, 10_000)}))
		built, err := b.Build(nil)
		n.must(err)
		_, err = n.partition().Append(t.Context(), built, partition.AppendOptions{})
		n.must(err)
		n.must(n.RunUntilIdle())
	}
	want, rng := n.read(), rand.New(rand.NewPCG(1, 1))
	crashed := fs.CrashClone(0.5, rng)
	n.must(n.Close())
	// A run in periodic mode leaves the journal as it is.
	periodic := &sharingNode{T: t, clock: n.clock, mode: log.Periodic}
	afterPeriodic := crashed.CrashClone(1, rng)
	periodic.open(afterPeriodic)
	n.must(periodic.Close())

	var mu sync.Mutex
	cuts, disk := []*vfs.Crash{}, vfs.NewFaulty(crashed)
	disk.SetFree(256 << 10)
	disk.Add(vfs.Fault{Op: vfs.OpAny, Before: func(path string) {
		mu.Lock()
		defer mu.Unlock()
		if !strings.HasSuffix(path, ".journal") && (!testenv.Short() || rng.IntN(16) == 0) {
			cuts = append(cuts, afterPeriodic, crashed.CrashClone(rng.Float64(), rng))
		}
	}})
	if rounds := n.unshare(disk); rounds < 2 || len(want) < 160_000 {
		t.Fatalf("%d bytes were unshared in %d rounds", len(want), rounds)
	}
	for i, fs := range append(cuts, crashed.CrashClone(0, rng)) {
		n.unshare(fs)
		format, err := fs.ReadFile("/data/FORMAT")
		n.must(err)
		if _, err := fs.Stat("/data/shared"); err == nil || string(format) != "chronosdb 4\n" {
			t.Fatalf("step %d: the format is %q, and looking for shared files gives %v", i, format, err)
		}
		n.must(journal.Inspect(fs, "/data/journal", func(r journal.Record) error {
			t.Errorf("step %d: the journal still has record %d", i, r.Sequence)
			return nil
		}))
		n.open(fs)
		if !bytes.Equal(n.read(), want) {
			t.Errorf("step %d: the records have changed", i)
		}
		n.must(n.Close())
	}
}
