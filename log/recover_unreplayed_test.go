package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const replayDir = "/data/topics/p0"

// killedNode returns the disk of a killed process and the content of its log p0. The acknowledged
// batches of p0 span several segments and exist only in the journal. A second log, p1, must not be
// affected by faults of p0.
func killedNode(t *testing.T) (disk *vfs.Crash, want []byte) {
	t.Helper()
	disk = vfs.NewCrash(1)
	if err := makeDir(disk, "/data"); err != nil {
		t.Fatal(err)
	}
	j := smallJournal(t, disk, 64<<10, 4)
	if err := j.Recovered(); err != nil {
		t.Fatal(err)
	}
	b := testBuffers(t, 0)
	l := journaledLog(t, disk, j, b, "topics/p0", 1000)
	other := journaledLog(t, disk, j, b, "topics/p1", 1000)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	m, mo := c.Join(l, func(Offset) {}), c.Join(other, func(Offset) {})
	for range 12 {
		mustAppend(t, l, 3)
		mustAppend(t, other, 1)
		m.Dirty()
		mo.Dirty()
		if _, err := c.CommitOnce(); err != nil {
			t.Fatal(err)
		}
	}
	if l.Segments() < 3 || l.FlushedEnd() != l.End() {
		t.Fatalf("%d segments, flushed to %d of %d", l.Segments(), l.FlushedEnd(), l.End())
	}
	return disk, readAll(t, l)
}

// startReplay performs the first step of startup as package replication does: it replays every log
// and then recycles the journal.
func startReplay(t *testing.T, fs vfs.FS) error {
	t.Helper()
	j, err := journal.Open(journal.Options{
		FS: fs, Dir: "/data/journal", FileBytes: 64 << 10, FilesMax: 4, Manual: true,
	})
	if err != nil {
		return err
	}
	defer func() { _ = j.Close() }() // later steps open their own journal
	for _, name := range j.Logs() {
		if err := Replay("/data/"+name, Options{FS: fs, Journal: j, Name: name}); err != nil {
			return err
		}
	}
	return j.Recovered()
}

// openAgain opens the log without a journal.
func openAgain(fs vfs.FS) (*Log, error) {
	return Open(replayDir, Options{FS: fs, SegmentBytes: 1000, IndexIntervalBytes: 300})
}

// mustHave opens the log and compares its content with want.
func mustHave(t *testing.T, fs vfs.FS, want []byte) {
	t.Helper()
	l, err := openAgain(fs)
	if err != nil {
		t.Fatal(err)
	}
	if got := readAll(t, l); !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes, %d were acknowledged", len(got), len(want))
	}
	mustClose(t, l)
}

// corruptRecoveryFile fills the whole recovery-point file with one byte value.
func corruptRecoveryFile(t *testing.T, fs vfs.FS, with byte) {
	t.Helper()
	f, err := fs.OpenLog(fs.PathJoin(replayDir, recoveryPointName))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{with}, recoveryFileBytes), 0); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestCorruptRecoveryFileLosesNoData corrupts all four slots while acknowledged batches exist only
// in the journal.
func TestCorruptRecoveryFileLosesNoData(t *testing.T) {
	for _, with := range []byte{0, 0xff} {
		disk, want := killedNode(t)
		corruptRecoveryFile(t, disk, with)
		if err := startReplay(t, disk); err != nil {
			t.Fatal(err)
		}
		// The power fails before the partition is opened.
		after := disk.Crash(0, nil)
		core, seen := observer.New(zap.ErrorLevel)
		l, err := Open(replayDir, Options{FS: after.CrashClone(1, nil), Logger: zap.New(core)})
		if err != nil {
			t.Fatal(err)
		}
		mustClose(t, l)
		logged := fmt.Sprint(seen.All())
		if !strings.Contains(logged, "corrupt") || strings.Contains(logged, "missing") {
			t.Errorf("filled with %#x, logged: %s", with, logged)
		}
		mustHave(t, after, want)
	}
}

// TestUnreadableLogSavesEntries fails a read of one log during replay. Startup must continue, and
// the log's journal entries must be available to a later Open.
func TestUnreadableLogSavesEntries(t *testing.T) {
	faults := map[string]vfs.Fault{
		"recovery point open": {Op: vfs.OpOpen, Glob: replayDir + "/" + recoveryPointName, Err: vfs.ErrIO},
		"recovery point":      {Op: vfs.OpRead, Glob: replayDir + "/" + recoveryPointName, Err: vfs.ErrIO},
		"epochs":              {Op: vfs.OpRead, Glob: replayDir + "/" + epochsName, Err: vfs.ErrIO},
		"segment name":        {Op: vfs.OpOpen, Glob: replayDir + "/*.log", Nth: 2, Err: vfs.ErrIO},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			disk, want := killedNode(t)
			fault.Times = 1
			fs := vfs.NewFaulty(disk, fault)
			if err := startReplay(t, fs); err != nil {
				t.Fatal(err)
			}
			if fs.Stats().Injected == 0 {
				t.Fatal("no fault was injected")
			}
			// The other log must have been replayed normally.
			if _, err := disk.Stat("/data/topics/p1/" + unreplayedName); !isNotExist(err) {
				t.Error("the other log has an unreplayed file", err)
			}
			after := disk.Crash(0, nil)
			if _, err := after.Stat(replayDir + "/" + unreplayedName); err != nil {
				t.Fatal(err)
			}
			// Further startups must succeed while the file exists.
			for range 2 {
				if err := startReplay(t, after.CrashClone(0, nil)); err != nil {
					t.Fatal(err)
				}
			}
			mustHave(t, after, want)
			if _, err := after.Stat(replayDir + "/" + unreplayedName); !isNotExist(err) {
				t.Error("the unreplayed file was not removed", err)
			}
			mustHave(t, after.Crash(0, nil), want)
		})
	}
}

