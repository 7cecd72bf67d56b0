package log

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// openSegments returns the base offsets of the sealed segments whose file is open.
func openSegments(l *Log) (bases []Offset) {
	list := l.set.Load().list
	for _, s := range list[:len(list)-1] {
		s.open.Lock()
		if s.open.file != nil {
			bases = append(bases, s.base)
		}
		s.open.Unlock()
	}
	return bases
}

// descriptors returns the number of the process's file descriptors for files in dir.
func descriptors(t *testing.T, dir string) (n int) {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil || len(links) == 0 {
		t.Skipf("no list of descriptors: %v", err)
	}
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil && strings.HasPrefix(to, dir+"/") {
			n++
		}
	}
	return n
}

// TestUnusedFilesAreClosed rolls and reads many segments, with and without Buffers. After two
// CloseUnused calls, only active, used and unsynced segments may be open. Reads, truncations and
// appends must still work.
func TestUnusedFilesAreClosed(t *testing.T) {
	t.Parallel()
	for _, buffered := range []bool{false, true} {
		dir := t.TempDir()
		o := Options{FS: vfs.OS(), SegmentBytes: 4096, IndexIntervalBytes: 256}
		if buffered {
			o.Buffers = testBuffers(t, 0)
		}
		l, err := Open(dir, o)
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, 300)
		l.CloseUnused()
		l.CloseUnused()
		if got, want := len(openSegments(l)), l.Segments()-1; got != want || want < 10 {
			t.Fatalf("%d of %d segments that are not durable are open", got, want)
		}
		mustFlush(t, l)
		want := readAll(t, l)
		pinned, err := l.pin(l.End() / 2)
		if err != nil {
			t.Fatal(err)
		}
		first := l.set.Load().list[0]
		kept := first.open.file
		for range 3 {
			l.CloseUnused()
			for _, one := range []bool{false, true} {
				r := ReadRequest{Bound: l.End(), MaxBytes: 1, MinOne: one}
				if _, err := l.Read(nil, r); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got := openSegments(l); !slices.Equal(got, []Offset{0, pinned.base}) || first.open.file != kept {
			t.Errorf("segments %v are open, want 0 and %d", got, pinned.base)
		}
		pinned.release()
		l.CloseUnused()
		l.CloseUnused()
		// The recovery-point file has one descriptor, and the active segment has up to two.
		if got := openSegments(l); len(got) > 0 || descriptors(t, dir) > 3 {
			t.Errorf("segments %v are open, with %d descriptors", got, descriptors(t, dir))
		}
		if !bytes.Equal(readAll(t, l), want) {
			t.Error("the content differs after the files were reopened")
		}
		closeByCheckpoints(t, l)
		if err := l.Truncate(l.End() / 3); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, 50)
		mustFlush(t, l)
		checkDense(t, l)
		mustClose(t, l)
		if n := descriptors(t, dir); n > 0 {
			t.Errorf("%d descriptors are left", n)
		}
	}
}

// closeByCheckpoints rolls segments and verifies that checkpoints alone close their files.
func closeByCheckpoints(t *testing.T, l *Log) {
	t.Helper()
	for _, batches := range []int{50, 50, 0} {
		mustAppend(t, l, batches)
		if err := l.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	if got := openSegments(l); len(got) > 0 {
		t.Errorf("after checkpoints the segments %v are open", got)
	}
}

// TestReadsDuringCloseUnused reads at random while the log is written, flushed, checkpointed and
// shortened at both ends, and while its unused files are closed continuously. No read may hit a
// closed file.
func TestReadsDuringCloseUnused(t *testing.T) {
	seeds.Long(t)
	t.Parallel()
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	l, err := Open(testDir, Options{
		FS: vfs.NewCrash(seed), SegmentBytes: 2000, IndexIntervalBytes: 256, Buffers: testBuffers(t, 0),
	})
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, 100)
	mustFlush(t, l)
	var done atomic.Bool
	var wg sync.WaitGroup
	background := func(n uint64, do func(rng *rand.Rand) error) {
		wg.Go(func() { // ends when done is set; Wait below waits for it
			rng := rand.New(rand.NewPCG(seed, n))
			for !done.Load() {
				err := do(rng)
				if err != nil && !errors.Is(err, ErrOffsetOutOfRange) || errors.Is(err, ErrUnreadable) {
					t.Errorf("seed %d: %v", seed, err)
					return
				}
			}
		})
	}
	for n := range uint64(3) {
		background(n, func(rng *rand.Rand) error {
			from := l.Start() + Offset(rng.Int64N(int64(max(l.End()-l.Start(), 1))))
			_, err := l.Read(nil, ReadRequest{From: from, Bound: l.End(), MaxBytes: 1 << rng.IntN(14)})
			return err
		})
	}
	for n := range uint64(2) {
		background(10+n, func(*rand.Rand) error {
			l.CloseUnused()
			for _, s := range l.set.Load().list { // also close recently used files
				l.closeUnused(s, 0)
			}
			return nil
		})
	}
	rng := rand.New(rand.NewPCG(seed, 99))
	for range 1000 {
		mustAppend(t, l, 1+rng.IntN(20))
		switch rng.IntN(8) {
		case 0:
			err = l.AdvanceStart(l.Start() + (l.End()-l.Start())/4)
		case 1:
			err = l.Truncate(l.End() - (l.End()-l.Start())/8)
		case 2:
			err = l.Checkpoint()
		default:
			_, err = l.Flush()
		}
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
			break
		}
	}
	done.Store(true)
	wg.Wait()
	checkDense(t, l)
	mustClose(t, l)
}

