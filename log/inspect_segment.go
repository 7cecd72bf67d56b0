package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// SegmentInspection holds the options and callbacks of InspectSegment.
type SegmentInspection struct {
	FS vfs.FS
	// From is the byte at which to begin, a batch boundary; 0 is the beginning of the file.
	From int64
	// FromOffset is the offset of the batch at From. It is ignored if From is 0.
	FromOffset Offset
	// OnBatch is called for each intact batch in order. Its error ends the inspection.
	OnBatch func(b BatchAt) error
	// OnCorruption is called for each corrupt byte range. Intact batches may follow the range. An
	// error from the callback ends the inspection.
	OnCorruption func(c SegmentCorruption) error
}

// SegmentCorruption is a byte range of a segment that does not hold the expected batches.
type SegmentCorruption struct {
	File     string
	Position int64  // Position is the first byte.
	Until    int64  // Until is where the next intact batch begins, or the file ends.
	Offset   Offset // Offset is the first offset that cannot be read.
	Next     Offset // Next is the offset of the next intact batch, or NoOffset if there is none.
	Err      error  // Err describes the corruption at Position.
}

// SegmentSummary is the result of InspectSegment.
type SegmentSummary struct {
	Path     string
	Base     Offset // Base is the base offset in the file name.
	End      Offset // End is the offset after the last intact batch.
	EndPos   int64  // EndPos is the position after the last intact batch.
	Bytes    int64  // Bytes is the file's length.
	Batches  int64
	Records  int64
	MaxTime  UnixMs // MaxTime is the greatest timestamp, or -1.
	ZeroTail int64  // ZeroTail is how many zeros follow the last batch.
}

// InspectSegment validates every batch of a segment file from o.From on. After a corrupt range it
// continues with the next intact batch.
func InspectSegment(path string, o SegmentInspection) (SegmentSummary, error) {
	s, f, err := openInspectedSegment(o.FS, path)
	if err != nil {
		return SegmentSummary{Path: path}, err
	}
	defer s.release()
	w := &segmentWalker{
		o: &o, seg: s, file: f, next: s.base,
		sum: SegmentSummary{Path: path, Base: s.base, End: s.base, Bytes: f.size, MaxTime: noTime},
	}
	w.sc = scanner{seg: s, size: f.size}
	if o.From > 0 {
		w.sc.pos, w.next = o.From, o.FromOffset
		w.sum.End, w.sum.EndPos = w.next, o.From
	}
	for more := true; more; {
		if more, err = w.step(); err != nil {
			return w.sum, err
		}
	}
	return w.sum, nil
}

// segmentWalker is the state of one InspectSegment call.
type segmentWalker struct {
	o    *SegmentInspection
	seg  *segment
	file *inspectedFile
	sc   scanner
	next Offset // expected offset of the next batch
	sum  SegmentSummary
}

// step processes one batch or one corrupt range.
func (w *segmentWalker) step() (more bool, err error) {
	at := w.sc.pos
	b, err := w.sc.next()
	if err == nil {
		err = checkBatch(w.seg, b, w.next)
	}
	switch {
	case err == nil:
		return true, w.accept(b, at)
	case errors.Is(err, io.EOF):
		return false, nil
	}
	if errors.As(err, new(*readError)) {
		return w.skipCorruption(at, err)
	}
	// Zeros in an extent are not a tail: a shared file has lost those bytes.
	extents := w.seg.extents.Load()
	if found, _ := extents.Find(at, at+1); len(found) == 0 { // A failure shows in onlyZeros.
		zero, zeroErr := onlyZeros(w.seg, w.file, at)
		if zeroErr == nil && zero {
			w.sum.ZeroTail = w.sum.Bytes - at
			return false, nil
		}
	}
	return w.skipCorruption(at, extents.Explain(at, err))
}

func (w *segmentWalker) accept(b batch.Batch, at int64) error {
	w.next = b.LastOffset() + 1
	w.sum.End, w.sum.EndPos = w.next, at+int64(len(b))
	w.sum.Batches++
	w.sum.Records += int64(b.Count())
	w.sum.MaxTime = max(w.sum.MaxTime, b.MaxTimestamp())
	if w.o.OnBatch == nil {
		return nil
	}
	return w.o.OnBatch(BatchAt{File: w.sum.Path, Position: at, Batch: b})
}

// skipCorruption reports the corrupt range that starts at position at, and moves past it.
func (w *segmentWalker) skipCorruption(at int64, cause error) (more bool, err error) {
	c := SegmentCorruption{
		File: w.sum.Path, Position: at, Until: w.sum.Bytes, Offset: w.next, Next: noOffset, Err: cause,
	}
	if pos, next, ok := w.resync(at); ok {
		c.Until, c.Next = pos, next
		w.sc = scanner{seg: w.seg, size: w.file.size, pos: pos}
		w.next, more = next, true
	}
	if w.o.OnCorruption != nil {
		err = w.o.OnCorruption(c)
	}
	return more, err
}

// resync finds the next intact batch after a corrupt one. It tries the corrupt batch's length field
// before it searches, because a search could match a batch embedded in a record value.
func (w *segmentWalker) resync(at int64) (int64, Offset, bool) {
	from := at + 1
	var header [batch.HeaderBytes]byte
	if at+batch.HeaderBytes <= w.sum.Bytes &&
		readFull(w.seg, header[:], at) == nil {
		n := int64(batch.Batch(header[:]).Length())
		if next := at + n; n >= batch.HeaderBytes && next < w.sum.Bytes {
			if base, ok := w.intactAt(next); ok {
				return next, base, true
			}
		}
	}
	pos, found, err := findBatch(w.seg, from, w.next)
	if err != nil || !found {
		return 0, 0, false
	}
	base, ok := w.intactAt(pos)
	return pos, base, ok
}

// intactAt returns the base offset of the batch at pos, and whether an intact batch starts there.
func (w *segmentWalker) intactAt(pos int64) (Offset, bool) {
	sc := scanner{seg: w.seg, size: w.file.size, pos: pos}
	b, err := sc.next()
	if err != nil || batch.CheckStored(b) != nil || b.BaseOffset() < w.next {
		return 0, false
	}
	return b.BaseOffset(), true
}

// Finding converts c to a Finding with the given severity.
func (c SegmentCorruption) Finding(sev Severity) Finding {
	return Finding{Severity: sev, File: c.File, Position: c.Position, Err: c.error()}
}

// error describes the corruption and the affected offsets.
func (c SegmentCorruption) error() error {
	if c.Next == noOffset {
		return fmt.Errorf(
			"%w; no intact batch follows up to byte %d, so offsets from %d on cannot be read",
			c.Err, c.Until, c.Offset)
	}
	if c.Next == c.Offset {
		return fmt.Errorf("%w; the batch of offset %d begins at byte %d instead", c.Err, c.Next,
			c.Until)
	}
	return fmt.Errorf("%w; %d bytes with offsets %d to %d cannot be read", c.Err, c.Until-c.Position,
		c.Offset, c.Next-1)
}
