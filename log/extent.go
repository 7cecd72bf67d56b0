package log

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Extent is whole batches of one segment that are found and not read yet: their length is known
// before their bytes. It pins the segment, so retention and compaction change nothing of it. One
// goroutine uses it, and calls Release.
type Extent struct {
	log         *Log
	seg         *segment
	first       Offset
	at, end     place // what is left
	truncations int64 // of the log, when the batches were found
}

// Extent finds the batches that Read would give. It returns nil where Read has to be called: for
// less than bytesMin, for a first batch beyond MaxBytes, where the next segment may have more, in a
// segment that compaction has thinned, and for all that may be an error.
func (l *Log) Extent(r ReadRequest, bytesMin int) *Extent {
	truncations := l.truncations.Load()
	if r.MaxBytes < bytesMin || truncations%2 == 1 || r.From < l.Start() {
		return nil
	}
	s, err := l.pin(r.From)
	if err != nil {
		return nil
	}
	at, end, ok := l.span(s, r, int64(bytesMin))
	if ok {
		// The headers may have come from memory, and only a file that is open outlives its name.
		_, err = s.file()
	}
	if !ok || err != nil || l.truncations.Load() != truncations {
		s.release()
		return nil
	}
	s.hint.Store(&end)
	return &Extent{log: l, seg: s, first: at.offset, at: at, end: end, truncations: truncations}
}

// span returns where the batches of a request begin and end in a pinned segment.
func (l *Log) span(s *segment, r ReadRequest, bytesMin int64) (at, end place, ok bool) {
	last := l.endOf(s)
	bound := min(r.Bound, last)
	if s.sparse() || r.From >= bound {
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
		end = place{offset: Offset(e.key), pos: int64(e.value)}
	}
	// The entry lies below the bound, so the walk holds it against the header that it names.
	for c := newCursor(s, end, bound); ; end = c.at {
		_, _, more, err := c.next()
		if err != nil {
			return at, end, false
		}
		if !more || c.at.pos > limit || c.at.offset > bound {
			goesOn := end.offset == last && last < min(r.Bound, l.End())
			return at, end, end.pos-at.pos >= max(bytesMin, 1) && !goesOn
		}
	}
}

// Offsets returns the base offset of the first batch, and the offset behind the last one. Each
// between them has a record.
func (e *Extent) Offsets() (first, end Offset) { return e.first, e.end.offset }

// Bytes returns how many bytes are left to be read.
func (e *Extent) Bytes() int { return int(e.end.pos - e.at.pos) }

// Next appends the next batches to dst, whole and checked as by Read: one at least, and few enough
// to be in the processor's cache. After an error, which is ErrTruncated if the log was cut since
// the batches were found, it returns dst as it was.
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

// read reads a piece, and the rest of the batch in which that ends, so that nothing is read twice.
// Only for a first batch does dst grow by more than the piece.
func (e *Extent) read(run *batchRun, dst []byte) ([]byte, error) {
	p, err := run.read(dst, min(readPieceBytes, e.end.pos-e.at.pos))
	if err != nil {
		return dst, err
	}
	whole := len(dst) + int(run.at.pos-e.at.pos)
	begun := batch.Batch(p[whole:])
	if len(begun) < batch.HeaderBytes {
		return p, nil
	}
	missing := begun.Length() - len(begun)
	if missing <= 0 || run.at.pos+int64(begun.Length()) > e.end.pos ||
		whole > len(dst) && missing > cap(p)-len(p) {
		return p, nil
	}
	p, err = e.log.readAt(e.seg, p, place{pos: run.at.pos + int64(len(begun))}, int64(missing))
	if err != nil {
		return dst, err
	}
	if _, err := run.check(p[whole:]); err != nil {
		return dst, e.seg.corrupt(run.at.pos, err)
	}
	return p, nil
}

// Release lets go of the segment. It is called once.
func (e *Extent) Release() { e.seg.release() }