// TestCloseUnusedSparesReleasedSegment pins a segment that the log then releases. closeUnused must
// not mistake the reader's reference for the log's and close the file.
func TestCloseUnusedSparesReleasedSegment(t *testing.T) {
	release := map[string]func(l *Log) error{
		"deleted":   func(l *Log) error { return l.AdvanceStart(l.End()) },
		"truncated": func(l *Log) error { return l.Truncate(l.Start()) },
		"closed":    (*Log).Close,
	}
	for name, release := range release {
		l := mustOpen(t, testOptions(vfs.NewCrash(1)))
		mustAppend(t, l, 200)
		mustFlush(t, l)
		s, err := l.pin(l.End() / 2)
		if err != nil {
			t.Fatal(err)
		}
		f, err := s.file()
		if err == nil {
			err = release(l)
		}
		if err != nil {
			t.Fatal(err)
		}
		l.closeUnused(s, 0)
		if _, err := f.ReadAt(make([]byte, 100), 0); err != nil {
			t.Errorf("%s: the reader got %v", name, err)
		}
		s.release()
	}
}

// TestTruncateWithoutDescriptors runs out of file descriptors when Truncate opens its segment or
// the directory. Truncate must fail without any change, and the log must remain usable.
func TestTruncateWithoutDescriptors(t *testing.T) {
	for _, glob := range []string{segmentName(0), "/data/p"} {
		fs := vfs.NewFaulty(vfs.NewCrash(1))
		o := testOptions(fs)
		o.Buffers = testBuffers(t, 1<<20) // reads are served from memory
		l := mustOpen(t, o)
		mustAppend(t, l, 100)
		mustFlush(t, l)
		l.CloseUnused()
		l.CloseUnused()
		if got := openSegments(l); len(got) > 0 {
			t.Fatalf("segments %v are open", got)
		}
		want, end, flushed := readAll(t, l), l.End(), l.FlushedEnd()
		fs.Add(vfs.Fault{Op: vfs.OpOpen, Glob: glob, Err: unix.EMFILE})
		if err := l.Truncate(5); !errors.Is(err, ErrNoSpace) || errors.Is(err, ErrFailed) {
			t.Fatalf("%s: truncated: %v", glob, err)
		}
		if fs.Stats().Injected == 0 {
			t.Fatalf("%s was not opened", glob)
		}
		fs.Clear()
		if l.End() != end || l.FlushedEnd() != flushed || !bytes.Equal(readAll(t, l), want) {
			t.Errorf("%s: the log ends at %d, flushed to %d; before it was %d, %d", glob, l.End(),
				l.FlushedEnd(), end, flushed)
		}
		mustAppend(t, l, 3)
		mustFlush(t, l)
		if err := l.Truncate(5); err != nil || l.End() > 5 {
			t.Errorf("%s: truncated to %d: %v", glob, l.End(), err)
		}
		checkDense(t, l)
		mustClose(t, l)
	}
}