// TestUnreplayedSurvivesAnyCrash simulates a power failure at each file operation of a startup that
// saves journal entries, and of the Open that replays them.
func TestUnreplayedSurvivesAnyCrash(t *testing.T) {
	for _, keep := range []float64{0, 0.5, 1} {
		for nth := 1; ; nth += seeds.Stride() {
			disk, want := killedNode(t)
			corruptRecoveryFile(t, disk, 0xff)
			var after *vfs.Crash
			fs := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpAny, Nth: nth, Times: 1, Before: func(string) {
				after = disk.Crash(keep, nil)
			}})
			err := startReplay(t, fs)
			if err == nil {
				_, err = openAgain(fs)
			}
			if after == nil {
				if err != nil || nth < 50 {
					t.Fatalf("%d operations: %v", nth, err)
				}
				break
			}
			if err := startReplay(t, after); err != nil {
				t.Fatalf("crash before operation %d, keeping %v: %v", nth, keep, err)
			}
			mustHave(t, after, want)
		}
	}
}

// TestCorruptUnreplayedFile checks that Open fails, names the corrupt file, and keeps it.
func TestCorruptUnreplayedFile(t *testing.T) {
	disk, _ := killedNode(t)
	corruptRecoveryFile(t, disk, 0xff)
	if err := startReplay(t, disk); err != nil {
		t.Fatal(err)
	}
	path := replayDir + "/" + unreplayedName
	p, err := disk.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(p); at += 7 {
		clone := disk.CrashClone(1, nil)
		f, err := clone.OpenLog(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte{p[at] ^ 1<<(at%8)}, int64(at)); err != nil {
			t.Fatal(err)
		}
		_, err = openAgain(clone)
		var corruption *CorruptError
		if !errors.As(err, &corruption) || corruption.File != path {
			// A flipped version field may be reported as a newer format instead.
			if at < 4 || at >= 8 || err == nil {
				t.Fatalf("bit flipped in byte %d: %v", at, err)
			}
		}
		if _, err := clone.Stat(path); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMissingStateAndSegments checks that journal entries without a recovery state or segments are
// reported as corruption, because those files precede the first entry. The entries must be saved in
// case an operator restores the files.
func TestMissingStateAndSegments(t *testing.T) {
	disk, _ := killedNode(t)
	corruptRecoveryFile(t, disk, 0xff)
	names, err := disk.List(replayDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if name != recoveryPointName {
			if err := disk.Remove(replayDir + "/" + name); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := startReplay(t, disk); err != nil {
		t.Fatal(err)
	}
	if _, err := openAgain(disk); !errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
	if _, err := disk.Stat(replayDir + "/" + unreplayedName); err != nil {
		t.Fatal(err)
	}
}

// TestTornReferenceInUnreplayedFile saves a log's entries when the last one refers to a torn,
// unacknowledged direct write. Another log then reuses and confirms the journal. That confirmation
// must not apply to the saved entries: Open must drop the torn write and succeed.
func TestTornReferenceInUnreplayedFile(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		n := startNode(t, vfs.NewCrash(1), 2, 1)
		n.mustAppend(0, 100)
		n.mustCommit()
		whole := readAll(t, n.logs[0])
		n.mustAppend(0, 2000)
		n.mustCommit()
		if confirmed { // the write was durable, so the zeros are corruption
			if err := n.c.Confirm(); err != nil {
				t.Fatal(err)
			}
		}
		disk := n.disk.Crash(0, nil)
		zeroFrom(t, disk, segmentPath(disk, "/data/p0", 0), int64(len(whole)))

		j := smallJournal(t, disk, 1<<20, 4)
		fs := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRead, Glob: "/data/p0/" + recoveryPointName, Err: vfs.ErrIO})
		for _, name := range j.Logs() {
			if err := Replay("/data/"+name, Options{FS: fs, Journal: j, Name: name}); err != nil {
				t.Fatal(err)
			}
		}
		if err := j.Recovered(); err != nil {
			t.Fatal(err)
		}
		b := testBuffers(t, 0)
		other := journaledLog(t, disk, j, b, "p1", 1<<20)
		c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
		m := c.Join(other, func(Offset) {})
		mustAppend(t, other, 1)
		m.Dirty()
		if _, err := c.CommitOnce(); err != nil {
			t.Fatal(err)
		}
		if err := c.Confirm(); err != nil {
			t.Fatal(err)
		}

		disk = disk.Crash(0, nil)
		j = smallJournal(t, disk, 1<<20, 4)
		l, err := Open("/data/p0", Options{
			FS: disk, Journal: j, Buffers: testBuffers(t, 0), Name: "p0", SegmentBytes: 1 << 20,
		})
		if confirmed {
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("open with a corrupt acknowledged batch = %v, want ErrCorrupt", err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := readAll(t, l); !bytes.Equal(got, whole) || l.End() != 1 {
			t.Errorf("the log ends at %d with %d bytes, want 1 with %d", l.End(), len(got), len(whole))
		}
		mustClose(t, l)
	}
}

// zeroFrom durably zeroes a file from pos on, to simulate a lost write.
func zeroFrom(t *testing.T, fs vfs.FS, path string, pos int64) {
	t.Helper()
	f, err := fs.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt(make([]byte, size-pos), pos)
	}
	if err = errors.Join(err, f.SyncData(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestUnreadableUnreplayedFile makes the saved entries unreadable at the next startup. Startup must
// succeed, opening this log must fail, and the file must be kept.
func TestUnreadableUnreplayedFile(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpRead, vfs.OpStat} {
		disk, want := killedNode(t)
		fs := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRead, Glob: replayDir + "/" + recoveryPointName, Err: vfs.ErrIO})
		if err := startReplay(t, fs); err != nil {
			t.Fatal(err)
		}
		fs = vfs.NewFaulty(disk, vfs.Fault{Op: op, Glob: replayDir + "/" + unreplayedName, Times: 1, Err: vfs.ErrIO})
		if err := startReplay(t, fs); err != nil {
			t.Fatalf("%v: %v", op, err)
		}
		fs.Add(vfs.Fault{Op: op, Glob: replayDir + "/" + unreplayedName, Err: vfs.ErrIO})
		if _, err := openAgain(fs); !errors.Is(err, ErrUnreadable) {
			t.Errorf("%v: opened: %v", op, err)
		}
		mustHave(t, disk.Crash(0, nil), want)
	}
}

// TestJournalKeptIfCopyIsUnreadable kills a startup after it saved the entries and before it
// recycled the journal. If the copy is then unreadable, the journal must not be recycled.
func TestJournalKeptIfCopyIsUnreadable(t *testing.T) {
	disk, want := killedNode(t)
	fs := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRead, Glob: replayDir + "/" + recoveryPointName, Err: vfs.ErrIO})
	j := smallJournal(t, disk, 64<<10, 4)
	if err := Replay(replayDir, Options{FS: fs, Journal: j, Name: "topics/p0"}); err != nil {
		t.Fatal(err)
	}
	fs = vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRead, Glob: replayDir + "/" + unreplayedName, Err: vfs.ErrIO})
	if err := startReplay(t, fs); !errors.Is(err, ErrNotReplayed) {
		t.Errorf("startup with an unreadable copy = %v, want ErrNotReplayed", err)
	}
	if err := disk.Remove(replayDir + "/" + unreplayedName); err != nil {
		t.Fatal(err)
	}
	if err := startReplay(t, disk); err != nil {
		t.Fatal(err)
	}
	mustHave(t, disk, want)
}

