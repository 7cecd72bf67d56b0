package log

import (
	"math/rand/v2"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// namesIn lists a directory.
func namesIn(t *testing.T, fs vfs.FS, dir string) []string {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// TestAnUntouchedLogHasNoFiles repeatedly opens, flushes, checkpoints, closes and verifies a log
// without appends. No file may be created or synced. After the first append the log must work
// normally.
func TestAnUntouchedLogHasNoFiles(t *testing.T) {
	disk := vfs.NewCrash(1)
	if err := disk.MkdirAll(testDir, 0o755); err != nil {
		t.Fatal(err)
	}
	syncs := 0
	count := vfs.Fault{Op: vfs.OpSync, Glob: "*", Before: func(string) { syncs++ }}
	o := testOptions(vfs.NewFaulty(disk, count))
	o.DirState = DirDurable
	for range 3 {
		l := mustOpen(t, o)
		mustFlush(t, l)
		if err := l.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		if err := l.AdvanceStart(0); err != nil {
			t.Fatal(err)
		}
		if p := readAll(t, l); len(p) > 0 {
			t.Fatalf("a log without records has %d bytes", len(p))
		}
		mustClose(t, l)
		_, err := Verify(testDir, VerifyOptions{FS: disk, OnFinding: func(f Finding) {
			t.Errorf("finding in an untouched log: %+v", f)
		}})
		if names := namesIn(t, disk, testDir); len(names) > 0 || syncs > 0 || err != nil {
			t.Fatalf("there are the files %v, and %d syncs, %v", names, syncs, err)
		}
	}
	l := mustOpen(t, o)
	mustAppend(t, l, 20)
	mustClose(t, l)
	l = mustOpen(t, o)
	defer mustClose(t, l)
	checkDense(t, l)
	if l.End() < 20 {
		t.Errorf("the log ends at %d", l.End())
	}
}

// TestFirstAppendSurvivesShortage exhausts disk space or file descriptors at each step of the first
// append. The append must fail with a transient error, and a retry must succeed.
func TestFirstAppendSurvivesShortage(t *testing.T) {
	for shortage, ops := range map[error][]vfs.Op{
		unix.ENOSPC: {vfs.OpCreate, vfs.OpOpen, vfs.OpWrite, vfs.OpSync, vfs.OpSyncDir},
		unix.EMFILE: {vfs.OpCreate, vfs.OpOpen},
	} {
		for _, op := range ops {
			rejected := 0
			for nth := 1; firstAppendWith(t, vfs.Fault{Op: op, Nth: nth, Times: 1, Err: shortage}); nth++ {
				rejected++
			}
			if rejected == 0 {
				t.Errorf("%v was never injected into an operation of kind %v", shortage, op)
			}
		}
	}
}

// firstAppendWith injects a transient fault into the first append, and reports whether the append
// was rejected. It verifies that the record is durable after a retry and a flush.
func firstAppendWith(t *testing.T, fault vfs.Fault) (rejected bool) {
	t.Helper()
	disk := vfs.NewCrash(1)
	if err := disk.MkdirAll(testDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := disk.SyncDir("/data"); err != nil {
		t.Fatal(err)
	}
	faulty := vfs.NewFaulty(disk)
	l := mustOpen(t, testOptions(faulty))
	faulty.Add(fault)
	b := buildBatch(t, 1, 1, 40, 1000)
	_, _, err := l.Append(b, 1)
	if rejected = err != nil; rejected {
		if !IsTransient(err) || l.End() != 0 {
			t.Fatalf("%+v: the log ends at %d: %v", fault, l.End(), err)
		}
		if _, _, err := l.Append(b, 1); err != nil {
			t.Fatalf("%+v: the next append: %v", fault, err)
		}
	}
	faulty.Clear()
	mustFlush(t, l)
	l = mustOpen(t, testOptions(disk.Crash(0, nil)))
	if l.End() != 1 {
		t.Errorf("%+v: after a power cut the log ends at %d", fault, l.End())
	}
	mustClose(t, l)
	return rejected
}

// TestPowerCutWithinTheFirstAppend simulates a power failure before each file operation of the
// first append and its flush. The log must open without logging an error, and must have the record
// once it was flushed.
func TestPowerCutWithinTheFirstAppend(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		disk := vfs.NewCrash(seed)
		if err := disk.MkdirAll(testDir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := disk.SyncDir("/data"); err != nil {
			t.Fatal(err)
		}
		faulty := vfs.NewFaulty(disk)
		l := mustOpen(t, testOptions(faulty))
		var cuts []*vfs.Crash
		faulty.Add(vfs.Fault{Before: func(string) {
			cuts = append(cuts, disk.CrashClone(rng.Float64(), rng))
		}})
		mustAppend(t, l, 1)
		mustFlush(t, l)
		cuts = append(cuts, disk.CrashClone(0, rng))
		for i, cut := range cuts {
			lines, logs := observer.New(zap.ErrorLevel)
			o := testOptions(cut)
			o.Logger = zap.New(lines)
			l := mustOpen(t, o)
			if end := l.End(); end > 1 || end == 0 && i == len(cuts)-1 || logs.Len() > 0 {
				t.Errorf("crash %d of %d: the log ends at %d, and logged %v", i+1, len(cuts), end, logs.All())
			}
			mustAppend(t, l, 3)
			mustClose(t, l)
		}
		faulty.Clear()
		mustClose(t, l)
	}
}