// TestSwapWithoutDescriptors runs out of file descriptors at the rename that commits a compaction
// swap. The log must not fail, because the swap has already opened all that it needs.
func TestSwapWithoutDescriptors(t *testing.T) {
	fs := vfs.NewFaulty(vfs.NewCrash(1))
	o := testOptions(fs)
	o.SegmentBytes = 1 << 20
	o.Buffers = testBuffers(t, 1<<20) // reads are served from memory
	l := mustOpen(t, o)
	fillKeyed(t, l, 100)
	mustFlush(t, l)
	for range 2 {
		l.CloseUnused()
	}
	if n := len(openSegments(l)); n > 0 {
		t.Fatalf("%d segments are open", n)
	}
	swapped := false
	fs.Add(vfs.Fault{Op: vfs.OpRename, Before: func(name string) {
		if strings.HasSuffix(name, ".swap") && !swapped {
			swapped = true
			fs.Add(vfs.Fault{Op: vfs.OpOpen, Err: unix.EMFILE})
		}
	}})
	_, err := compactAll(l)
	fs.Clear()
	if !swapped || errors.Is(err, ErrFailed) {
		t.Fatalf("swapped: %v, %v", swapped, err)
	}
	if _, _, err := l.Append(keyed(t, "k", "v", 5000), 1); err != nil {
		t.Errorf("append: %v", err)
	}
}

// TestLateReaderGetsNoDiskError pins a segment whose file is closed, and then deletes the segment
// or closes the log. The read must fail without reporting a disk fault.
func TestLateReaderGetsNoDiskError(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(l *Log) error
		want error
	}{
		{"retention", func(l *Log) error { return l.AdvanceStart(l.End() - 1) }, ErrOffsetOutOfRange},
		{"close", (*Log).Close, ErrClosed},
	} {
		fs := vfs.NewCrash(1)
		o := testOptions(fs)
		l := mustOpen(t, o)
		mustAppend(t, l, 100)
		mustFlush(t, l)
		for range 2 {
			l.CloseUnused()
		}
		s, err := l.pin(0)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.end(l); err != nil {
			t.Fatal(err)
		}
		err = readFull(s, make([]byte, 10), 0)
		if !errors.Is(err, c.want) || errors.Is(err, ErrUnreadable) || errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", c.name, err)
		}
		s.release()
		if _, err := fs.Stat(s.path); c.name == "retention" && !isNotExist(err) {
			t.Errorf("the reader recreated the file: %v", err)
		}
	}
}

// TestPinnedSegmentDeletedWithoutDescriptors deletes a pinned segment while no file descriptor is
// available to keep it open. The reader must get a transient error.
func TestPinnedSegmentDeletedWithoutDescriptors(t *testing.T) {
	disk := vfs.NewFaulty(vfs.NewCrash(1))
	l := mustOpen(t, testOptions(vfs.NewPool(disk, 1)))
	mustAppend(t, l, 100)
	mustFlush(t, l)
	s, err := l.pin(0)
	if err != nil {
		t.Fatal(err)
	}
	defer s.release()
	if _, err := s.file(); err != nil {
		t.Fatal(err)
	}
	disk.Add(vfs.Fault{Op: vfs.OpOpen, Glob: "*0.log", Err: unix.EMFILE})
	if err := l.AdvanceStart(l.End() - 1); err != nil {
		t.Fatal(err)
	}
	disk.Clear()
	if err := readFull(s, make([]byte, 10), 0); !errors.Is(err, vfs.ErrGone) || !IsTransient(err) {
		t.Errorf("the reader gets %v", err)
	}
	mustClose(t, l)
}

// TestFailedRollLeavesNoFile injects a shortage at each step of a roll. The old segment then grows
// past the offset of the failed roll, and the log must still open.
func TestFailedRollLeavesNoFile(t *testing.T) {
	for _, fault := range []vfs.Fault{
		{Op: vfs.OpOpen, Glob: "*3.log", Err: unix.EMFILE},
		{Op: vfs.OpStat, Glob: "*3.log", Err: unix.EMFILE},
		{Op: vfs.OpTruncate, Glob: "*0.log", Err: unix.EMFILE},
	} {
		disk := vfs.NewFaulty(vfs.NewCrash(1))
		o := testOptions(disk)
		l := mustOpen(t, o)
		mustAppend(t, l, 2)
		mustClose(t, l)
		f, err := disk.OpenLog(segmentPath(disk, testDir, 0))
		if err != nil {
			t.Fatal(err)
		}
		size, err := f.Size()
		if err == nil { // add trailing zeros, as a crash can
			err = f.Truncate(size + 100)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, o)
		disk.Add(fault)
		if err := l.Roll(); !IsTransient(err) {
			t.Fatalf("%+v: the roll gave %v", fault, err)
		}
		disk.Clear()
		mustAppend(t, l, 2)
		mustClose(t, l)
		l = mustOpen(t, o)
		checkDense(t, l)
		mustClose(t, l)
	}
}
