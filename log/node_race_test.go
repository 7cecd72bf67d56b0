package log

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestNodeConcurrent runs appends, reads, commits, write-backs, checkpoints and retention
// concurrently, with little memory and a small journal. Readers must see the appended data, and
// acknowledged records must survive a final power failure.
func TestNodeConcurrent(t *testing.T) {
	const logs, appends = 3, 300
	disk := vfs.NewCrash(1)
	if err := makeDir(disk, "/data"); err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(journal.Options{FS: disk, Dir: "/data/journal", FileBytes: 64 << 10, FilesMax: 3})
	if err == nil {
		err = j.Recovered()
	}
	if err != nil {
		t.Fatal(err)
	}
	buffers, err := NewBuffers(BuffersOptions{DirtyBytesMax: 16 * chunkBytesMin, RecentBytesMax: 32 << 10})
	if err != nil {
		t.Fatal(err)
	}
	c := NewCommitter(CommitterOptions{
		Journal: j, Buffers: buffers, DirectBytes: 20_000,
		OnFailure: func(err error) {
			if !errors.Is(err, vfs.ErrCrashed) { // the test ends with a crash
				t.Errorf("failed: %v", err)
			}
		},
	})
	var all []*Log
	var acked [logs]atomic.Int64
	var work, readers sync.WaitGroup
	stop := make(chan struct{})
	for i := range logs {
		l, err := Open(fmt.Sprintf("/data/p%d", i), Options{
			FS: disk, Journal: j, Buffers: buffers, Name: fmt.Sprintf("p%d", i), SegmentBytes: 100_000,
		})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, l)
		m := c.Join(l, func(end Offset) { acked[i].Store(int64(end)) })
		work.Go(func() { appendMany(t, l, m, appends) })
		readers.Go(func() { // ends when stop is closed
			for {
				select {
				case <-stop:
					return
				default:
					checkReads(t, l)
				}
			}
		})
	}
	readers.Go(func() { maintainLogs(t, all, stop) })
	work.Wait()
	close(stop)
	readers.Wait()
	var low [logs]Offset
	for i := range low {
		low[i] = Offset(acked[i].Load())
	}
	after := disk.Crash(0, nil)
	for i, l := range startNode(t, after, logs, 20_000).logs {
		checkDense(t, l)
		if l.End() < low[i] {
			t.Errorf("log %d ends at %d, acked %d", i, l.End(), low[i])
		}
	}
	_ = c.Close() // fails, because the disk has crashed
	_ = j.Close()
}

// maintainLogs advances recovery points and start offsets until stop is closed.
func maintainLogs(t *testing.T, all []*Log, stop chan struct{}) {
	for k := 0; ; k++ {
		select {
		case <-stop:
			return
		default:
		}
		l := all[k%len(all)]
		if err := l.CheckpointTo(l.FlushedEnd()); err != nil {
			t.Errorf("checkpoint: %v", err)
		}
		if err := l.AdvanceStart(l.FlushedEnd() / 2); err != nil {
			t.Errorf("advance: %v", err)
		}
	}
}

// appendMany appends batches of many sizes, marked with their offsets.
func appendMany(t *testing.T, l *Log, m *CommitParticipant, n int) {
	for i := range n {
		size := []int{10, 500, 3000, 30_000}[i%4]
		b := buildBatch(t, uint64(l.End()), 1, size, 1000)
		done, err := l.o.Buffers.Reserve(context.Background(), len(b))
		if err != nil {
			t.Errorf("reserve: %v", err)
			return
		}
		_, _, err = l.Append(b, 1)
		done()
		if err != nil {
			t.Errorf("append: %v", err)
			return
		}
		m.Dirty()
	}
}

// checkReads reads the log from its start and from near its end, and validates the batches.
func checkReads(t *testing.T, l *Log) {
	end := l.End()
	for _, from := range []Offset{l.Start(), max(l.Start(), end-5)} {
		p, err := l.Read(nil, ReadRequest{From: from, Bound: end, MaxBytes: 1 << 20})
		if err != nil && l.Start() <= from { // otherwise retention has deleted the offset
			t.Errorf("read from %d of %d to %d: %v", from, l.Start(), end, err)
			return
		}
		for len(p) > 0 {
			b, rest, err := batch.Next(p)
			if err != nil {
				t.Errorf("read: %v", err)
				return
			}
			p = rest
			r, err := batch.NewReader(b, 1<<20)
			if err != nil {
				t.Errorf("read: %v", err)
				return
			}
			rec, _, err := r.Next()
			if mark := uint64(rec.Value[7]) | uint64(rec.Value[6])<<8; err != nil || Offset(mark) != b.BaseOffset() {
				t.Errorf("the batch at %d is marked %d, %v", b.BaseOffset(), mark, err)
			}
			r.Close()
		}
	}
}

// TestConcurrentWriteBacksDoNotDeadlock writes back the same logs from two goroutines in opposite
// orders, as the write-back goroutine and a commit with a full journal can.
func TestConcurrentWriteBacksDoNotDeadlock(t *testing.T) {
	n := startNode(t, vfs.NewCrash(1), 24, 1<<20)
	n.c.o.Manual = false // use parallel workers
	var back []*Log
	for i := range n.logs {
		back = append(back, n.logs[len(n.logs)-1-i])
	}
	over := make(chan struct{})
	go func() { // ends after the last write-back
		defer close(over)
		for range 100 {
			for i := range n.logs {
				if err := n.append(i, 100); err != nil {
					t.Error(err)
				}
			}
			var both sync.WaitGroup
			for _, logs := range [][]*Log{n.logs, back} {
				both.Go(func() {
					if !n.c.writeBackLogs(logs, writeBackGoal{}) {
						t.Error("a write-back failed")
					}
				})
			}
			both.Wait()
		}
	}()
	select {
	case <-over:
	case <-time.After(testenv.Patience):
		t.Fatal("the write-backs are deadlocked")
	}
}
