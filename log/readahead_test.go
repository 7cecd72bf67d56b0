package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// consumedLog returns a log that reads ahead, but has no goroutines.
func consumedLog(t *testing.T, fs vfs.FS, o BuffersOptions) (*Log, *Buffers) {
	t.Helper()
	b, err := NewBuffers(o)
	if err != nil {
		t.Fatal(err)
	}
	b.serveConsumers()
	l := mustOpen(t, Options{FS: fs, Buffers: b, SegmentBytes: 12 << 20})
	t.Cleanup(func() {
		mustClose(t, l)
		loadQueued(b)
		if s := b.Stats(); s.RecentBytes != 0 || s.DirtyBytes != 0 {
			t.Errorf("memory is still in use after Close: %+v", s)
		}
	})
	return l, b
}

// loadQueued does the work of loadLoop.
func loadQueued(b *Buffers) {
	for len(b.toLoad) > 0 {
		w := <-b.toLoad
		w.load()
		b.releaseWindow(w)
	}
}

const testBatchBytes = 200_000

// appendLarge appends n batches of one record, and returns their bytes.
func appendLarge(t *testing.T, l *Log, n int, mark string) (all []byte) {
	t.Helper()
	for range n {
		b := keyed(t, "k", fmt.Sprintf("%06d", l.End())+strings.Repeat(mark, testBatchBytes), 1000)
		if _, _, err := l.Append(b, 1); err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

// fetch reads as a Fetch request does. It returns how many bytes needed no copy.
func fetch(t *testing.T, l *Log, from Offset, maxBytes int) (got []byte, prepared int, err error) {
	r := ReadRequest{From: from, Bound: l.End(), MaxBytes: maxBytes, MinOne: true, Consumer: true}
	e := l.Extent(r, readPieceBytes)
	if e == nil {
		got, err = l.Read(nil, r)
		return got, 0, err
	}
	defer e.Release()
	announced := e.Bytes()
	for e.Bytes() > 0 && err == nil {
		p := e.Prepared()
		if got, prepared = append(got, p...), prepared+len(p); p == nil {
			got, err = e.Next(got)
		}
	}
	if err == nil && len(got) != announced {
		t.Errorf("an extent of %d bytes returned %d", announced, len(got))
	}
	return got, prepared, err
}

func offsetAfter(t *testing.T, batches []byte) Offset {
	starts := batchStarts(t, batches)
	return lastOffset(batches[starts[len(starts)-1]:]) + 1
}

// TestReadAheadPreparesTheNextFetch checks that a lagging consumer waits for no read of the segment,
// and that each byte is read about once.
func TestReadAheadPreparesTheNextFetch(t *testing.T) {
	t.Parallel()
	for _, maxBytes := range []int{300_000, 1 << 20, 3 << 20} {
		fs := vfs.NewFaulty(vfs.NewCrash(1))
		l, b := consumedLog(t, fs, BuffersOptions{RecentBytesMax: 1})
		want := appendLarge(t, l, 55, "x")
		mustFlush(t, l)
		read := func() int64 { return fs.BytesReadUnder(segmentName(0)) }
		for at, from := 0, Offset(0); at+maxBytes+windowBytes < len(want); {
			before := read()
			got, prepared, err := fetch(t, l, from, maxBytes)
			if err != nil || !bytes.HasPrefix(want[at:], got) {
				t.Fatalf("fetch of %d bytes at offset %d: wrong bytes, or %v", maxBytes, from, err)
			}
			if at > 0 && (read() > before || maxBytes > readPieceBytes && prepared != len(got)) {
				t.Errorf("fetch of %d bytes at offset %d read %d bytes of the file, and copied %d", maxBytes, from,
					read()-before, len(got)-prepared)
			}
			at, from = at+len(got), offsetAfter(t, got)
			loadQueued(b)
		}
		if read() > int64(len(want))*11/10 {
			t.Errorf("fetches of %d bytes read %d bytes of a file of %d", maxBytes, read(), len(want))
		}
	}
}

// TestReadAheadServesNoCorruptByte checks that a consumer gets the error for the corrupt batch, and
// only bytes before that batch.
func TestReadAheadServesNoCorruptByte(t *testing.T) {
	t.Parallel()
	for _, maxBytes := range []int{300_000, 2 << 20} {
		for _, hit := range []int{11, 15, 20} {
			fs := vfs.NewCrash(1)
			l, b := consumedLog(t, fs, BuffersOptions{RecentBytesMax: 1})
			want := appendLarge(t, l, 30, "x")
			mustFlush(t, l)
			start := batchStarts(t, want)[hit]
			patch(t, fs, segmentName(0), start+1000, []byte("y"))
			var all, got []byte
			var err error
			for from := Offset(0); err == nil && from < l.End(); loadQueued(b) {
				got, _, err = fetch(t, l, from, maxBytes)
				if all = append(all, got...); err == nil {
					from = offsetAfter(t, got)
				}
			}
			wantCorrupt(t, err, segmentName(0), start)
			if !bytes.HasPrefix(want[:start], all) {
				t.Errorf("%d bytes were served, but the batch at byte %d is corrupt", len(all), start)
			}
		}
	}
}

// TestReadAheadEndsWithATruncation replaces batches that were read ahead by valid ones at the same
// positions.
func TestReadAheadEndsWithATruncation(t *testing.T) {
	t.Parallel()
	l, b := consumedLog(t, vfs.NewCrash(1), BuffersOptions{RecentBytesMax: 1})
	appendLarge(t, l, 30, "x")
	mustFlush(t, l)
	got, _, err := fetch(t, l, 0, 1<<20)
	loadQueued(b)
	next := offsetAfter(t, got)
	if err := errors.Join(err, l.Truncate(next)); err != nil {
		t.Fatal(err)
	}
	want := appendLarge(t, l, 25, "y")
	l.expectConsumer(0) // so that the new chunks leave memory
	mustFlush(t, l)
	if got, _, err = fetch(t, l, next, 1<<20); err != nil || !bytes.HasPrefix(want, got) {
		t.Errorf("a fetch after the truncation returned other bytes than the log has, or %v", err)
	}
}

// TestTruncationEndsAnExtentInChunks checks that an extent does not continue in the new history after
// it has returned part of a batch.
func TestTruncationEndsAnExtentInChunks(t *testing.T) {
	t.Parallel()
	l, _ := consumedLog(t, vfs.NewCrash(1), BuffersOptions{})
	old := appendLarge(t, l, 10, "x")
	e := l.Extent(ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}, 1)
	defer e.Release()
	first := e.Prepared()
	if err := l.Truncate(0); err != nil {
		t.Fatal(err)
	}
	appendLarge(t, l, 10, "y")
	if len(first) == 0 || !bytes.HasPrefix(old, first) {
		t.Errorf("the %d bytes that were returned before the truncation have changed", len(first))
	}
	if p := e.Prepared(); p != nil {
		t.Errorf("%d bytes were returned after the truncation", len(p))
	}
	if _, err := e.Next(nil); !errors.Is(err, ErrTruncated) {
		t.Errorf("Next returned %v", err)
	}
}

// TestALargeCommitWaitsForItsConsumer checks that the cache exceeds its own limit only for a consumer,
// only within ConsumerBytesMax, and only for as long as the consumer reads.
func TestALargeCommitWaitsForItsConsumer(t *testing.T) {
	t.Parallel()
	const recent, forConsumers = 1 << 20, 6 << 20
	fs := vfs.NewFaulty(vfs.NewCrash(1))
	l, b := consumedLog(t, fs, BuffersOptions{RecentBytesMax: recent, ConsumerBytesMax: forConsumers})
	commit := func(batches int, cachedMax int64) (from Offset, want []byte) {
		t.Helper()
		from, want = l.End(), appendLarge(t, l, batches, "x")
		mustFlush(t, l)
		if n := b.Stats().RecentBytes; n > cachedMax {
			t.Errorf("%d bytes are cached, want at most %d", n, cachedMax)
		}
		return from, want
	}
	commit(12, recent)
	if _, _, err := fetch(t, l, l.End(), 1<<20); err != nil {
		t.Fatal(err)
	}
	from, want := commit(15, recent+forConsumers)
	before := fs.BytesReadUnder(segmentName(0))
	got, prepared, err := fetch(t, l, from, 1<<30)
	if err != nil || !bytes.Equal(got, want) || prepared != len(want) || fs.BytesReadUnder(segmentName(0)) > before {
		t.Errorf("%d of %d bytes were served from memory: %v", prepared, len(want), err)
	}
	commit(50, recent+forConsumers)
	if !b.expire() || b.expire() || b.Stats().RecentBytes > recent {
		t.Errorf("%d bytes are cached for a consumer that has stopped", b.Stats().RecentBytes)
	}
}

// TestReadAheadIsBounded starts more consumers than there are windows, and then abandons them.
func TestReadAheadIsBounded(t *testing.T) {
	t.Parallel()
	const limit = 2 * windowBytes
	l, b := consumedLog(t, vfs.NewCrash(1), BuffersOptions{RecentBytesMax: 1, ConsumerBytesMax: limit})
	appendLarge(t, l, 55, "x")
	mustFlush(t, l)
	for from := Offset(0); from <= 40; from += 20 {
		if _, _, err := fetch(t, l, from, 1<<20); err != nil {
			t.Fatal(err)
		}
		loadQueued(b)
		if b.Stats().RecentBytes > limit {
			t.Fatalf("%d bytes were read ahead", b.Stats().RecentBytes)
		}
	}
	// The calls mark the windows as idle, drop them, and free their memory.
	for call, want := range []bool{true, true, false} {
		if isHeld := b.expire(); isHeld != want {
			t.Errorf("call %d of expire returned %v", call+1, isHeld)
		}
	}
	if b.Stats().RecentBytes > 0 || len(b.mu.spare) > 0 {
		t.Errorf("%d bytes and %d spare windows remain", b.Stats().RecentBytes, len(b.mu.spare))
	}
}

// TestLaterConsumersShareThePageCache checks that a range gets windows, which bypass the page cache,
// only once.
func TestLaterConsumersShareThePageCache(t *testing.T) {
	t.Parallel()
	l, b := consumedLog(t, vfs.NewCrash(1), BuffersOptions{RecentBytesMax: 1})
	want := appendLarge(t, l, 40, "x")
	mustFlush(t, l)
	for consumer := range 2 {
		var all []byte
		fromWindows := 0
		for from := Offset(0); from < l.End(); loadQueued(b) {
			got, prepared, err := fetch(t, l, from, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			all, from, fromWindows = append(all, got...), offsetAfter(t, got), fromWindows+prepared
		}
		if !bytes.Equal(all, want) || (fromWindows > 0) != (consumer == 0) {
			t.Errorf("consumer %d got %d of %d bytes, %d of them from windows", consumer, len(all), len(want), fromWindows)
		}
	}
}

// TestConcurrentConsumersGetTheLog runs consumers with random fetch sizes beside appends, loaders and
// expiry, on the real file system.
func TestConcurrentConsumersGetTheLog(t *testing.T) {
	seeds.Long(t)
	t.Parallel()
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	b, err := NewBuffers(BuffersOptions{RecentBytesMax: 1 << 20, ConsumerBytesMax: 4 * windowBytes})
	if err != nil {
		t.Fatal(err)
	}
	b.serveConsumers()
	l, err := Open(t.TempDir(), Options{
		FS: vfs.OS(), Buffers: b, SegmentBytes: 7 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, l)
	stop := make(chan struct{})
	var loaders, consumers sync.WaitGroup
	for range windowLoaders {
		loaders.Go(func() { b.loadLoop(stop) })
	}
	defer loaders.Wait()
	defer close(stop)
	var want []byte
	got := make([][]byte, 3)
	next := make([]Offset, len(got))
	rng := rand.New(rand.NewPCG(seed, 0))
	for round := range 8 {
		end := l.End()
		for i := range got {
			consumers.Go(func() {
				for rng := rand.New(rand.NewPCG(seed, uint64(10*round+i))); next[i] < end; {
					p, _, err := fetch(t, l, next[i], rng.IntN(5<<20))
					if err != nil {
						t.Error(err)
						return
					}
					got[i], next[i] = append(got[i], p...), offsetAfter(t, p)
					if rng.IntN(5) == 0 {
						b.expire()
					}
				}
			})
		}
		for written := 0; written < 4<<20 && round < 7; {
			p := buildBatch(t, uint64(len(want)), 1, []int{1, 3000, 60_000, 900_000, 2_200_000}[rng.IntN(5)], 1000)
			if _, _, err := l.Append(p, 1); err != nil {
				t.Error(err)
			}
			if want, written = append(want, p...), written+len(p); rng.IntN(3) == 0 {
				mustFlush(t, l)
			}
		}
		consumers.Wait()
	}
	for i := range got {
		if !bytes.Equal(got[i], want) {
			t.Errorf("consumer %d got %d bytes that are not the %d of the log", i, len(got[i]), len(want))
		}
	}
}

// TestWindowsEndWithTheirSegment removes a segment while one extent holds a window of it, and other
// windows are still queued.
func TestWindowsEndWithTheirSegment(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(l *Log) error{
		"compaction": func(l *Log) error { _, err := compactAll(l); return err },
		"retention":  func(l *Log) error { return l.AdvanceStart(l.End()) },
	} {
		l, b := consumedLog(t, vfs.NewCrash(1), BuffersOptions{RecentBytesMax: 1})
		want := appendLarge(t, l, 40, "x")
		if err := errors.Join(l.Roll(), l.Checkpoint()); err != nil {
			t.Fatal(err)
		}
		e := l.Extent(ReadRequest{Bound: l.End(), MaxBytes: 5 << 20}, 1)
		first := e.Prepared()
		if err := change(l); err != nil {
			t.Fatal(err)
		}
		if len(first) == 0 || !bytes.HasPrefix(want, first) || len(readAll(t, l)) > 2*testBatchBytes {
			t.Errorf("%s changed the %d bytes in use, or the log still serves removed batches", name, len(first))
		}
		e.Release()
		loadQueued(b)
		if b.Stats().RecentBytes > 0 || e.seg.refs.Load() > 0 {
			t.Errorf("after %s, %d bytes are held, or the segment is pinned", name, b.Stats().RecentBytes)
		}
	}
}
