package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A cursor adapts its read size between these bounds. One read covers many small batches, and the
// bodies of large batches are skipped.
const (
	cursorReadMin = 512
	cursorReadMax = 64 << 10
)

// cursor iterates over the batch headers of one segment, and reads as little record data as it can.
type cursor struct {
	seg *segment

	at   boundary // start of the next batch
	end  Offset   // where the walk ends
	size int64    // bytes of the segment that may be read

	window    []byte // bytes of the file from windowPos on
	windowPos int64
	readBytes int // size of the next read; see resize
}

// newCursor returns a cursor over [at, end) of a pinned segment. end must have been loaded before
// the call, so that the segment's size covers it.
func newCursor(s *segment, at boundary, end Offset) *cursor {
	return &cursor{
		seg: s, at: at, end: end, size: s.size.Load(), readBytes: cursorReadMin,
	}
}

// next returns the next batch header and its boundary. The header is valid until the next call.
// at.offset is the end of the previous batch, which in a compacted segment may be below this
// batch's base offset. ok is false at the end.
func (c *cursor) next() (h batch.Batch, at boundary, ok bool, err error) {
	if c.at.offset >= c.end {
		return nil, c.at, false, nil
	}
	h, err = c.read(c.at.pos)
	if err == nil {
		err = checkHeader(c.seg, h, c.at, c.size)
	}
	if err != nil {
		return nil, c.at, false, c.fail(err)
	}
	if h.BaseOffset() >= c.end { // possible only after a compaction gap
		return nil, c.at, false, nil
	}
	at = c.at
	c.at = boundary{offset: h.LastOffset() + 1, pos: at.pos + int64(h.Length())}
	return h, at, true, nil
}

// fail wraps err in a CorruptError, unless it is an I/O error, which says nothing about the stored
// bytes.
func (c *cursor) fail(err error) error {
	if errors.As(err, new(*readError)) {
		return err
	}
	return c.seg.corrupt(c.at.pos, err)
}

// read returns the header bytes at pos.
func (c *cursor) read(pos int64) (batch.Batch, error) {
	rel := pos - c.windowPos
	if len(c.window) == 0 || rel < 0 || rel+batch.HeaderBytes > int64(len(c.window)) {
		c.resize(rel)
		n := min(int64(c.readBytes), c.size-pos)
		if n < batch.HeaderBytes {
			return nil, fmt.Errorf("%w: the segment ends within a header", batch.ErrShort)
		}
		if int64(cap(c.window)) < n {
			c.window = make([]byte, n)
		}
		c.window = c.window[:n]
		if err := readFull(c.seg, c.window, pos); err != nil {
			c.window = c.window[:0]
			return nil, err
		}
		c.windowPos, rel = pos, 0
	}
	return batch.Batch(c.window[rel : rel+batch.HeaderBytes]), nil
}

// resize doubles the read size if the next header starts within or right after the previous read,
// and resets it after skipping a large batch. rel is the header's position relative to the window.
func (c *cursor) resize(rel int64) {
	if len(c.window) == 0 {
		return
	}
	if rel <= int64(len(c.window)) {
		c.readBytes = min(2*c.readBytes, cursorReadMax)
		return
	}
	c.readBytes = cursorReadMin
}

// readError is an I/O error from a read, as opposed to corrupt data.
type readError struct{ err error }

func (e *readError) Error() string { return e.err.Error() }

// Unwrap returns ErrUnreadable and the underlying error. It omits ErrUnreadable if retention, a
// truncation or Close made the file unavailable, because the disk is not at fault then.
func (e *readError) Unwrap() []error {
	if errors.Is(e.err, ErrOffsetOutOfRange) || errors.Is(e.err, ErrClosed) {
		return []error{e.err}
	}
	return []error{ErrUnreadable, e.err}
}

// readFull fills p from position pos of s. It returns batch.ErrShort if the file ends early, and a
// readError for any other error.
func readFull(s *segment, p []byte, pos int64) error {
	n, err := s.readAt(p, pos)
	if n == len(p) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: the file ends at byte %d", batch.ErrShort, pos+int64(n))
	}
	return &readError{fmt.Errorf("read segment %s at byte %d: %w", s.path, pos, err)}
}

