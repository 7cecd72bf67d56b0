package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// readExtent reads the rest of an extent, and checks that Next preserves the existing content of
// its buffer.
func readExtent(t *testing.T, e *Extent) (all []byte, err error) {
	t.Helper()
	buffer := append(make([]byte, 0, 2*readPieceBytes), "kept"...)
	for e.Bytes() > 0 {
		p, err := e.Next(buffer)
		if !bytes.HasPrefix(p, buffer) || (err != nil) != (len(p) == len(buffer)) {
			t.Fatalf("%d bytes, with error %v", len(p)-len(buffer), err)
		}
		if err != nil {
			return all, err
		}
		for rest := p[len(buffer):]; len(rest) > 0; {
			if _, rest, err = batch.Next(rest); err != nil {
				t.Fatalf("incomplete batch: %v", err)
			}
		}
		all = append(all, p[len(buffer):]...)
	}
	return all, nil
}

// TestExtentMatchesRead checks that an extent returns the same bytes as Read, from memory and from
// the file.
func TestExtentMatchesRead(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	l := mustOpen(t, Options{
		FS: pooled(vfs.NewCrash(1), seed), SegmentBytes: 8 * readPieceBytes, Buffers: testBuffers(t, 0),
	})
	defer mustClose(t, l)
	for written := 0; written < 20*readPieceBytes; {
		n := []int{1, 1, 200, 2000, 60_000, readPieceBytes / 2, 5 * readPieceBytes / 2}[rng.IntN(7)]
		records := 1 + rng.IntN(3)
		b := buildBatch(t, uint64(written), records, (n+rng.IntN(200))/records, 1000)
		if _, _, err := l.Append(b, 1); err != nil {
			t.Fatal(err)
		}
		written += len(b)
		if rng.IntN(10) == 0 {
			mustFlush(t, l)
		}
	}
	for range 200 {
		r := ReadRequest{From: Offset(rng.Int64N(int64(l.End()))), MaxBytes: rng.IntN(6 * readPieceBytes)}
		r.Bound = r.From + Offset(rng.Int64N(int64(l.End())))
		bytesMin := 1 + rng.IntN(2)*rng.IntN(readPieceBytes)
		e := l.Extent(r, bytesMin)
		want, err := l.Read(nil, r)
		if err != nil {
			t.Fatal(err)
		}
		var starts []int64
		wanted := len(want) >= bytesMin
		if wanted {
			starts = batchStarts(t, want)
			set, end := l.set.Load(), lastOffset(want[starts[len(starts)-1]:])+1
			wanted = end < l.endOf(set.list[set.find(r.From)]) ||
				end == l.endOf(set.list[set.find(r.From)]) && end >= min(r.Bound, l.End())
		}
		if (e != nil) != wanted {
			t.Fatalf("%+v: Read gives %d bytes, and the extent of %d or more is %v", r, len(want), bytesMin, e)
		}
		if e == nil {
			continue
		}
		first, end := e.Offsets()
		announced := e.Bytes()
		got, err := readExtent(t, e)
		e.Release()
		if err != nil || !bytes.Equal(got, want) || announced != len(want) {
			t.Fatalf("%+v: %d bytes of %d announced, want %d: %v", r, len(got), announced, len(want), err)
		}
		if first != batch.Batch(want).BaseOffset() || end != lastOffset(want[starts[len(starts)-1]:])+1 {
			t.Fatalf("%+v: offsets %d to %d are not those of the batches", r, first, end)
		}
	}
}

// fillHalves fills the log with eight batches of one key, each about half of readPieceBytes.
func fillHalves(t *testing.T, l *Log, mark string) {
	t.Helper()
	for l.End() < 8 {
		value := fmt.Sprint(l.End(), strings.Repeat(mark, readPieceBytes/2))
		if _, _, err := l.Append(keyed(t, "k", value, 1000), 1); err != nil {
			t.Fatal(err)
		}
	}
	mustFlush(t, l)
}