// TestNoUnreplayedFileWithoutEntries checks that no file is created for a log without journal
// entries, and that an empty file from an older release is removed.
func TestNoUnreplayedFileWithoutEntries(t *testing.T) {
	disk, want := killedNode(t)
	if err := startReplay(t, disk); err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRead, Glob: recoveryPointName, Err: vfs.ErrIO})
	j := smallJournal(t, disk, 64<<10, 4)
	if err := Replay(replayDir, Options{FS: fs, Journal: j, Name: "topics/p0"}); err != nil {
		t.Fatal(err)
	}
	path := replayDir + "/" + unreplayedName
	if _, err := disk.Stat(path); !isNotExist(err) {
		t.Fatalf("an unreplayed file without entries was created: %v", err)
	}
	empty := make([]byte, 32)
	binary.BigEndian.PutUint32(empty, 0x434a4b31)
	binary.BigEndian.PutUint32(empty[4:], 1)
	binary.BigEndian.PutUint64(empty[8:], 32)
	binary.BigEndian.PutUint32(empty[28:], crc32.Checksum(empty[:28], castagnoli))
	if err := disk.WriteFileAtomic(path, empty); err != nil {
		t.Fatal(err)
	}
	mustHave(t, disk, want)
	if _, err := disk.Stat(path); !isNotExist(err) {
		t.Errorf("the empty copy is still there: %v", err)
	}
}
