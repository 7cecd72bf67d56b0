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
	firstPos    int64    // position of the first batch
	chunks      []*chunk // pinned; if not nil, they hold all the bytes that are left
	chunkPos    int64    // position up to which Prepared has returned the chunks' bytes
	window      *window  // holds the bytes that Prepared returned last; may be nil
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
	l.expectConsumer(at.offset)
	return &Extent{
		log: l, seg: s, first: at.offset, firstPos: at.pos, at: at, end: end, truncations: truncations,
	}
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
func (e *Extent) Bytes() int { return int(e.end.pos - max(e.at.pos, e.chunkPos)) }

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
	e.advance(run.at)
	return p[:len(dst)+int(n)], nil
}

// Prepared returns the next bytes without copying them, if they are in memory and known to be
// valid. Otherwise it returns nil, and the caller uses Next. The bytes may end within a batch, and
// the next call then continues it, unless the log was truncated. They must not be changed, and are
// valid until the next call of Prepared or Release.
func (e *Extent) Prepared() []byte {
	e.releaseWindow()
	if e.chunks == nil {
		e.chunks, e.chunkPos = e.seg.acquireChunks(e.at.pos, e.end.pos), e.at.pos
	}
	if e.chunks == nil {
		e.log.readAhead(e.seg, e.at, e.end.pos)
		e.window = e.seg.windowAt(e.at.pos)
	}
	switch {
	case e.log.truncations.Load() != e.truncations:
		return nil
	case e.chunks != nil:
		return e.nextOfChunks()
	case e.window != nil:
		return e.nextOfWindow()
	}
	return nil
}

// nextOfChunks returns the extent's bytes in the next chunk. Their batches were validated before
// they were appended, and have been in memory since.
func (e *Extent) nextOfChunks() []byte {
	from, i := e.chunkPos, chunkAt(e.chunks, e.chunkPos)
	if i+1 < len(e.chunks) {
		e.chunkPos = e.chunks[i+1].from
	} else {
		e.chunkPos = e.end.pos
		e.advance(e.end)
	}
	return e.chunks[i].bytes(from, e.chunkPos)
}

func (e *Extent) nextOfWindow() []byte {
	w, to := e.window, e.window.to
	if e.end.pos < to.pos {
		to = e.end
	}
	p := w.batches[e.at.pos-w.from.pos : to.pos-w.from.pos]
	e.advance(to)
	return p
}

// advance marks the batches up to a boundary as read.
func (e *Extent) advance(to boundary) {
	e.log.expectConsumer(to.offset)
	e.seg.dropWindows(e.at.pos-windowBytes, to.pos)
	e.at = to
}

func (e *Extent) releaseWindow() {
	if e.window != nil {
		e.log.o.Buffers.releaseWindow(e.window)
		e.window = nil
	}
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

// Release unpins the segment. It must be called exactly once. If the whole extent was read, the log
// starts to read the following batches ahead.
func (e *Extent) Release() {
	e.releaseWindow()
	for _, c := range e.chunks {
		c.release()
	}
	if e.Bytes() == 0 && e.log.truncations.Load() == e.truncations {
		// The next extent is about as long. Locating its end needs the header of one more batch.
		e.log.readAhead(e.seg, e.end, e.end.pos+(e.end.pos-e.firstPos)+1)
	}
	e.seg.release()
}