// TestExtentDetectsCorruption checks that an extent reports the file and position of a corrupt
// batch, and returns none of its bytes.
func TestExtentDetectsCorruption(t *testing.T) {
	t.Parallel()
	for hit := range 8 {
		for _, within := range []int64{7, 8, 10, 16, 1000, readPieceBytes / 2} { // offset, length, magic, records
			fs := vfs.NewCrash(1)
			l := mustOpen(t, Options{FS: fs, SegmentBytes: 64 << 20})
			fillHalves(t, l, "x")
			all := readAll(t, l)
			start := batchStarts(t, all)[hit]
			e := l.Extent(ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}, 1)
			patch(t, fs, segmentName(0), start+within, []byte{all[start+within] ^ 0x10})
			got, err := readExtent(t, e)
			wantCorrupt(t, err, segmentName(0), start)
			if !bytes.HasPrefix(all[:start], got) {
				t.Fatalf("%d bytes were returned, but byte %d is corrupt", len(got), start+within)
			}
			e.Release()
			mustClose(t, l)
		}
	}
}

// TestExtentDetectsTruncation truncates and refills the log at each read of an extent, with valid
// batches at the same positions. The extent must return none of the new bytes.
func TestExtentDetectsTruncation(t *testing.T) {
	t.Parallel()
	for nth := 1; ; nth++ {
		fs := vfs.NewFaulty(vfs.NewCrash(1))
		l := mustOpen(t, Options{FS: fs, SegmentBytes: 64 << 20})
		fillHalves(t, l, "x")
		old := readAll(t, l)
		e := l.Extent(ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}, 1)
		reads := 0
		fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: segmentName(0), Before: func(string) {
			reads++
			if reads != nth {
				return
			}
			if err := l.Truncate(1); err != nil {
				t.Error(err)
			}
			fillHalves(t, l, "y")
		}})
		got, err := readExtent(t, e)
		e.Release()
		fs.Clear()
		mustClose(t, l)
		if reads < nth {
			if nth < 5 || err != nil {
				t.Fatalf("an extent of %d bytes took %d reads: %v", len(old), reads, err)
			}
			return
		}
		if !errors.Is(err, ErrTruncated) || !bytes.HasPrefix(old, got) {
			t.Errorf("truncated before read %d: %d bytes, error %v", nth, len(got), err)
		}
	}
}

// TestExtentOutlivesItsSegment checks that compaction and retention do not affect an existing
// extent.
func TestExtentOutlivesItsSegment(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(l *Log) error{
		"compaction": func(l *Log) error { _, err := compactAll(l); return err },
		"retention":  func(l *Log) error { return l.AdvanceStart(l.End()) },
	} {
		l := mustOpen(t, Options{FS: vfs.NewPool(vfs.NewCrash(1), 1), SegmentBytes: 64 << 20})
		fillHalves(t, l, "x")
		if err := errors.Join(l.Roll(), l.Checkpoint()); err != nil {
			t.Fatal(err)
		}
		old, whole := readAll(t, l), ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}
		e := l.Extent(whole, 1)
		first, err := e.Next(nil)
		if err := errors.Join(err, change(l)); err != nil {
			t.Fatal(err)
		}
		if len(readAll(t, l)) >= len(old) || l.Extent(whole, 1) != nil {
			t.Errorf("%s removed nothing, or Extent did not return nil afterwards", name)
		}
		rest, err := readExtent(t, e)
		if err != nil || !bytes.Equal(append(first, rest...), old) {
			t.Errorf("%s: %d bytes of %d: %v", name, len(first)+len(rest), len(old), err)
		}
		e.Release()
		if n := e.seg.refs.Load(); n != 0 {
			t.Errorf("%s: the segment is still pinned %d times", name, n)
		}
		mustClose(t, l)
	}
}

// TestExtentOpensItsFile creates an extent while the segment's file is closed and its bytes are
// cached. The extent must stay readable after the segment is deleted and the cache is dropped.
func TestExtentOpensItsFile(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, Options{FS: vfs.NewCrash(1), SegmentBytes: 64 << 20, Buffers: testBuffers(t, 16<<20)})
	defer mustClose(t, l)
	fillHalves(t, l, "x")
	if err := errors.Join(l.Roll(), l.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	l.CloseUnused()
	l.CloseUnused()
	old := readAll(t, l)
	e := l.Extent(ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}, 1)
	defer e.Release()
	if err := l.AdvanceStart(l.End()); err != nil {
		t.Fatal(err)
	}
	e.seg.dropChunks()
	if got, err := readExtent(t, e); err != nil || !bytes.Equal(got, old) {
		t.Errorf("%d bytes of %d: %v", len(got), len(old), err)
	}
}
