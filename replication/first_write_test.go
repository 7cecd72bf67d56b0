package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// countInPartitions counts the operations of the given kinds within the directories of partitions.
func countInPartitions(disk *vfs.Faulty, ops ...vfs.Op) *atomic.Int64 {
	n := new(atomic.Int64)
	for _, op := range ops {
		disk.Add(vfs.Fault{
			Op: op, Before: func(string) { n.Add(1) },
			If: func(path string) bool { return strings.HasPrefix(path, "/data/"+datadir.Topics+"/") },
		})
	}
	return n
}

// TestCostOfOnePartition pins the work that a node repeats for each of its partitions, which
// decides how long 20,000 of them take to write, stop and start.
func TestCostOfOnePartition(t *testing.T) {
	n, disk, failures := startFaulty(t)
	syncs := countInPartitions(disk, vfs.OpSync, vfs.OpSyncDir)
	lookups := countInPartitions(disk, vfs.OpOpen, vfs.OpList, vfs.OpStat, vfs.OpRemove)
	write := func() {
		n.append(n.batch(-1, 0, rec{value: "plain"}, rec{"pending", new(1000)}))
		n.idle()
	}
	stop := func() {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name           string
		do             func()
		syncs, lookups int64
	}{
		{"the first write", write, 5, 10},
		{"the stop", stop, 10, 3},
		{"the start", func() { n.openOver(disk, failures) }, 0, 17},
		{"the first write after the start", write, 0, 0},
	} {
		syncs.Store(0)
		lookups.Store(0)
		step.do()
		if syncs.Load() > step.syncs || lookups.Load() > step.lookups {
			t.Errorf("%s needs %d syncs and %d lookups of files, want at most %d and %d", step.name,
				syncs.Load(), lookups.Load(), step.syncs, step.lookups)
		}
	}
	n.powerCut()
	n.wantValues("plain", "plain")
}

// TestEpochsWithoutACheckpoint ends each run before the leader-epochs file has its epoch, or just
// after. The history must be complete, and the files must be free of findings.
func TestEpochsWithoutACheckpoint(t *testing.T) {
	n := startNode(t)
	var epochs []batch.LeaderEpoch
	for i, end := range []func(){n.powerCut, n.powerCut, n.restart, n.powerCut, n.restart} {
		epochs = append(epochs, n.part().LeaderEpoch())
		n.append(n.batch(-1, 0, rec{value: "plain"}, rec{"pending", new(1000)}))
		n.idle()
		end()
		_, err := log.Verify(n.partDir(), log.VerifyOptions{FS: n.fs, OnFinding: func(f log.Finding) {
			t.Errorf("run %d: %+v", i, f)
		}})
		if err != nil {
			t.Fatal(err)
		}
		for k, e := range epochs {
			if got, end := n.part().EpochEnd(e); got != e || end != batch.Offset(k+1) {
				t.Fatalf("after run %d, epoch %d is reported as epoch %d with end %d", i, e, got, end)
			}
		}
	}
}

// overlapFixture is a node with background goroutines, and a connection that lets appends overlap.
type overlapFixture struct {
	*node
	disk   *vfs.Faulty
	origin *partition.Origin
	parts  []*partition.Partition
}

func startOverlapping(t *testing.T, partitions int32) *overlapFixture {
	t.Helper()
	n := &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	f := &overlapFixture{node: n, disk: vfs.NewFaulty(n.fs), origin: partition.NewOrigin()}
	m, err := Open(Options{DataDir: "/data", FS: f.disk, Clock: n.clock})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	n.Manager = m
	n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: partitions, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	f.parts = m.partitionsOf(n.topic)
	return f
}

// send appends a batch, which must overlap or not, as stated.
func (f *overlapFixture) send(p *partition.Partition, b batch.Batch, overlaps bool) {
	f.t.Helper()
	_, err := p.Append(context.Background(), b, partition.AppendOptions{Origin: f.origin, Overlap: true})
	if overlaps && !errors.Is(err, partition.ErrOverlapping) || !overlaps && err != nil {
		f.t.Fatalf("the append to %s should overlap: %v; its error is %v", p.Name(), overlaps, err)
	}
}

