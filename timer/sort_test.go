package timer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	sortedDir, stagingDir = "/p/sorted/", "/p/staging/"
	// Scattered records are due within spreadMs after laterMs.
	laterMs, spreadMs UnixMs = 100_000, 10_000
)

// sortLimits has files of about 400 records of stageScattered.
var sortLimits = Limits{
	Entries: 4096, AheadBytes: 1 << 20, FlightBytes: 1 << 20, Unapplied: 16, SortBytes: 128 << 10, LeadMs: 900,
}

func newSortFixture(t *testing.T) *fixture {
	return newFixture(t, Options{Resources: NewResources(sortLimits)})
}

// reopen replaces the schedule with one that has other options.
func (w *fixture) reopen(change func(o *Options)) {
	w.t.Helper()
	w.must(w.s.Close())
	o := w.s.o
	change(&o)
	s, err := Open(o)
	w.must(err)
	w.s = s
}

// named returns a new record whose value has about the given size.
func (w *fixture) named(id string, due UnixMs, size int, more ...batch.Header) clientRecord {
	value := valueOf(w.nextValue) + strings.Repeat(".", size)
	w.nextValue++
	w.due[value] = due
	return clientRecord{Value: value, Headers: append(more, tsHeader(due), header(batch.HeaderScheduleID, id))}
}

// stageAt appends n records with IDs, in batches of ten. dueOf gets a number that is unique to the record.
func (w *fixture) stageAt(n, size int, dueOf func(i UnixMs) UnixMs) {
	w.t.Helper()
	records := make([]clientRecord, n)
	for i := range records {
		records[i] = w.named(fmt.Sprint("id", w.nextValue), dueOf(UnixMs(w.nextValue)), size)
	}
	for part := range slices.Chunk(records, 10) {
		w.stageWith(w.s.wall(), part...)
	}
}

// stageScattered appends n records. The first record of a file has no neighbor, and so gets no copy.
func (w *fixture) stageScattered(n int) {
	w.stageAt(n, 200, func(i UnixMs) UnixMs { return testNow + laterMs + i*3821%spreadMs })
}

// sortAll steps until no file remains to be written.
func (w *fixture) sortAll() {
	w.t.Helper()
	w.idle()
	for i := 0; w.s.unsorted() > 0 || w.s.copies.HasChores(); i++ {
		w.runOnce()
		if i > 100 {
			w.t.Fatal("the sorting never ends")
		}
	}
}

// runTo moves the clock to the given time after testNow. Like the loop, it steps at each wake time.
func (w *fixture) runTo(ms UnixMs) {
	w.t.Helper()
	for w.idle(); w.s.wall() < testNow+ms; w.idle() {
		w.advance(max(min(w.s.wakeAt(), testNow+ms)-w.s.wall(), 1))
	}
}

// countOps counts the later file operations of one kind in a directory.
func (w *fixture) countOps(op vfs.Op, dir string) *int {
	n := new(int)
	w.disk.Add(vfs.Fault{Op: op, Glob: dir + "*", Before: func(string) { *n++ }})
	return n
}

func (w *fixture) sortedFiles() []string {
	names, _ := w.fs.List(sortedDir) // The directory may be missing.
	slices.Sort(names)
	return names
}

// deliverFromCopies delivers all scattered records, and expects few reads of the staging log.
func (w *fixture) deliverFromCopies() {
	w.t.Helper()
	reads := w.countOps(vfs.OpRead, stagingDir)
	w.runTo(laterMs + spreadMs)
	w.check()
	if files := len(w.sortedFiles()); *reads > 4*files {
		w.t.Errorf("%d reads of the staging log, with %d sorted files", *reads, files)
	}
}

