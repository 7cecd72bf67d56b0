package index

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// closedIndex returns a file system with an index of one entry, which was closed.
func closedIndex(t *testing.T) *vfs.Crash {
	t.Helper()
	crash := vfs.NewCrash(1)
	ix := openTestIndex(t, crash)
	one := &Change{Add: []entry.Entry{entryAt(1, 1, 1)}, Applied: &Applied{}}
	// Only a Pebble background goroutine reads the range tombstone of a dropped partition.
	if err := errors.Join(ix.Apply(1, one), ix.Drop(3), ix.Close()); err != nil {
		t.Fatal(err)
	}
	return crash
}

// checkServes applies a change, closes the index, and checks that the change survived.
func checkServes(t *testing.T, ix *Pebble, fs vfs.FS) {
	t.Helper()
	two := &Change{Add: []entry.Entry{entryAt(2, 1, 2)}, Applied: &Applied{Staging: 2}}
	if err := errors.Join(ix.Apply(2, two), ix.Flush(), ix.Close()); err != nil {
		t.Fatal(err)
	}
	checkKept(t, fs)
}

func checkKept(t *testing.T, fs vfs.FS) {
	t.Helper()
	ix := openTestIndex(t, fs)
	if a, ok, err := ix.Load(2); !ok || err != nil || a.Staging != 2 {
		t.Fatalf("Load = %+v, %v, %v", a, ok, err)
	}
	if got := scanAll(t, ix, 2, entry.MinKey, 10); len(got) != 1 || got[0] != entryAt(2, 1, 2) {
		t.Fatalf("the index has %v", got)
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// goroutineName returns the prefix of the current goroutine's entry in a stack dump.
func goroutineName() string {
	p := make([]byte, 64)
	name, _, _ := strings.Cut(string(p[:runtime.Stack(p, false)]), "[")
	return name
}

func awaitEnd(name string) {
	p := make([]byte, 4<<20)
	for strings.Contains(string(p[:runtime.Stack(p, true)]), name) {
		runtime.Gosched()
	}
}

// stuckLogger returns a logger whose first error sends the calling goroutine's name on the channel
// and then blocks.
func stuckLogger(resume <-chan struct{}) (*zap.Logger, <-chan string) {
	stuck := make(chan string, 1)
	var first sync.Once
	encoder := zapcore.NewJSONEncoder(zapcore.EncoderConfig{})
	core := zapcore.NewCore(encoder, zapcore.AddSync(io.Discard), zapcore.ErrorLevel)
	return zap.New(core, zap.Hooks(func(zapcore.Entry) error {
		first.Do(func() { stuck <- goroutineName(); <-resume })
		return nil
	})), stuck
}

// A goroutine of a failed open is blocked inside Pebble while the index is recreated and used. When
// it resumes, it must not touch the directory.
func TestAbandonedOpenCannotTouchNewDatabase(t *testing.T) {
	closed := closedIndex(t)
	nth := 1
	for ; ; nth++ {
		faulty := vfs.NewFaulty(closed.CrashClone(1, nil))
		faulty.Add(vfs.Fault{Op: vfs.OpSyncDir, Glob: "index", Nth: nth, Times: 1, Err: errBroken})
		resume := make(chan struct{})
		logger, stuck := stuckLogger(resume)
		ix, err := Open(faulty, "/index", logger)
		if err != nil {
			t.Fatalf("sync %d: %v", nth, err)
		}
		_, ok, err := ix.Load(1)
		if ok || err != nil { // The open finished before the nth sync.
			_ = ix.Close()
			break
		}
		name := <-stuck
		checkServes(t, ix, faulty)
		before := faulty.Ops(vfs.OpAny)
		close(resume)
		awaitEnd(name)
		if n := faulty.Ops(vfs.OpAny) - before; n != 0 {
			t.Fatalf("sync %d: the abandoned database made %d file operations", nth, n)
		}
		checkKept(t, faulty)
	}
	if nth < 4 {
		t.Fatalf("only %d syncs of an opening failed", nth-1)
	}
}

// The test fails each sync of Open in turn. Some failures end a job for which Pebble's open then
// waits forever. The index must still be recreated.
func TestOpenSurvivesEachSyncFailure(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpSyncDir, vfs.OpSync} {
		closed := closedIndex(t)
		faulty := vfs.NewFaulty(closed.CrashClone(1, nil))
		if err := openTestIndex(t, faulty).Close(); err != nil {
			t.Fatal(err)
		}
		syncs := int(faulty.Ops(op))
		recreated := 0
		for nth := 1; nth <= syncs; nth++ {
			faulty := vfs.NewFaulty(closed.CrashClone(1, nil))
			faulty.Add(vfs.Fault{Op: op, Nth: nth, Times: 1, Err: errBroken})
			ix, err := Open(faulty, "/index", nil)
			if errors.Is(err, errBroken) && strings.Contains(err.Error(), "parent") {
				continue // This sync precedes the opening of the database.
			}
			if err != nil {
				t.Fatalf("%v %d of %d: %v", op, nth, syncs, err)
			}
			_, ok, err := ix.Load(1)
			if err != nil {
				continue // The sync failed after Open.
			}
			if !ok {
				recreated++
			}
			faulty.Clear()
			checkServes(t, ix, faulty)
		}
		if recreated == 0 {
			t.Errorf("none of %d syncs (%v) failed an opening", syncs, op)
		}
	}
}

// The test flips bits in the sstables. Pebble reads some tables in the background while it opens,
// and may report the corruption just as Open succeeds.
func TestCorruptionFoundDuringOpen(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	closed := closedIndex(t)
	names, err := closed.List("/index")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		data, err := closed.ReadFile("/index/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			at := rng.IntN(len(data))
			data[at] ^= 1
			label := fmt.Sprintf("seed %d: byte %d of %s", seed, at, name)
			crash := closed.CrashClone(1, nil)
			if err := crash.WriteFileAtomic("/index/"+name, data); err != nil {
				t.Fatal(err)
			}
			data[at] ^= 1
			ix, err := Open(crash, "/index", nil)
			if err != nil {
				t.Fatalf("%s: %v", label, err)
			}
			// Corruption found after Open fails the index, and the next Open recreates it.
			closeErr := ix.Close()
			if closeErr != nil && !errors.Is(closeErr, ErrFailed) {
				t.Fatalf("%s: %v", label, closeErr)
			}
			if ix, err = Open(crash, "/index", nil); err != nil {
				t.Fatalf("%s, opened again: %v", label, err)
			}
			if err := ix.Close(); closeErr != nil {
				found++
				if err != nil {
					t.Fatalf("%s: corruption was detected but survived the next Open: %v", label, err)
				}
			}
		}
	}
	t.Logf("corruption was detected after Open %d times", found)
}

