package log

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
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
	for round := range 20 {
		limit := LeaderEpoch(round % 2 * 2) // with and without a leader-epochs file
		disk := vfs.NewCrash(seed)
		if err := disk.MkdirAll(testDir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := disk.SyncDir("/data"); err != nil {
			t.Fatal(err)
		}
		faulty := vfs.NewFaulty(disk)
		o := testOptions(faulty)
		o.EpochLimit = limit
		l := mustOpen(t, o)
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
			o.Logger, o.EpochLimit = zap.New(lines), limit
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

// TestEpochLimit flips the epoch of a batch that the leader-epochs file does not cover yet. Open
// must learn the real epochs, and must not adopt one that would make it reject all appends.
func TestEpochLimit(t *testing.T) {
	for _, hasFile := range []bool{false, true} {
		disk := vfs.NewCrash(1)
		o := testOptions(disk)
		o.EpochLimit = 4
		l := mustOpen(t, o)
		var last int64
		for e := range LeaderEpoch(3) {
			last = l.Size()
			if _, _, err := l.Append(buildBatch(t, 1, 1, 40, 1000), e); err != nil {
				t.Fatal(err)
			}
			if e == 0 && hasFile {
				if err := l.Checkpoint(); err != nil {
					t.Fatal(err)
				}
			}
		}
		mustFlush(t, l)
		o.FS = disk.Crash(0, nil)
		_, err := Verify(testDir, VerifyOptions{FS: o.FS, OnFinding: func(f Finding) {
			t.Errorf("with a file: %v; finding before the first checkpoint of an epoch: %+v", hasFile, f)
		}})
		if err != nil {
			t.Fatal(err)
		}
		f, err := o.FS.OpenLog(segmentPath(o.FS, testDir, 0))
		if err != nil {
			t.Fatal(err)
		}
		const epochPosition = 12
		_, err = f.WriteAt([]byte{0x10}, last+epochPosition)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		lines, logs := observer.New(zap.WarnLevel)
		o.Logger = zap.New(lines)
		l = mustOpen(t, o)
		if l.EpochAt(0) != 0 || l.EpochAt(1) != 1 || l.LastEpoch() != 1 || logs.Len() > 0 {
			t.Errorf("with a file: %v; the history is %v, and Open logged %v", hasFile, *l.epochs.Load(), logs.All())
		}
		if _, _, err := l.Append(buildBatch(t, 1, 1, 40, 1000), 3); err != nil {
			t.Error(err)
		}
		mustClose(t, l)
	}
}

// TestQuietLogUsesLittleMemory appends until the log has outgrown its small chunk, with and without
// write-backs in between.
func TestQuietLogUsesLittleMemory(t *testing.T) {
	for _, flushes := range []bool{false, true} {
		disk := vfs.NewCrash(1)
		o := Options{FS: disk, Buffers: testBuffers(t, 1)}
		l := mustOpen(t, o)
		mustAppend(t, l, 3)
		if dirty := o.Buffers.Stats().DirtyBytes; dirty > smallChunkBytesMin {
			t.Errorf("%d bytes of batches use %d bytes of memory", l.Size(), dirty)
		}
		for l.Size() < 3*vfs.DirectAlign {
			mustAppend(t, l, 2)
			if flushes {
				mustFlush(t, l)
			}
		}
		checkDense(t, l)
		want := readAll(t, l)
		mustFlush(t, l)
		l = mustOpen(t, Options{FS: disk.Crash(0, nil)})
		if !bytes.Equal(readAll(t, l), want) {
			t.Errorf("with flushes: %v; the segment differs from what was appended", flushes)
		}
		mustClose(t, l)
	}
}

// TestDeferredEpochsOnAFullDisk crashes before the first checkpoint, and opens the log on a disk that
// has no space for the leader-epochs file. The log must serve its records, and write the file later.
func TestDeferredEpochsOnAFullDisk(t *testing.T) {
	disk := vfs.NewCrash(1)
	o := testOptions(disk)
	o.EpochLimit = 4
	l := mustOpen(t, o)
	if _, _, err := l.Append(buildBatch(t, 1, 1, 40, 1000), 3); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, l)
	full := vfs.NewFaulty(disk.Crash(0, nil))
	full.SetFree(0)
	o.FS = full
	l = mustOpen(t, o)
	if len(readAll(t, l)) == 0 || l.epochs.Load().last() != 3 {
		t.Errorf("the log ends at %d, with the epochs %v", l.End(), *l.epochs.Load())
	}
	full.SetFree(1 << 30)
	mustClose(t, l)
	if _, err := full.Stat(full.PathJoin(testDir, epochsName)); err != nil {
		t.Errorf("the checkpoint did not write the file: %v", err)
	}
}
