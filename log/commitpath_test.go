package log

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

func smallJournal(t *testing.T, fs vfs.FS, fileBytes int64, files int) *journal.Journal {
	t.Helper()
	j, err := journal.Open(journal.Options{
		FS: fs, Dir: "/data/journal", FileBytes: fileBytes, FilesMax: files, Manual: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func journaledLog(t *testing.T, fs vfs.FS, j *journal.Journal, b *Buffers, name string, seg int64) *Log {
	t.Helper()
	l, err := Open("/data/"+name, Options{
		FS: fs, Journal: j, Buffers: b, Name: name, SegmentBytes: seg, IndexIntervalBytes: 300,
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// dataDisk returns a disk with an empty data directory.
func dataDisk(t *testing.T) *vfs.Crash {
	t.Helper()
	fs := vfs.NewCrash(1)
	if err := makeDir(fs, "/data"); err != nil {
		t.Fatal(err)
	}
	return fs
}

// emptyJournal returns a new journal that is ready for commits.
func emptyJournal(t *testing.T, fs vfs.FS, fileBytes int64, files int) *journal.Journal {
	t.Helper()
	j := smallJournal(t, fs, fileBytes, files)
	if err := j.Recovered(); err != nil {
		t.Fatal(err)
	}
	return j
}

// replayedJournal opens the journal as startup does: it replays each log and then recycles the
// journal.
func replayedJournal(t *testing.T, fs vfs.FS) *journal.Journal {
	t.Helper()
	j := smallJournal(t, fs, 16<<10, 2)
	for _, name := range j.Logs() {
		if err := Replay("/data/"+name, Options{FS: fs, Journal: j, Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	if err := j.Recovered(); err != nil {
		t.Fatal(err)
	}
	return j
}

// bufferedLog returns a new log with buffers and without a journal.
func bufferedLog(t *testing.T) (*Log, *Buffers) {
	t.Helper()
	b, err := NewBuffers(BuffersOptions{})
	if err != nil {
		t.Fatal(err)
	}
	l, err := Open("/data/p", Options{FS: dataDisk(t), Buffers: b})
	if err != nil {
		t.Fatal(err)
	}
	return l, b
}

// TestReplaySyncsRecoveryState uses the startup order of package replication: Replay for each log,
// Recovered, then Open. An unsynced recovery state from a killed process makes Replay skip the
// journal entries. Replay must sync that state before the entries are recycled.
func TestReplaySyncsRecoveryState(t *testing.T) {
	fs := dataDisk(t)
	j := emptyJournal(t, fs, 16<<10, 2)
	b := testBuffers(t, 0)
	l := journaledLog(t, fs, j, b, "topics/p0", 1<<20)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	var acked Offset
	m := c.Join(l, func(end Offset) { acked = end })
	mustAppend(t, l, 3)
	m.Dirty()
	if _, err := c.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if _, err := l.flush(flushOptions{}); err != nil { // a background write-back
		t.Fatal(err)
	}
	// The process is killed, so its writes stay in the page cache. The next process starts.
	replayedJournal(t, fs)
	// The power fails before the partition is opened (or it is offline, and is never opened).
	fs = fs.Crash(0, nil)
	l3 := journaledLog(t, fs, replayedJournal(t, fs), testBuffers(t, 0), "topics/p0", 1<<20)
	if l3.End() < acked {
		t.Fatalf("acked %d, but the log ends at %d after the crash", acked, l3.End())
	}
}

// TestChunksAreDroppedInOrder simulates two concurrent write-backs. Buffers.markClean drops evicted
// chunks after it unlocks, so a segment's later chunk can be dropped first. Reads and appends must
// still see the right bytes.
func TestChunksAreDroppedInOrder(t *testing.T) {
	l, b := bufferedLog(t)
	var want []byte
	add := func() {
		p := buildBatch(t, uint64(l.End()), 1, 300, 1000)
		if _, _, err := l.Append(p, 1); err != nil {
			t.Fatal(err)
		}
		want = append(want, p...)
	}
	add()
	mustFlush(t, l)
	add()
	mustFlush(t, l)
	s := l.set.Load().active()
	list := s.chunks()
	if len(list) != 2 {
		t.Fatalf("%d chunks", len(list))
	}
	// Goroutine X has evicted list[0] and goroutine Y has evicted list[1]. Y drops its chunk first.
	b.mu.Lock()
	for _, c := range list {
		b.mu.recent.remove(c)
	}
	b.mu.Unlock()
	s.dropChunk(list[1])
	got, err := l.Read(nil, ReadRequest{Bound: l.End(), MaxBytes: 1 << 20})
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("read between the two drops: %d bytes of %d, %v", len(got), len(want), err)
	}
	add()                // copies the last partial block
	s.dropChunk(list[0]) // goroutine X
	mustFlush(t, l)
	s.dropChunks()
	got, err = l.Read(nil, ReadRequest{Bound: l.End(), MaxBytes: 1 << 20})
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("final read from disk: %d bytes of %d, %v", len(got), len(want), err)
	}
}

// TestLargeReservationTriggersWriteBack checks that a reservation that does not fit is admitted
// even though dirty memory is below the write-back threshold.
func TestLargeReservationTriggersWriteBack(t *testing.T) {
	fs := dataDisk(t)
	j, err := journal.Open(journal.Options{FS: fs, Dir: "/data/journal", FileBytes: 1 << 20, FilesMax: 2})
	if err != nil {
		t.Fatal(err)
	}
	if err := j.Recovered(); err != nil {
		t.Fatal(err)
	}
	b, err := NewBuffers(BuffersOptions{DirtyBytesMax: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	l := journaledLog(t, fs, j, b, "topics/p0", 1<<20)
	c := NewCommitter(CommitterOptions{Journal: j, Buffers: b})
	acked := make(chan Offset, 10)
	m := c.Join(l, func(end Offset) { acked <- end })
	mustAppend(t, l, 3)
	m.Dirty()
	<-acked
	before := b.Stats()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	if done, err := b.Reserve(ctx, 60<<10); err != nil {
		t.Errorf("reserve 60 KiB of 64 KiB on an idle node: %v; before %+v, now %+v", err, before, b.Stats())
	} else {
		done()
	}
	m.Leave()
	mustClose(t, l)
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// TestCloseOnFullDiskReleasesJournal deletes a topic while the disk is full, so that closing its
// log fails. The journal must still be recycled.
func TestCloseOnFullDiskReleasesJournal(t *testing.T) {
	fs := vfs.NewFaulty(dataDisk(t))
	j := emptyJournal(t, fs, 16<<10, 2)
	b := testBuffers(t, 0)
	deleted := journaledLog(t, fs, j, b, "topics/gone", 1<<20)
	stays := journaledLog(t, fs, j, b, "topics/stays", 1<<20)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	mg, ms := c.Join(deleted, func(Offset) {}), c.Join(stays, func(Offset) {})
	for range 4 {
		mustAppend(t, deleted, 3)
	}
	mg.Dirty()
	if _, err := c.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	fs.Add(vfs.Fault{Op: vfs.OpWrite, Glob: "*.index", Err: vfs.ErrNoSpace})
	mg.Leave()
	err := deleted.Close()
	t.Logf("close of the deleted topic's log: %v", err)
	if err == nil {
		t.Fatal("Close succeeded, so the test checks nothing")
	}
	if !errors.Is(err, ErrNoSpace) {
		t.Fatal("the error is not ErrNoSpace")
	}
	fs.Clear()
	if err := fs.RemoveAll("/data/topics/gone"); err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		mustAppend(t, stays, 3)
		ms.Dirty()
		if _, err := c.CommitOnce(); err != nil {
			t.Fatalf("commit %d of another log: %v", i, err)
		}
	}
}

// TestCacheDropsChunksOfDeletedSegments checks that the cache list does not accumulate entries of
// deleted segments.
func TestCacheDropsChunksOfDeletedSegments(t *testing.T) {
	l, b := bufferedLog(t)
	for range 500 {
		mustAppend(t, l, 1)
		mustFlush(t, l)
		if err := l.AdvanceStart(l.End()); err != nil {
			t.Fatal(err)
		}
	}
	n := 0
	for c := b.mu.recent.oldest; c != nil; c = c.newer {
		n++
	}
	if n > 50 {
		t.Errorf("%d entries are kept for %d bytes of recent chunks", n, b.Stats().RecentBytes)
	}
}

// TestTruncateDuringEviction truncates a log while another goroutine has evicted its chunks but has
// not yet removed them from the segment.
func TestTruncateDuringEviction(t *testing.T) {
	l, b := bufferedLog(t)
	mustAppend(t, l, 1)
	mustFlush(t, l)
	mustAppend(t, l, 1)
	mustFlush(t, l)
	s := l.set.Load().active()
	b.mu.Lock()
	for _, c := range s.chunks() {
		b.mu.recent.remove(c)
	}
	b.mu.Unlock()
	if err := l.Truncate(0); err != nil {
		t.Fatal(err)
	}
	p := buildBatch(t, 77, 1, 300, 1000)
	if _, _, err := l.Append(p, 1); err != nil {
		t.Fatal(err)
	}
	got, err := l.Read(nil, ReadRequest{Bound: l.End(), MaxBytes: 1 << 20})
	if err != nil || !bytes.Equal(got, p) {
		t.Errorf("read %d of %d bytes, %v", len(got), len(p), err)
	}
}

// TestManySegmentsInOneCommit commits more segments than one journal record can describe.
func TestManySegmentsInOneCommit(t *testing.T) {
	fs := dataDisk(t)
	j := emptyJournal(t, fs, 64<<10, 8)
	b := testBuffers(t, 0)
	l := journaledLog(t, fs, j, b, "topics/AAAAAAAAAAAAAAAAAAAAAA-0/staging", 14)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	m := c.Join(l, func(Offset) {})
	for range 900 {
		mustAppend(t, l, 1)
	}
	m.Dirty()
	if _, err := c.CommitOnce(); err != nil {
		t.Fatal(err)
	}
}

// TestErrFullAfterARelease lets the write-back goroutine release the last full journal file after a
// commit got ErrFull, but before the commit frees space itself.
func TestErrFullAfterARelease(t *testing.T) {
	fs := dataDisk(t)
	j := emptyJournal(t, fs, 16<<10, 2)
	b := testBuffers(t, 0)
	l := journaledLog(t, fs, j, b, "topics/p0", 1<<20)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	c.Join(l, func(Offset) {})
	e := []journal.Entry{{Kind: journal.Inline, Log: "topics/x", End: 1, Payload: [][]byte{make([]byte, 3000)}}}
	var err error
	for err == nil {
		_, err = j.Commit(e)
	}
	if !errors.Is(err, journal.ErrFull) {
		t.Fatal(err)
	}
	for c.writeBackForJournal() { // the write-back goroutine runs first
	}
	err = c.writeJournal(func() error {
		_, err := j.Commit(e)
		return err
	})
	if err != nil {
		t.Errorf("a journal file is free, but the commit returned %v", err)
	}
}

// TestConfirmRetriesOnFullJournal pauses commits while the journal is full. The confirmation must
// be written once a file is released, even without another commit.
func TestConfirmRetriesOnFullJournal(t *testing.T) {
	fs := dataDisk(t)
	j := emptyJournal(t, fs, 16<<10, 2)
	c := NewCommitter(CommitterOptions{
		Manual: true, Journal: j, Buffers: testBuffers(t, 0), Clock: clock.NewManual(time.Unix(1000, 0)),
	})
	e := []journal.Entry{{Kind: journal.Inline, Log: "topics/x", End: 1, Payload: [][]byte{make([]byte, 3000)}}}
	var err error
	for err == nil {
		_, err = j.Commit(e)
	}
	idle := c.newIdleTimer()
	defer idle.stop()
	for range 3 {
		c.confirmIfIdle(idle)
		if !idle.armed || j.Stats().Confirms > 0 {
			t.Fatalf("full: armed %v, %d confirmations", idle.armed, j.Stats().Confirms)
		}
	}
	for c.writeBackForJournal() {
	}
	c.confirmIfIdle(idle)
	if idle.armed || j.Stats().Confirms != 1 {
		t.Errorf("with free space: armed %v, %d confirmations", idle.armed, j.Stats().Confirms)
	}
	c.confirmIfIdle(idle)
	if idle.armed || j.Stats().Confirms != 1 {
		t.Errorf("confirmed already: armed %v, %d confirmations", idle.armed, j.Stats().Confirms)
	}
}

// TestTruncatedTailStaysTruncatedAfterRoll simulates a recovery that truncated a tail and died
// before the sync. The next recovery finds nothing to truncate, and the log rolls. A power failure
// must not restore the tail.
func TestTruncatedTailStaysTruncatedAfterRoll(t *testing.T) {
	fs := dataDisk(t)
	open := func(segmentBytes int64) (*Log, *Committer) {
		j, b := replayedJournal(t, fs), testBuffers(t, 0)
		return journaledLog(t, fs, j, b, "p0", segmentBytes),
			NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	}
	commit := func(l *Log, c *Committer, batches int) {
		m := c.Join(l, func(Offset) {})
		for range batches {
			mustAppend(t, l, 1)
		}
		m.Dirty()
		if _, err := c.CommitOnce(); err != nil {
			t.Fatal(err)
		}
	}
	l, c := open(1 << 20)
	commit(l, c, 20)
	if err := l.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	s := l.set.Load().active()
	size := s.size.Load()
	fs = fs.Crash(1, rand.New(rand.NewPCG(1, 1)))
	f, err := fs.OpenLog(s.path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(copyAt(t, 20, 4, 1), size)
	if err = errors.Join(err, f.SyncData(), f.Truncate(size), f.Close()); err != nil {
		t.Fatal(err)
	}
	l, c = open(size)
	commit(l, c, 1)
	if l.Segments() != 2 {
		t.Fatalf("there are %d segments, so the test shows nothing", l.Segments())
	}
	fs = fs.Crash(0, nil)
	if l, _ = open(size); l.End() != 21 {
		t.Errorf("the log ends at %d", l.End())
	}
}

// TestGarbageAfterSealedSegment recovers a sealed segment that has stale bytes after its end, and
// whose batches are all in the journal.
func TestGarbageAfterSealedSegment(t *testing.T) {
	fs := dataDisk(t)
	j := emptyJournal(t, fs, 64<<10, 2)
	b := testBuffers(t, 0)
	l := journaledLog(t, fs, j, b, "topics/p0", 1000)
	c := NewCommitter(CommitterOptions{Manual: true, Journal: j, Buffers: b})
	var acked Offset
	m := c.Join(l, func(end Offset) { acked = end })
	for range 30 {
		mustAppend(t, l, 1)
	}
	m.Dirty()
	if _, err := c.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	s := l.set.Load().list[0]
	size := s.size.Load()
	fs = fs.Crash(0, nil)
	f, err := fs.OpenLog(s.path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xAB}, int(4096-size)), size); err != nil { // a stale block
		t.Fatal(err)
	}
	j2 := smallJournal(t, fs, 64<<10, 2)
	l2, err := Open("/data/topics/p0", Options{
		FS: fs, Journal: j2, Name: "topics/p0", SegmentBytes: 1000, Buffers: testBuffers(t, 0),
	})
	if err != nil {
		t.Fatalf("acked %d: %v", acked, err)
	}
	if l2.End() < acked {
		t.Fatalf("acked %d, end %d", acked, l2.End())
	}
}