// Corruption that only Pebble's background goroutines find must trigger a rebuild, or it would
// recur at every start.
func TestBackgroundCorruptionRequestsRebuild(t *testing.T) {
	fs := closedIndex(t)
	ix := openTestIndex(t, fs)
	done := make(chan struct{})
	go func() { // backgroundError exits the goroutine.
		defer close(done)
		ix.database.backgroundError(fmt.Errorf("block 7: %w", pebble.ErrCorruption))
	}()
	<-done
	if err := ix.Close(); !errors.Is(err, ErrFailed) {
		t.Fatalf("Close = %v", err)
	}
	ix = openTestIndex(t, fs)
	if _, ok, err := ix.Load(1); ok || err != nil {
		t.Errorf("the corrupt index was reused: %v, %v", ok, err)
	}
	if err := ix.Close(); err != nil {
		t.Error(err)
	}
}

// A failed flush ends Pebble's flush goroutine. A write that waits for memtable space must then
// return an error.
func TestAWriteDoesNotWaitForAFlushThatFailed(t *testing.T) {
	disk := vfs.NewFaulty(vfs.NewCrash(1))
	ix := openTestIndex(t, disk)
	var applied atomic.Int64
	disk.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*.sst", Err: vfs.ErrIO, Before: func(string) {
		// Spin until the writer stalls on this flush.
		for same, last := 0, int64(-1); same < 500_000; same++ {
			runtime.Gosched()
			if n := applied.Load(); n != last {
				same, last = 0, n
			}
		}
	}})
	done := make(chan error, 1)
	go func() { // Exits at the first error, which the test waits for.
		const entries = 4096
		for n := 0; ; n++ {
			c := &Change{Applied: &Applied{}}
			for i := range entries {
				c.Add = append(c.Add, entryAt(UnixMs(n*entries+i), 1, Offset(n*entries+i)))
			}
			if err := ix.Apply(1, c); err != nil {
				done <- err
				return
			}
			applied.Add(1)
		}
	}()
	select {
	case err := <-done:
		if !errors.Is(err, ErrFailed) {
			t.Errorf("the write failed with %v", err)
		}
	case <-time.After(testenv.Patience):
		t.Fatalf("the write still waits; the index says: %v", ix.Err())
	}
}