func TestScatteredRecordsNeedFewReads(t *testing.T) {
	const records = 1000
	limits := sortLimits
	limits.SortBytes, limits.LeadMs = 256<<10, 3000
	w := newFixture(t, Options{Resources: NewResources(limits)})
	w.stageScattered(records)
	w.sortAll()
	reads := w.countOps(vfs.OpRead, sortedDir)
	w.deliverFromCopies()
	if *reads > records/10 || len(w.sortedFiles()) != 2 {
		t.Errorf("%d reads of %v for %d records", *reads, w.sortedFiles(), records)
	}
}

func TestFollowerSortsForItsLeadership(t *testing.T) {
	w := newSortFixture(t)
	w.reopen(func(o *Options) { o.Replicated = true })
	w.must(w.s.Follow(0, 0))
	w.idle()
	w.stageScattered(100)
	w.sortAll()
	w.advance(laterMs - 1)
	w.idle()
	if s := w.s.Stats(); s.SortedBytes == 0 || s.LoadedBytes != 0 {
		t.Fatalf("the follower has sorted %d bytes and loaded %d", s.SortedBytes, s.LoadedBytes)
	}
	w.s.fence.release(w.staging.End()) // Only a leader's appends enter the fence.
	w.s.Lead(0)
	w.deliverFromCopies()
	w.must(w.s.Forget())
	if files := w.sortedFiles(); len(files) > 0 {
		t.Errorf("%v outlive the staging log", files)
	}
}

func TestBadCopiesAreWrittenAgain(t *testing.T) {
	// The other partition has intact records of the same sizes at the same offsets.
	other := newSortFixture(t)
	other.epoch++
	other.stageScattered(100)
	other.sortAll()
	stale, err := other.fs.ReadFile(sortedDir + other.sortedFiles()[0])
	other.must(err)
	for name, spoil := range map[string]func(b []byte) []byte{
		"length":    func(b []byte) []byte { b[0] ^= 0x80; return b },
		"offsets":   func(b []byte) []byte { b[32] ^= 1; return b },
		"table":     func(b []byte) []byte { b[200] ^= 1; return b },
		"record":    func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"truncated": func(b []byte) []byte { return b[:len(b)/2] },
		"missing":   func([]byte) []byte { return nil },
		"stale":     func([]byte) []byte { return stale },
	} {
		t.Run(name, func(t *testing.T) {
			core, logs := observer.New(zap.WarnLevel)
			w := newFixture(t, Options{Resources: NewResources(sortLimits), Logger: zap.New(core)})
			w.stageScattered(100)
			w.sortAll()
			path := sortedDir + w.sortedFiles()[0]
			data, err := w.fs.ReadFile(path)
			w.must(err)
			w.must(w.fs.Remove(path))
			if data = spoil(data); data != nil {
				w.must(w.fs.WriteFileAtomic(path, data))
			}
			writes := w.countOps(vfs.OpRename, sortedDir)
			w.runTo(laterMs + spreadMs)
			w.check()
			if *writes != 1 || logs.Len() != 1 || logs.FilterField(zap.String("file", path)).Len() != 1 {
				t.Errorf("%d files were written, and the log has %v", *writes, logs.All())
			}
		})
	}
}

func TestOnlyScatteredRecordsAreCopied(t *testing.T) {
	for name, c := range map[string]struct {
		size  int
		dueOf func(now, i UnixMs) UnixMs
	}{
		"one due time": {2000, func(_, _ UnixMs) UnixMs { return testNow + laterMs }},
		"one delay":    {2000, func(now, _ UnixMs) UnixMs { return now + laterMs }},
		"large":        {33 << 10, func(now, i UnixMs) UnixMs { return now + laterMs + i%2*spreadMs }},
	} {
		w := newSortFixture(t)
		for range 10 {
			w.stageAt(2, c.size, func(i UnixMs) UnixMs { return c.dueOf(w.s.wall(), i) })
			w.advance(2000)
		}
		w.sortAll()
		if w.s.Stats().SortedBytes != 0 {
			t.Errorf("%s: the records have copies in %v", name, w.sortedFiles())
		}
	}
}

