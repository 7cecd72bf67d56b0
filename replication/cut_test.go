package replication

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

func (n *node) takeCut() *cut.Cut {
	n.t.Helper()
	c, err := n.Cuts().Take(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	return c
}

func (n *node) readCut(c *cut.Cut, from batch.Offset, after *cut.BatchID, maxBytes int) ([]byte, error) {
	p := c.Partitions[0]
	return n.Cuts().Read(n.t.Context(), nil, cut.ReadRequest{
		Cut: c.ID, Broker: p.Broker, TopicID: p.TopicID, From: from, After: after, MaxBytes: maxBytes,
	})
}

// readWholeCut reads the partition log in pieces of random sizes, each of which continues the previous one.
func (n *node) readWholeCut(c *cut.Cut, rng *rand.Rand) (all []byte) {
	n.t.Helper()
	l := c.Partitions[0].Logs[progress.PartitionLog]
	var last *cut.BatchID
	for from := l.Start; from < l.End; {
		got, err := n.readCut(c, from, last, rng.IntN(20_000))
		if err != nil || len(got) == 0 {
			n.t.Fatalf("read from %d: %d bytes, %v", from, len(got), err)
		}
		for all = append(all, got...); len(got) > 0; got = got[batch.Batch(got).Length():] {
			from, last = batch.Batch(got).LastOffset()+1, new(cut.IDOf(got))
		}
	}
	if last != nil && *last != l.Last || int64(len(all)) != l.Bytes {
		n.t.Fatalf("the cut describes %+v, but has %d bytes that end with %v", l, len(all), last)
	}
	return all
}

func TestACutIsNotChangedByCompactionOrDeletion(t *testing.T) {
	for seed := range uint64(8) {
		n, rng := startNode(t), rand.New(rand.NewPCG(seed, 0))
		n.set("cleanup.policy", "compact,delete")
		var cuts []*cut.Cut
		var want [][]byte
		for range 6 {
			n.fill(1 + rng.IntN(6))
			p := n.part()
			batches, err := p.Replica().Log(progress.PartitionLog).Read(nil,
				log.ReadRequest{From: p.LogStart(), Bound: p.LogEnd(), MaxBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			cuts, want = append(cuts, n.takeCut()), append(want, batches)
			n.fill(rng.IntN(3))
			if rng.IntN(3) > 0 {
				n.CompactAll()
			} else {
				to := p.LogStart() + batch.Offset(rng.Int64N(int64(p.LogEnd()-p.LogStart()+1)))
				n.deleteBelow(to, to)
			}
			if err := n.Retain(); err != nil { // It closes the files that nothing keeps open.
				t.Fatal(err)
			}
			for i, c := range cuts {
				// Cuts of one generation agree wherever they overlap.
				if l := c.Partitions[0].Logs[0]; i > 0 && l.Generation != "" {
					if prev := cuts[i-1].Partitions[0].Logs[0]; prev.Generation == l.Generation && prev.Start == l.Start &&
						!bytes.HasPrefix(want[i], want[i-1]) {
						t.Fatalf("seed %d: cut %d has the generation of its predecessor, but other batches", seed, i)
					}
				}
				if got := n.readWholeCut(c, rng); !bytes.Equal(got, want[i]) {
					t.Fatalf("seed %d: cut %d has %d bytes that differ from the log's %d", seed, i, len(got), len(want[i]))
				}
			}
		}
	}
}

func TestACutContinuesOnlyTheSameHistory(t *testing.T) {
	n := startNode(t)
	n.append(n.batch(-1, -1, rec{value: "a"}, rec{value: "b"}))
	n.idle()
	copied := n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
	history := func(value string) *cut.Cut {
		n.append(n.batch(-1, -1, rec{value: value}))
		n.idle()
		return n.takeCut()
	}
	n.powerCut()
	first := history("original").Partitions[0].Logs[0]
	n.fs = copied // A copy of the directory reaches the same epoch and offset with another record.
	n.open()
	history("copy")
	c := history("next")
	if _, err := n.readCut(c, first.End, &first.Last, 1); !errors.Is(err, cut.ErrDiverged) {
		t.Fatalf("a read after a batch of another history returned %v", err)
	}
	for _, from := range []batch.Offset{-1, 4} {
		if _, err := n.readCut(c, from, nil, 1); !errors.Is(err, cut.ErrInvalid) {
			t.Fatalf("a read from %d returned %v", from, err)
		}
	}
}

func TestACutEndsWithItsLease(t *testing.T) {
	n := startNode(t)
	n.fill(1)
	abandoned, renewed := n.takeCut(), n.takeCut()
	for range 3 {
		n.clock.Advance(cut.Lease - time.Second)
		if err := n.Cuts().Renew(t.Context(), renewed.ID); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := n.readCut(abandoned, 0, nil, 1); !errors.Is(err, cut.ErrGone) {
		t.Fatalf("a read after the lease returned %v", err)
	}
	for range 100 { // Killed clients must not use up the places.
		n.takeCut()
		if _, err := n.readCut(renewed, 0, nil, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.DeleteTopic(n.topic.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := n.readCut(renewed, 0, nil, 1); !errors.Is(err, cut.ErrGone) {
		t.Fatalf("a read of a deleted topic returned %v", err)
	}
}

func TestACutGivesWayWhenTheDiskRunsFull(t *testing.T) {
	n := startNode(t)
	n.fill(10)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	disk, err := vfs.NewFaulty(n.fs), error(nil)
	n.Manager, err = Open(Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	c := n.takeCut()
	n.deleteBelow(partition.BeforeHighWatermark, 30)
	disk.SetFree(1 << 20)
	if err := n.Cuts().Renew(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	disk.SetFree(1 << 10)
	if err := n.Cuts().Renew(t.Context(), c.ID); !errors.Is(err, cut.ErrGone) {
		t.Fatalf("the cut still keeps deleted segments: %v", err)
	}
}

func TestAHoldDelaysAcknowledgementsInEachFsyncMode(t *testing.T) {
	for _, mode := range []log.Mode{log.Batch, log.Periodic} {
		n := startNode(t)
		err := n.Close()
		if err == nil {
			n.Manager, err = Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, FsyncMode: mode})
		}
		if err != nil {
			t.Fatal(err)
		}
		n.node.CommitHold.Begin("hold")
		plain, staged := n.append(n.batch(-1, -1, rec{value: "a"})), n.append(n.batch(-1, -1, rec{"b", new(1000)}))
		n.idle()
		for _, ack := range []*progress.Ack{plain, staged} {
			select {
			case <-ack.Done():
				t.Fatalf("mode %v: a batch was acknowledged during the hold", mode)
			default:
			}
		}
		if n.node.CommitHold.Begin("other") || n.node.CommitHold.End("other") {
			t.Fatal("another cut has taken over the hold")
		}
		n.wantValues()
		n.node.CommitHold.End("hold")
		n.wantAck(plain, 0)
		n.wantAck(staged, -1)
		n.wantValues("a")
	}
}

func TestACutNamesAnOfflinePartition(t *testing.T) {
	n := startNode(t)
	takeOffline(n.part())
	_, err := n.Cuts().Take(t.Context())
	if !errors.Is(err, cut.ErrUnavailable) || !bytes.Contains([]byte(err.Error()), []byte("(t-0)")) {
		t.Fatal(err)
	}
}

func TestTheNewestBackupIsRemembered(t *testing.T) {
	n := startNode(t)
	now := clock.ToMs(n.clock.Now())
	newest := cut.Completed{ID: "b", TakenAt: now, Bytes: 5}
	for b, want := range map[cut.Completed]error{
		newest:                             nil,
		{ID: "a", TakenAt: now - 1}:        nil,
		{ID: "c", TakenAt: now + 3600_000}: cut.ErrInvalid,
		{ID: "<d>", TakenAt: now}:          cut.ErrInvalid,
	} {
		if err := n.Cuts().Record(t.Context(), b); !errors.Is(err, want) {
			t.Fatalf("%+v: %v", b, err)
		}
	}
	n.powerCut()
	if got, ok := n.Cuts().Last(); !ok || got != newest {
		t.Fatalf("after a power cut the last backup is %+v", got)
	}
}

// BenchmarkCutOfManyPartitions reports how long a node holds its commits.
func BenchmarkCutOfManyPartitions(b *testing.B) {
	m, err := Open(Options{DataDir: "/data", FS: vfs.NewCrash(1), Clock: clock.Real(), FsyncMode: log.Periodic})
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	for i := range 20 {
		spec := TopicSpec{Name: fmt.Sprint("t", i), Partitions: 1000, ReplicationFactor: 1}
		if _, err := m.CreateTopic(spec, false); err != nil {
			b.Fatal(err)
		}
	}
	for _, p := range m.partitions() {
		builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		err := builder.Append(batch.RecordFields{Value: []byte("v")})
		one, buildErr := builder.Build(nil)
		if _, appendErr := p.AppendLocal(one); errors.Join(err, buildErr, appendErr) != nil {
			b.Fatal(err, buildErr, appendErr)
		}
	}
	var longest int64
	for b.Loop() {
		c, err := m.Cuts().Take(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		longest = max(longest, c.PauseMicros)
	}
	b.ReportMetric(float64(longest)/1000, "ms-held")
}