// hold blocks the syncs of the matching files until release is called. arrived gets each path.
func (f *overlapFixture) hold(glob string) (arrived chan string, release func()) {
	arrived, open := make(chan string, 1000), make(chan struct{})
	f.disk.Add(vfs.Fault{Op: vfs.OpSync, Glob: glob, Before: func(path string) {
		select {
		case arrived <- path:
		default:
		}
		select {
		case <-open:
		case <-f.t.Context().Done():
		}
	}})
	return arrived, func() { close(open) }
}

// wantAcks waits for the overlapping appends, and for their acknowledgements.
func (f *overlapFixture) wantAcks(count int) {
	f.t.Helper()
	all := f.origin.Wait()
	if len(all) != count {
		f.t.Fatalf("%d appends overlapped, want %d", len(all), count)
	}
	for _, a := range all {
		if a.Err != nil {
			f.t.Fatal(a.Err)
		}
		<-a.Ack.Done()
		if _, err := a.Ack.Result(); err != nil {
			f.t.Fatal(err)
		}
	}
}

// TestWaitingAppendsOverlap checks that one connection creates many logs at once, and that its
// split batches do not wait for each other's commits.
func TestWaitingAppendsOverlap(t *testing.T) {
	const partitions = 20
	f := startOverlapping(t, partitions)
	arrived, release := f.hold("recovery-point")
	for _, p := range f.parts {
		f.send(p, f.batch(7, 0, rec{value: "a"}, rec{"pending", new(1000)}), true)
	}
	for range partitions {
		<-arrived
	}
	release()
	f.wantAcks(partitions)

	_, release = f.hold("*.journal")
	for _, p := range f.parts {
		f.send(p, f.batch(7, 2, rec{value: "b"}, rec{"pending", new(1000)}), true)
	}
	release()
	f.wantAcks(partitions)
	for _, p := range f.parts {
		f.send(p, f.batch(7, 4, rec{value: "c"}), false)
	}
}

// TestOverlapKeepsTheOrderOfAPartition sends two batches to each of more partitions than may
// overlap, with and without a producer ID.
func TestOverlapKeepsTheOrderOfAPartition(t *testing.T) {
	f := startOverlapping(t, 100)
	for i, p := range f.parts {
		id := batch.ProducerID(i%2*8 - 1)
		for k, value := range []string{"a", "b"} {
			b := f.batch(id, batch.Sequence(2*k), rec{value: value}, rec{"pending", new(1000)})
			_, err := p.Append(context.Background(), b, partition.AppendOptions{Origin: f.origin, Overlap: true})
			if err != nil && !errors.Is(err, partition.ErrOverlapping) {
				t.Fatal(err)
			}
		}
	}
	for _, a := range f.origin.Wait() {
		if a.Err != nil {
			t.Fatal(a.Err)
		}
	}
	if err := f.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	for _, p := range f.parts {
		var got []string
		f.eachRecord(p, func(r batch.Record) { got = append(got, string(r.Value)) })
		if fmt.Sprint(got) != "[a b]" {
			t.Fatalf("partition %s has %v", p.Name(), got)
		}
	}
}

// TestOverlapReportsEachError fills the disk for one of three new partitions.
func TestOverlapReportsEachError(t *testing.T) {
	f := startOverlapping(t, 3)
	f.disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: f.partitionDir(f.topic.ID, 1) + "/*", Times: 1, Err: vfs.ErrNoSpace})
	for _, p := range f.parts {
		f.send(p, f.batch(7, 0, rec{value: "a"}), true)
	}
	for i, a := range f.origin.Wait() {
		if i == 1 && !errors.Is(a.Err, partition.ErrStorage) || i != 1 && a.Err != nil {
			t.Errorf("partition %d: %v", i, a.Err)
		}
	}
	f.send(f.parts[1], f.batch(7, 0, rec{value: "a"}), true)
	f.wantAcks(1)
}