func TestRestartDoesNotSortAgain(t *testing.T) {
	for name, stage := range map[string]func(w *fixture){
		"scattered": func(w *fixture) { w.stageScattered(100) },
		"in order":  func(w *fixture) { w.stageAt(100, 2000, func(UnixMs) UnixMs { return testNow + laterMs }) },
	} {
		w := newSortFixture(t)
		w.idle()
		stage(w)
		w.sortAll()
		files := w.sortedFiles()
		for _, stray := range []string{"unfinished", "100-101-1-300.v1"} { // The log ends at offset 100.
			w.must(w.fs.WriteFileAtomic(sortedDir+stray, []byte("x")))
		}
		w.restart()
		reads := w.countOps(vfs.OpRead, stagingDir)
		w.sortAll()
		if *reads > 0 || !slices.Equal(w.sortedFiles(), files) {
			t.Errorf("%s: %d reads have made %v of %v", name, *reads, w.sortedFiles(), files)
		}
	}
}

// The power fails at each file operation of a sort and of the merge that follows it.
func TestPowerCutWhileSorting(t *testing.T) {
	w := newSortFixture(t)
	for range 7 {
		w.stageScattered(10)
		w.sortAll()
	}
	var disks []*vfs.Crash
	rng := rand.New(rand.NewPCG(1, 1))
	w.disk.Add(vfs.Fault{Glob: sortedDir + "*", Before: func(string) {
		disks = append(disks, w.fs.CrashClone([]float64{0.7, 1}[len(disks)%2], rng))
	}})
	w.stageScattered(10)
	w.sortAll()
	if len(w.sortedFiles()) != 1 {
		t.Fatalf("%v were not merged", w.sortedFiles())
	}
	w.advance(laterMs + spreadMs/2)
	for _, disk := range disks {
		w.close()
		w.fs = disk
		w.open()
		w.sortAll()
		w.check()
	}
}

func TestMergesBoundFilesAndWrites(t *testing.T) {
	w := newSortFixture(t)
	seen, written := map[string]bool{}, 0
	for range 100 {
		w.stageScattered(5)
		w.sortAll()
		for _, name := range w.sortedFiles() {
			var from, to int
			if _, err := fmt.Sscanf(name, "%d-%d", &from, &to); err == nil && !seen[name] {
				seen[name], written = true, written+to-from
			}
		}
	}
	if s := w.s.Stats(); len(w.sortedFiles()) > 16 || written > 4*500 || s.SortedBytes > s.PendingBytes*33/32 {
		t.Errorf("%d copies of 500 records were written, and %v remain", written, w.sortedFiles())
	}
}

func TestCleaningTrimsTheCopies(t *testing.T) {
	w := newSortFixture(t)
	w.stageScattered(100)
	w.sortAll()
	for _, to := range []UnixMs{spreadMs / 2, spreadMs} {
		w.runTo(laterMs + to)
		w.settleAll(w.partitionLog.End())
		w.clean()
		w.sortAll()
		w.check()
		if s := w.s.Stats(); s.SortedBytes > s.PendingBytes*33/32 || s.SortedBytes < s.PendingBytes/2 {
			t.Errorf("%d bytes of copies for %d pending bytes", s.SortedBytes, s.PendingBytes)
		}
	}
	if files := w.sortedFiles(); len(files) > 0 {
		t.Errorf("%v are left", files)
	}
}

func TestFailedSortIsRetried(t *testing.T) {
	w := newSortFixture(t)
	w.disk.Add(vfs.Fault{Op: vfs.OpWrite, Glob: sortedDir + "*", Err: errDiskFull})
	w.stageScattered(100)
	w.idle()
	if len(w.sortedFiles()) > 0 {
		t.Errorf("%v are left", w.sortedFiles())
	}
	w.disk.Clear()
	w.sortAll()
	w.deliverFromCopies()
}
