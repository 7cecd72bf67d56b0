package log

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestCommitterOnAFullDisk repeatedly fills a disk without preallocation under a running committer,
// with inline and with direct commits. Appends must be rejected, and must resume when there is
// space. Every accepted record must be acknowledged and must survive a power failure.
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
		b.o.DirtyBytesMax = 256 << 10
		l := journaledLog(t, fs, j, b, "topics/p0", 1<<20)
		mc := clock.NewManual(time.Unix(1000, 0))
		var failed, acked atomic.Int64
		c := NewCommitter(CommitterOptions{
			Journal: j, Buffers: b, Clock: mc, DirectBytes: direct,
			OnFailure: func(error) { failed.Add(1) },
		})
		m := c.Join(l, func(end Offset) { acked.Store(int64(end)) })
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
				t.Fatalf("append on a full disk = %v, want ErrNoSpace", err)
			}
			fs.SetFree(1 << 30)
			for put() != nil {
				mc.Advance(shortageRetry)
				runtime.Gosched()
			}
		}
		for Offset(acked.Load()) < l.End() {
			mc.Advance(shortageRetry)
			runtime.Gosched()
		}
		if failed.Load() > 0 || fs.Stats().Injected == 0 {
			t.Fatalf("the disk was full %d times; committer failed: %v", fs.Stats().Injected, failed.Load() > 0)
		}
		after := disk.Crash(0, rng)
		j = smallJournal(t, after, 64<<10, 3)
		again := journaledLog(t, after, j, testBuffers(t, 0), "topics/p0", 1<<20)
		if again.End() != Offset(acked.Load()) {
			t.Errorf("the log ends at %d, acked %d", again.End(), acked.Load())
		}
		checkDense(t, again)
		_ = c.Close() // The disk has crashed.
	}
}

// TestFullJournalWaitsForRecoveryState fills the journal while its oldest file cannot be released,
// because writes to one log's recovery-point file get ENOSPC. The committer must not fail, even if
// the write-back goroutine resumes appends before the commit notices the shortage.
func TestFullJournalWaitsForRecoveryState(t *testing.T) {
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
			var acked atomic.Int64
			l := journaledLog(t, fs, j, b, name, 1<<20)
			m := c.Join(l, func(end Offset) { acked.Store(int64(end)) })
			return func() {
				if _, _, err := l.Append(buildBatch(t, uint64(l.End()), 1, 10_000, 1000), 1); err == nil {
					m.Dirty()
				} else if !errors.Is(err, ErrNoSpace) {
					t.Fatal(err)
				}
				mc.Advance(shortageRetry)
				for Offset(acked.Load()) < l.End() {
					if err := failed.Load(); err != nil {
						t.Fatal(*err)
					}
					mc.Advance(shortageRetry)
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
			t.Fatal("no write of the recovery-point file failed")
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
