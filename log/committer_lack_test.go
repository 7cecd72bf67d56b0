package log

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestCommitterOnAFullDisk fills a disk that reserves nothing under a committer with all its goroutines,
// again and again, by commits through the journal and by direct ones. Appends are refused, and let in
// again when there is room; what was told as flushed is there after a power cut, and so is the rest.
func TestCommitterOnAFullDisk(t *testing.T) {
	for _, direct := range []int64{1, 1 << 20} {
		seed := seeds.New(t)
		disk := vfs.NewCrash(seed)
		if err := makeDir(disk, "/data"); err != nil {
			t.Fatal(err)
		}
		fs := vfs.NewFaulty(disk)
		fs.SetReserving(false)
		j := emptyJournal(t, fs, 64<<10, 3)
		b := testBuffers(t, 0)
		b.o.UndrainedBytesMax = 256 << 10
		l := journaledLog(t, fs, j, b, "topics/p0", 1<<20)
		mc := clock.NewManual(time.Unix(1000, 0))
		var failed, told atomic.Int64
		c := NewCommitter(CommitterOptions{
			Journal: j, Buffers: b, Clock: mc, DirectBytes: direct,
			OnFailure: func(error) { failed.Add(1) },
		})
		m := c.Join(l, func(end Offset) { told.Store(int64(end)) })
		put := func() error {
			_, _, err := l.Append(buildBatch(t, uint64(l.End()), 1, 20_000, 1000), 1)
			if err == nil {
				m.Dirty()
			}
			return err
		}
		rng := rand.New(rand.NewPCG(seed, 0))
		for range 5 {
			fs.SetFree(rng.Int64N(1 << 20))
			for put() == nil {
				runtime.Gosched()
			}
			if err := put(); !errors.Is(err, ErrNoSpace) {
				t.Fatalf("a full disk refuses with %v", err)
			}
			fs.SetFree(1 << 30)
			for put() != nil {
				mc.Advance(lackRetry)
				runtime.Gosched()
			}
		}
		for Offset(told.Load()) < l.End() {
			mc.Advance(lackRetry)
			runtime.Gosched()
		}
		if failed.Load() > 0 || fs.Stats().Injected == 0 {
			t.Fatalf("the disk was full %d times; has the committer failed: %v", fs.Stats().Injected, failed.Load() > 0)
		}
		after := disk.Crash(0, rng)
		j = smallJournal(t, after, 64<<10, 3)
		again := journaledLog(t, after, j, testBuffers(t, 0), "topics/p0", 1<<20)
		if again.End() != Offset(told.Load()) {
			t.Errorf("the log ends at %d, told were %d", again.End(), told.Load())
		}
		checkDense(t, again)
		_ = c.Close() // The disk below it has gone.
	}
}

// TestAFullJournalWaitsForANote: every file of the journal is full, and the oldest cannot be used again,
// because one log's note finds no room for a while. The drainer may have let appends in again before the
// commit learns of it. That is no failure.
func TestAFullJournalWaitsForANote(t *testing.T) {
	for range 20 {
		disk := vfs.NewCrash(1)
		if err := makeDir(disk, "/data"); err != nil {
			t.Fatal(err)
		}
		fs := vfs.NewFaulty(disk)
		j := emptyJournal(t, fs, 64<<10, 3)
		b := testBuffers(t, 0)
		mc := clock.NewManual(time.Unix(1000, 0))
		var failed atomic.Pointer[error]
		c := NewCommitter(CommitterOptions{
			Journal: j, Buffers: b, Clock: mc, DirectBytes: 1 << 20,
			OnFailure: func(err error) { failed.Store(&err) },
		})
		// put returns a function that appends a batch to a log, and waits until it is durable.
		put := func(name string) func() {
			var told atomic.Int64
			l := journaledLog(t, fs, j, b, name, 1<<20)
			m := c.Join(l, func(end Offset) { told.Store(int64(end)) })
			return func() {
				if _, _, err := l.Append(buildBatch(t, uint64(l.End()), 1, 10_000, 1000), 1); err == nil {
					m.Dirty()
				} else if !errors.Is(err, ErrNoSpace) {
					t.Fatal(err)
				}
				mc.Advance(lackRetry)
				for Offset(told.Load()) < l.End() {
					if err := failed.Load(); err != nil {
						t.Fatal(*err)
					}
					mc.Advance(lackRetry)
					runtime.Gosched()
				}
			}
		}
		quiet, busy := put("topics/p0"), put("topics/p1")
		quiet()
		fs.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "/data/topics/p0/recovery-point", Times: 20, Err: unix.ENOSPC})
		for range 100 {
			busy()
		}
		if fs.Stats().Injected == 0 {
			t.Fatal("the note always found room")
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
