package log

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// futureLog returns a log of 200 batches. Offsets 1 and 190 have timestamps far ahead of the others.
func futureLog(t *testing.T) (*Log, *vfs.Faulty) {
	t.Helper()
	fs := vfs.NewFaulty(vfs.NewCrash(1))
	l := mustOpen(t, Options{FS: fs})
	t.Cleanup(func() { fs.Clear(); mustClose(t, l) })
	for i := range UnixMs(200) {
		at := 1000 + i
		if i == 1 || i == 190 {
			at += 300_000
		}
		if _, _, err := l.Append(buildBatch(t, 0, 1, 5000, at), 1); err != nil {
			t.Fatal(err)
		}
	}
	return l, fs
}

func TestAFutureTimestampCausesNoScan(t *testing.T) {
	t.Parallel()
	for _, rebuilt := range []bool{false, true} {
		l, fs := futureLog(t)
		if rebuilt {
			if err := l.rebuildTables(l.set.Load().active()); err != nil {
				t.Fatal(err)
			}
		}
		before := fs.Ops(vfs.OpRead)
		if o, _, _, err := l.OffsetForTime(301_002, 200); o != 190 {
			t.Errorf("the lookup by time found offset %d: %v", o, err)
		}
		if o, _, _, err := l.MaxTimestamp(180); o != 1 {
			t.Errorf("the greatest timestamp is at offset %d: %v", o, err)
		}
		if err := l.CheckpointTo(180); err != nil || l.recovery.Load().maxTime != 301_001 {
			t.Errorf("the recovery point is %+v: %v", l.recovery.Load(), err)
		}
		if err := l.Truncate(170); err != nil || l.recovery.Load().maxTime != 301_001 {
			t.Errorf("after the truncation, the recovery point is %+v: %v", l.recovery.Load(), err)
		}
		if n := fs.Ops(vfs.OpRead) - before; n > 50 {
			t.Errorf("rebuilt %v: %d reads", rebuilt, n)
		}
	}
}

func TestAnOldTimeIndexCausesNoScan(t *testing.T) {
	t.Parallel()
	l, fs := futureLog(t)
	if err := l.Truncate(190); err != nil {
		t.Fatal(err)
	}
	if err := l.set.Load().active().times.truncate(2); err != nil {
		t.Fatal(err)
	}
	before := fs.Ops(vfs.OpRead)
	err := l.CheckpointTo(180)
	if n := fs.Ops(vfs.OpRead) - before; err != nil || n > 10 || l.recovery.Load().maxTime != 301_001 {
		t.Errorf("%d reads found the recovery point %+v: %v", n, l.recovery.Load(), err)
	}
}

type tryLocker interface {
	TryLock() bool
	Unlock()
}

func TestCommitsDoNotWaitForReadsOrIndexSyncs(t *testing.T) {
	t.Parallel()
	l, fs := futureLog(t)
	s := l.set.Load().active()
	areFree := func(locks ...tryLocker) func(string) {
		return func(path string) {
			for i, lock := range locks {
				if !lock.TryLock() {
					t.Errorf("lock %d is held during I/O on %s", i, path)
					continue
				}
				lock.Unlock()
			}
		}
	}
	fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Before: areFree(&l.committing, &l.flushing, &l.mu)})
	fs.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*index", Before: areFree(&s.index.mu, &s.times.mu)})
	for _, err := range []error{l.CheckpointTo(100), l.Truncate(150), l.rebuildTables(s)} {
		if err != nil {
			t.Error(err)
		}
	}
}

// limitedLog is a journaled log with committed dirty chunks, on a disk that takes a millisecond for
// each operation on a segment. Its limiter sees continuous commits.
type limitedLog struct {
	*Log
	disk    *vfs.Crash
	fs      *vfs.Faulty
	limiter *background.Limiter
	want    []byte
}

const narrowWidth = 128 << 10

