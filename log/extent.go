package log

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Extent is a range of complete batches in one segment that has been located but not yet read. It
// lets a caller learn the length first and then stream the bytes. It pins the segment, so retention
// and compaction do not affect it. An Extent is not safe for concurrent use, and must be released
// with Release.
type Extent struct {
	log         *Log
	seg         *segment
	first       Offset
	at, end     boundary // the unread range
	truncations int64    // value of Log.truncations when the extent was created
}

// Extent locates the batches that Read would return for r. It returns nil, and the caller must use
// Read instead, if:
//   - the result is smaller than bytesMin;
//   - the first batch exceeds MaxBytes;
//   - the result may continue in the next segment;
//   - the segment may have compaction gaps; or
//   - any error occurs.
func (l *Log) Extent(r ReadRequest, bytesMin int) *Extent {
	// The counter is odd while a truncation is in progress.
	truncations := l.truncations.Load()
	if r.MaxBytes < bytesMin || truncations%2 == 1 || r.From < l.Start() {
		return nil
	}
	s, err := l.pin(r.From)
	if err != nil {
		return nil
	}
	at, end, ok := l.extentBounds(s, r, int64(bytesMin))
	if ok {
		// Open the file now, because only an open file stays readable after its deletion. The headers may
		// have come from memory, so it may still be closed.
		_, err = s.file()
	}
	if !ok || err != nil || l.truncations.Load() != truncations {
		s.release()
		return nil
	}
	s.hint.Store(&end)
	return &Extent{log: l, seg: s, first: at.offset, at: at, end: end, truncations: truncations}
}

// extentBounds returns the start and end of the requested batches in a pinned segment. ok is false
// if an Extent cannot serve the request.
func (l *Log) extentBounds(s *segment, r ReadRequest, bytesMin int64) (at, end boundary, ok bool) {
	last := l.endOf(s)
	bound := min(r.Bound, last)
	if s.mayHaveGaps() || r.From >= bound {
		return at, end, false
	}
	at, err := l.locate(s, r.From, last)
	if err != nil || s.size.Load()-at.pos < bytesMin {
		return at, end, false
	}
	limit := at.pos + int64(r.MaxBytes)
	_, e, err := s.index.search(func(e entry) bool {
		return e.key >= int64(bound) || int64(e.value) > limit
	})
	if err != nil {
		return at, end, false
	}
	if end = at; int64(e.value) > at.pos {
		end = boundary{offset: Offset(e.key), pos: int64(e.value)}
	}
	// The index entry is below the bound, so the cursor validates it against the header that it points
	// to.
	for c := newCursor(s, end, bound); ; end = c.at {
		_, _, more, err := c.next()
		if err != nil {
			return at, end, false
		}
		if !more || c.at.pos > limit || c.at.offset > bound {
			continues := end.offset == last && last < min(r.Bound, l.End())
			return at, end, end.pos-at.pos >= max(bytesMin, 1) && !continues
		}
	}
}

// Offsets returns the base offset of the first batch and the offset after the last batch. The range
// has no gaps.
func (e *Extent) Offsets() (first, end Offset) { return e.first, e.end.offset }

// Bytes returns how many bytes are left to be read.
func (e *Extent) Bytes() int { return int(e.end.pos - e.at.pos) }

// Next appends at least one complete batch to dst, validated as in Read. It reads few enough bytes
// to stay in the CPU cache. On error it returns dst unchanged. The error is ErrTruncated if the log
// was truncated after the extent was created.
func (e *Extent) Next(dst []byte) ([]byte, error) {
	run := batchRun{seg: e.seg, at: e.at, bound: e.end.offset, epochs: e.log.epochsToCheck()}
	p, err := e.read(&run, dst)
	if e.log.truncations.Load() != e.truncations {
		return dst, fmt.Errorf("read %s at byte %d: %w", e.seg.path, e.at.pos, ErrTruncated)
	}
	if err != nil {
		return dst, err
	}
	n := run.at.pos - e.at.pos
	if n == 0 {
		return dst, e.seg.corrupt(e.at.pos, fmt.Errorf("%w: no batch ends by byte %d, offset %d",
			batch.ErrCorrupt, e.end.pos, e.end.offset))
	}
	e.at = run.at
	e.log.counters.readBytes.Add(n)
	return p[:len(dst)+int(n)], nil
}

// read reads up to readPieceBytes and then completes the last batch, so that no bytes are read
// twice. It reallocates dst to complete a batch only if that is the first batch.
func (e *Extent) read(run *batchRun, dst []byte) ([]byte, error) {
	p, err := run.read(dst, min(readPieceBytes, e.end.pos-e.at.pos))
	if err != nil {
		return dst, err
	}
	validEnd := len(dst) + int(run.at.pos-e.at.pos)
	partial := batch.Batch(p[validEnd:])
	if len(partial) < batch.HeaderBytes {
		return p, nil
	}
	missing := partial.Length() - len(partial)
	if missing <= 0 || run.at.pos+int64(partial.Length()) > e.end.pos ||
		validEnd > len(dst) && missing > cap(p)-len(p) {
		return p, nil
	}
	p, err = e.log.readAt(e.seg, p, boundary{pos: run.at.pos + int64(len(partial))}, int64(missing))
	if err != nil {
		return dst, err
	}
	if _, err := run.check(p[validEnd:]); err != nil {
		return dst, e.seg.corrupt(run.at.pos, err)
	}
	return p, nil
}

// Release unpins the segment. It must be called exactly once.
func (e *Extent) Release() { e.seg.release() }
