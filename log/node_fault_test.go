package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// node is a few logs with a shared journal and a manual committer, for deterministic tests.
type node struct {
	t            *testing.T
	fs           *vfs.Faulty
	disk         *vfs.Crash
	journal      *journal.Journal
	buffers      *Buffers
	c            *Committer
	logs         []*Log
	participants []*CommitParticipant
	acked        []Offset
	failed       error
}

// startNode opens a node on a disk. direct is CommitterOptions.DirectBytes.
func startNode(t *testing.T, disk *vfs.Crash, logs int, direct int64) *node {
	t.Helper()
	n := &node{t: t, disk: disk, fs: vfs.NewFaulty(disk), acked: make([]Offset, logs)}
	if err := makeDir(n.fs, "/data"); err != nil {
		t.Fatal(err)
	}
	var err error
	n.journal, err = journal.Open(journal.Options{
		FS: n.fs, Dir: "/data/journal", FileBytes: 1 << 20, Manual: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.buffers = testBuffers(t, 1<<20)
	for i := range logs {
		l, err := Open(fmt.Sprintf("/data/p%d", i), Options{
			FS: n.fs, Journal: n.journal, Buffers: n.buffers, Name: fmt.Sprintf("p%d", i),
			SegmentBytes: 1 << 20,
		})
		if err != nil {
			t.Fatal(err)
		}
		n.logs = append(n.logs, l)
	}
	if err := n.journal.Recovered(); err != nil {
		t.Fatal(err)
	}
	n.c = NewCommitter(CommitterOptions{
		Manual: true, Journal: n.journal, Buffers: n.buffers, DirectBytes: direct,
		OnFailure: func(err error) { n.failed = err },
	})
	for i, l := range n.logs {
		n.acked[i] = l.End()
		n.participants = append(n.participants, n.c.Join(l, func(end Offset) { n.acked[i] = end }))
	}
	return n
}

// append appends one record with a value of about the given size to log i, and marks the log dirty.
func (n *node) append(i, bytes int) error {
	n.t.Helper()
	l := n.logs[i]
	_, _, err := l.Append(buildBatch(n.t, uint64(l.End()), 1, bytes, 1000), 1)
	n.participants[i].Dirty()
	return err
}

func (n *node) mustAppend(i, bytes int) {
	n.t.Helper()
	if err := n.append(i, bytes); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) mustCommit() {
	n.t.Helper()
	if _, err := n.c.CommitOnce(); err != nil {
		n.t.Fatal(err)
	}
}

// TestStaleBlockIsNotRecovered simulates a crash that extends a segment over a stale block. The
// block holds an intact batch of another topic with exactly the next offset. Recovery must discard
// it.
func TestStaleBlockIsNotRecovered(t *testing.T) {
	for _, writtenBack := range []bool{false, true} {
		n := startNode(t, vfs.NewCrash(1), 1, 1<<20)
		n.mustAppend(0, 100)
		n.mustCommit()
		if writtenBack {
			if _, err := n.logs[0].flush(flushOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		want, end := readAll(t, n.logs[0]), n.logs[0].End()
		after := n.disk.Crash(0, nil)
		poison := batch.Batch(bytes.Clone(buildBatch(t, 99, 3, 50, 1000)))
		poison.SetBaseOffset(end)
		poison.SetLeaderEpoch(1)
		f, err := after.OpenLog(segmentPath(after, "/data/p0", 0))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(poison, int64(len(want))); err != nil {
			t.Fatal(err)
		}
		if err := f.SyncData(); err != nil {
			t.Fatal(err)
		}
		n = startNode(t, after, 1, 1<<20)
		if got := readAll(t, n.logs[0]); !bytes.Equal(got, want) || n.logs[0].End() != end {
			t.Errorf("written back %v: the log ends at %d with %d bytes, want %d with %d", writtenBack,
				n.logs[0].End(), len(got), end, len(want))
		}
	}
}

// TestNoSpaceForASegment checks that an append on a full disk is rejected without any change. Reads
// and commits of accepted data must still work, and appends must resume once there is space.
func TestNoSpaceForASegment(t *testing.T) {
	n := startNode(t, vfs.NewCrash(1), 1, 1<<20)
	n.fs.SetFree(4 << 20)
	n.mustAppend(0, 50_000)
	n.fs.SetFree(0)
	before := readAll(t, n.logs[0])
	for range 3 {
		if err := n.append(0, 50_000); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("append without space = %v", err)
		}
	}
	n.mustCommit()
	if n.acked[0] != 1 || n.logs[0].End() != 1 || !bytes.Equal(readAll(t, n.logs[0]), before) {
		t.Fatalf("acked %d, end %d after rejected appends", n.acked[0], n.logs[0].End())
	}
	// The write-back of acknowledged data must succeed, because its space was preallocated.
	if _, err := n.logs[0].Flush(); err != nil {
		t.Fatalf("write-back on a full disk: %v", err)
	}
	n.fs.SetFree(4 << 20)
	n.mustAppend(0, 50_000)
	n.mustCommit()
	if n = startNode(t, n.disk.Crash(0, nil), 1, 1<<20); n.logs[0].End() != 2 {
		t.Fatalf("end %d after a power cut, want 2", n.logs[0].End())
	}
}

// TestCommitErrorsAreFatal fails a write or an fdatasync on each commit path. Afterwards nothing
// may be acknowledged, and commits and reservations must fail.
func TestCommitErrorsAreFatal(t *testing.T) {
	for _, test := range []struct {
		name   string
		direct int64
		fault  vfs.Fault
	}{
		{"direct write", 1, vfs.Fault{Op: vfs.OpWrite, Glob: "*.log"}},
		{"direct fdatasync", 1, vfs.Fault{Op: vfs.OpSync, Glob: "*.log"}},
		{"journal write", 1 << 20, vfs.Fault{Op: vfs.OpWrite, Glob: "*.journal"}},
		{"journal fdatasync", 1 << 20, vfs.Fault{Op: vfs.OpSync, Glob: "*.journal"}},
		{"journal fdatasync during direct writes", 1, vfs.Fault{Op: vfs.OpSync, Glob: "*.journal"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := startNode(t, vfs.NewCrash(1), 3, test.direct)
			for i := range n.logs {
				n.mustAppend(i, 1000)
			}
			n.mustCommit()
			for i := range n.logs {
				n.mustAppend(i, 1000)
			}
			acked := fmt.Sprint(n.acked)
			test.fault.Err, test.fault.Times = vfs.ErrIO, 1
			n.fs.Add(test.fault)
			if _, err := n.c.CommitOnce(); !errors.Is(err, ErrFailed) || !errors.Is(err, vfs.ErrIO) {
				t.Fatalf("commit = %v", err)
			}
			ackedAtFailure := fmt.Sprint(n.acked)
			if strings.HasPrefix(test.name, "journal") && ackedAtFailure != acked {
				t.Errorf("acked %s, before the failure %s", ackedAtFailure, acked)
			}
			if !errors.Is(n.failed, ErrFailed) {
				t.Errorf("OnFailure(%v)", n.failed)
			}
			n.fs.Clear()
			for range 3 {
				_ = n.append(0, 10)
				if _, err := n.c.CommitOnce(); !errors.Is(err, ErrFailed) {
					t.Errorf("commit after the failure = %v", err)
				}
			}
			if got := fmt.Sprint(n.acked); got != ackedAtFailure {
				t.Errorf("acked %s after the failure, want %s", got, ackedAtFailure)
			}
			if _, err := n.buffers.Reserve(context.Background(), 1); !errors.Is(err, ErrFailed) {
				t.Errorf("reserve after the failure = %v", err)
			}
			n = startNode(t, n.disk.Crash(0, nil), 3, test.direct)
			for i, l := range n.logs {
				checkDense(t, l)
				if l.End() < 1 {
					t.Errorf("log %d ends at %d, acked 1", i, l.End())
				}
			}
		})
	}
}

// Deliveries skip Reserve, so a busy node always has some dirty memory.
func TestALargeAppendFitsBesideDirtyMemory(t *testing.T) {
	const limit = 8 * chunkBytesMin
	b := testBuffers(t, 0)
	b.o.DirtyBytesMax = limit
	b.newChunk(chunkBytesMin)
	if !b.Fits(limit) || !b.Fits(4*limit) {
		t.Fatalf("a large append waits beside %+v", b.Stats())
	}
	done, err := b.Reserve(t.Context(), 4*limit)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	if b.Fits(1) {
		t.Error("another append fits beside the large one")
	}
}

// TestReserveBoundsMemory checks that Reserve blocks at the memory limit, can be cancelled, and
// continues after a write-back.
func TestReserveBoundsMemory(t *testing.T) {
	b := testBuffers(t, 0)
	b.o.DirtyBytesMax = 4 * chunkBytesMin
	fs := vfs.NewCrash(1)
	l := mustOpen(t, Options{FS: fs, Buffers: b})
	for range 4 {
		mustAppendBytes(t, l, chunkBytesMin-100)
	}
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error)
	go func() { // ends when it has been cancelled
		_, err := b.Reserve(ctx, 1<<20)
		result <- err
	}()
	waitUntil(t, func() bool { return b.Stats().Waiting == 1 })
	in := make(chan func())
	go func() { // ends when the reservation is admitted
		done, err := b.Reserve(context.Background(), 100)
		if err != nil {
			t.Error(err)
		}
		in <- done
	}()
	waitUntil(t, func() bool { return b.Stats().Waiting == 2 })
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled = %v", err)
	}
	select {
	case <-in:
		t.Fatal("admitted without free memory")
	default:
	}
	mustFlush(t, l)
	(<-in)()
	if s := b.Stats(); s.ReservedBytes != 0 || s.Waiting != 0 || s.DirtyBytes != 0 {
		t.Errorf("when idle: %+v", s)
	}
	mustClose(t, l)
	if s := b.Stats(); s.RecentBytes != 0 || s.DirtyBytes != 0 {
		t.Errorf("after close: %+v", s)
	}
}

func mustAppendBytes(t *testing.T, l *Log, n int) {
	t.Helper()
	if _, _, err := l.Append(buildBatch(t, 1, 1, n-100, 1000), 1); err != nil {
		t.Fatal(err)
	}
}

// waitUntil polls done until it returns true.
func waitUntil(t *testing.T, done func() bool) {
	t.Helper()
	for end := time.Now().Add(testenv.Patience); !done(); {
		if time.Now().After(end) {
			t.Fatal("timeout: the condition was not met")
		}
		runtime.Gosched()
	}
}

// TestKillBeforeJournalRecord kills the process after a direct write has updated the recovery
// state, but before its journal record is written. The state is then one sequence ahead, which must
// not be reported as a deleted journal.
func TestKillBeforeJournalRecord(t *testing.T) {
	n := startNode(t, vfs.NewCrash(1), 1, 1)
	n.mustAppend(0, 100)
	n.mustCommit()
	n.mustAppend(0, 100)
	var p *commitPart
	var err error
	lockorder.Detached(func() { // the commit never ends, and keeps its lock
		p, err = n.logs[0].beginCommit(nil, nil, partLimits{directBytes: 1, recordBytes: 1 << 20})
	})
	if err != nil {
		t.Fatal(err)
	}
	p.markWriting(n.journal.Next())
	if _, err := n.logs[0].flush(flushOptions{sealedOnly: true}); err != nil {
		t.Fatal(err)
	}
	core, seen := observer.New(zap.ErrorLevel)
	disk := n.disk.Crash(1, nil)
	j := smallJournal(t, disk, 1<<20, 8)
	l, err := Open("/data/p0", Options{
		FS: disk, Journal: j, Buffers: testBuffers(t, 0), Name: "p0", Logger: zap.New(core),
	})
	if err != nil {
		t.Fatal(err)
	}
	if l.End() != 2 {
		t.Errorf("the log ends at %d", l.End())
	}
	for _, e := range seen.All() {
		t.Errorf("unexpected error log: %s", e.Message)
	}
	if from := l.flushing.file.state.journalFrom; from > j.Next() {
		t.Errorf("the next journal sequence is %d, but the recovery state skips sequences below %d", j.Next(), from)
	}
}

// TestFailedCloseFreesMemory checks that a log whose Close fails releases its memory. Otherwise
// write-back would keep selecting it while other logs wait for memory.
func TestFailedCloseFreesMemory(t *testing.T) {
	n := startNode(t, vfs.NewCrash(1), 2, 1<<20)
	n.mustAppend(0, 300_000)
	n.mustAppend(1, 100_000)
	n.mustCommit()
	n.fs.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "/data/p0/*.log", Err: vfs.ErrIO})
	if err := n.logs[0].Close(); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	if got := n.c.dirtiestLogs(1); len(got) != 1 || got[0] != n.logs[1] {
		t.Fatalf("selected for write-back: %v", got)
	}
	if held := n.buffers.Stats().DirtyBytes; held >= 300_000 {
		t.Errorf("%d bytes are still dirty", held)
	}
}