func newLimitedLog(t *testing.T, batches int) *limitedLog {
	t.Helper()
	now := clock.NewManual(time.UnixMilli(0))
	l := &limitedLog{disk: dataDisk(t), limiter: background.NewLimiter(now)}
	l.fs = vfs.NewFaulty(l.disk, vfs.Fault{Glob: "*.log", Before: func(string) {
		now.Advance(time.Millisecond)
		l.limiter.NoteCommit(0)
	}})
	b, err := NewBuffers(BuffersOptions{DirtyBytesMax: 10 << 20, RecentBytesMax: 1, Background: l.limiter})
	if err != nil {
		t.Fatal(err)
	}
	j := emptyJournal(t, l.fs, 1<<20, 8)
	l.Log = journaledLog(t, l.fs, j, b, "p0", 64<<20)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b, DirectBytes: 1 << 20})
	p := c.Join(l.Log, func(Offset) {})
	for range batches {
		l.want = append(l.want, appendLarge(t, l.Log, 1, "x")...)
		c.commit.Lock()
		_, err := c.commitGroup([]event{{participant: p}}) // CommitOnce would also write back.
		c.commit.Unlock()
		if err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// TestLimitedCheckpointSurvivesCrashes cuts the power between the pieces of a write-back.
func TestLimitedCheckpointSurvivesCrashes(t *testing.T) {
	t.Parallel()
	l := newLimitedLog(t, 28)
	var crashes []*vfs.Crash
	writes, dirty := 0, int64(0)
	l.fs.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "*.log", Before: func(string) {
		if writes, dirty = writes+1, l.dirtyBytes.Load(); writes%20 == 0 {
			crashes = append(crashes, l.disk.CrashClone(0, nil))
		}
	}})
	if err := l.CheckpointTo(l.End()); err != nil {
		t.Fatal(err)
	}
	if writes < len(l.want)/narrowWidth || dirty > stepWidths*narrowWidth {
		t.Errorf("%d bytes were dirty at the last of %d writes", dirty, writes)
	}
	for i, disk := range append(crashes, l.disk.Crash(0, nil)) {
		after := journaledLog(t, disk, smallJournal(t, disk, 1<<20, 8), testBuffers(t, 0), "p0", 64<<20)
		if !bytes.Equal(readAll(t, after), l.want) {
			t.Errorf("crash %d changed the log", i)
		}
	}
}

func TestBackgroundReadsAreLimited(t *testing.T) {
	t.Parallel()
	l := newLimitedLog(t, 8)
	mustFlush(t, l.Log)
	l.o.Buffers.serveConsumers()
	s, before := l.set.Load().active(), l.fs.Ops(vfs.OpRead)
	l.readAhead(s, boundary{}, 1)
	got := make([]byte, 10*narrowWidth)
	s.copyFromWindows(got, 0)
	if n := l.fs.Ops(vfs.OpRead) - before; n < 10 || !bytes.HasPrefix(l.want, got) {
		t.Errorf("the window took %d reads, or has the wrong bytes", n)
	}
	before = l.fs.Ops(vfs.OpRead)
	done, err := l.Stored().Scrub(0, 1<<30)
	if n := l.fs.Ops(vfs.OpRead) - before; err != nil || n < 10 || done.Next != l.End() {
		t.Errorf("the scrub took %d reads for %+v: %v", n, done, err)
	}
}

func TestTheLimiterWidensWithDirtyMemory(t *testing.T) {
	t.Parallel()
	l := newLimitedLog(t, 1)
	widths := map[int]bool{}
	for l.o.Buffers.Fits(1) {
		l.o.Buffers.newChunk(64 << 10)
		widths[l.limiter.Width()] = true
	}
	if !widths[narrowWidth] || !widths[4*narrowWidth] || l.limiter.Width() < 1<<30 {
		t.Errorf("the widths were %v", widths)
	}
	mustFlush(t, l.Log)
	if l.limiter.Width() > 1<<30 {
		t.Error("the limit stays lifted after a write-back")
	}
}

func TestAWaitingFlushLiftsTheLimit(t *testing.T) {
	t.Parallel()
	l := newLimitedLog(t, 1)
	l.flushing.Lock()
	flushed := make(chan error)
	go func() { _, err := l.Flush(); flushed <- err }()
	// A goroutine that waits for a mutex gives no signal.
	for limit := machineTime() + 10*time.Second; l.limiter.Width() == narrowWidth && machineTime() < limit; {
		runtime.Gosched()
	}
	during := l.limiter.Width()
	l.flushing.Unlock()
	if err := <-flushed; err != nil || during == narrowWidth || l.limiter.Width() != narrowWidth {
		t.Errorf("the width was %d, and is %d: %v", during, l.limiter.Width(), err)
	}
}

func TestOnlyAnIdleLogWarmsItsLastBlock(t *testing.T) {
	t.Parallel()
	l := newLimitedLog(t, 1)
	before := l.fs.Ops(vfs.OpRead)
	l.WarmLastBlock() // The block is in a chunk.
	mustFlush(t, l.Log)
	l.WarmLastBlock() // The log has a copy.
	busy := l.fs.Ops(vfs.OpRead) - before
	l.CloseUnused()
	l.WarmLastBlock()
	if all := l.fs.Ops(vfs.OpRead) - before; busy != 0 || all != 1 {
		t.Errorf("%d of %d reads happened while the block was in memory", busy, all)
	}
}