// checkHeader verifies that h is a valid header for boundary at in a segment of the given size. It
// cannot check the CRC.
func checkHeader(s *segment, h batch.Batch, at boundary, size int64) error {
	switch n := int64(h.Length()); {
	case h.Magic() != 2:
		return fmt.Errorf("%w: magic is %d", batch.ErrMagic, h.Magic())
	case n < batch.HeaderBytes:
		return fmt.Errorf("%w: length is %d", batch.ErrCorrupt, n)
	case at.pos+n > size:
		return fmt.Errorf("%w: length is %d, the segment has %d bytes left", batch.ErrShort, n,
			size-at.pos)
	case h.LastOffsetDelta() < 0:
		return fmt.Errorf("%w: last offset delta is %d", batch.ErrCorrupt, h.LastOffsetDelta())
	}
	return s.checkNext(h, at.offset)
}

// scanner reads complete batches sequentially through a buffer.
type scanner struct {
	seg  *segment
	pos  int64 // position of the next batch
	size int64 // position at which the scan ends
	buf  []byte
	lo   int // buf[lo:hi] are the bytes at pos
	hi   int
	try  tryRead // optional
}

// tryRead fills p in a special way, or returns false to have it read in the usual one.
type tryRead func(s *segment, p []byte, pos int64) bool

// A scanner's reads grow by the factor scanGrowth from scanFirstBytes to scanBlockBytes, because
// many scans need only one batch. The buffer grows beyond that only for a larger batch.
const scanFirstBytes, scanGrowth, scanBlockBytes = 16 << 10, 4, 1 << 20

// next returns the batch at s.pos and advances past it. It returns io.EOF at the end. It checks the
// length of the batch, but not the CRC. The batch is valid until the next call.
func (s *scanner) next() (batch.Batch, error) {
	if s.pos >= s.size {
		return nil, io.EOF
	}
	if err := s.fill(batch.HeaderBytes); err != nil {
		return nil, err
	}
	n := int64(batch.Batch(s.buf[s.lo:s.hi]).Length())
	if n < batch.HeaderBytes {
		return nil, fmt.Errorf("%w: length is %d", batch.ErrCorrupt, n)
	}
	if s.pos+n > s.size {
		return nil, fmt.Errorf("%w: length is %d, the file has %d bytes left", batch.ErrShort, n,
			s.size-s.pos)
	}
	if err := s.fill(int(n)); err != nil {
		return nil, err
	}
	b := batch.Batch(s.buf[s.lo : s.lo+int(n) : s.lo+int(n)])
	s.lo += int(n)
	s.pos += n
	return b, nil
}

// fill buffers at least n bytes from s.pos. The buffer never grows beyond the rest of the file,
// even if n comes from a corrupt length field.
func (s *scanner) fill(n int) error {
	if s.hi-s.lo >= n {
		return nil
	}
	if s.size-s.pos < int64(n) {
		return fmt.Errorf("%w: the file ends within a header", batch.ErrShort)
	}
	block := min(max(scanFirstBytes, scanGrowth*int64(cap(s.buf))), scanBlockBytes, s.size-s.pos)
	if size := max(n, int(block)); size > cap(s.buf) {
		grown := make([]byte, size)
		copy(grown, s.buf[s.lo:s.hi])
		s.buf = grown
	} else {
		copy(s.buf, s.buf[s.lo:s.hi])
	}
	s.hi, s.lo = s.hi-s.lo, 0
	s.buf = s.buf[:cap(s.buf)]
	want := min(int64(len(s.buf)-s.hi), s.size-s.pos-int64(s.hi))
	p := s.buf[s.hi : s.hi+int(want)]
	if at := s.pos + int64(s.hi); s.try == nil || !s.try(s.seg, p, at) {
		if err := readFull(s.seg, p, at); err != nil {
			return err
		}
	}
	s.hi += int(want)
	return nil
}
