package log

import (
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Batches calls fn in order for every batch that contains an offset in [from, to), after checking
// its CRC. The batch is valid only during the call. An error from fn stops the scan and is
// returned. The range is clamped to the log's end. A concurrent Truncate must not remove any part
// of it.
func (l *Log) Batches(from, to Offset, fn func(b batch.Batch) error) error {
	return l.batches(from, to, nil, fn)
}

// BatchesInBackground is Batches for a long scan that no client waits for. It reads under the limit
// for background I/O, and leaves the page cache alone.
func (l *Log) BatchesInBackground(from, to Offset, fn func(b batch.Batch) error) error {
	if l.o.Buffers == nil { // Such a log has its batches in the page cache.
		return l.Batches(from, to, fn)
	}
	var block []byte
	return l.batches(from, to, func(s *segment, p []byte, pos int64) bool {
		first, end := alignDown(pos), pos+int64(len(p))
		if chunkAt(s.chunks(), end-1) >= 0 {
			return false
		}
		size := int(alignUp(end) - first)
		if size > len(block) {
			block = vfs.AlignedBuffer(size)
		}
		return first+s.readInBackground(block[:size], first, l.o.Buffers.limiter().Do) >= end &&
			copy(p, block[pos-first:]) == len(p)
	}, fn)
}

// readInBackground reads an aligned range of a segment's file with direct I/O, and returns the
// number of bytes read. A read that reaches the end of the file fails, so only that number matters.
// limited is a method of the limiter.
func (s *segment) readInBackground(
	p []byte, pos int64, limited func(n int, op func(from, to int) error) error,
) (n int64) {
	if found, err := s.extents.Load().Find(pos, pos+int64(len(p))); err != nil || len(found) > 0 {
		// The page cache serves the neighbors of these bytes to the readers of other logs.
		got, _ := s.readFiles(p, pos, shared.Cached)
		return int64(got)
	}
	f, err := s.file()
	if err != nil {
		return 0
	}
	_ = limited(len(p), func(from, to int) error {
		got, err := f.ReadDirect(p[from:to], pos+int64(from))
		n += int64(got)
		return err
	})
	return n
}

func (l *Log) batches(from, to Offset, try tryRead, fn func(b batch.Batch) error) error {
	return l.eachSegment(from, to, func(s *segment, at boundary, end Offset) (Offset, error) {
		sc := &scanner{seg: s, pos: at.pos, size: s.size.Load(), try: try}
		epochs := l.epochsToCheck()
		for at.offset < end {
			b, err := sc.next()
			if err == nil {
				err = checkBatch(s, b, at.offset)
			}
			if err == nil && b.BaseOffset() < end {
				err = epochs.check(b)
			}
			if err != nil {
				return at.offset, scanError(s, at.pos, err)
			}
			if b.BaseOffset() >= end { // possible only after a compaction gap
				break
			}
			at = boundary{offset: b.LastOffset() + 1, pos: sc.pos}
			if err := fn(b); err != nil {
				return noOffset, err
			}
		}
		return end, nil
	})
}

// Headers calls fn in order with the header and body length of every batch that contains an offset
// in [from, to). It skips most record data, so it checks no CRCs. h has only batch.HeaderBytes
// bytes and is valid only during the call. A concurrent Truncate must not remove any part of the
// range.
func (l *Log) Headers(from, to Offset, fn func(h batch.Batch, bodyLen int) error) error {
	return l.eachSegment(from, to, func(s *segment, at boundary, end Offset) (Offset, error) {
		c := newCursor(s, at, end)
		for {
			h, at, ok, err := c.next()
			if err != nil {
				return at.offset, err
			}
			if !ok {
				return end, nil
			}
			if err := fn(h, h.Length()-batch.HeaderBytes); err != nil {
				return noOffset, err
			}
		}
	})
}

// segmentWalk reads a pinned segment from boundary at up to offset end, and returns the offset that
// it reached. With an error from the caller's callback it returns noOffset, which prevents a retry.
type segmentWalk func(s *segment, at boundary, end Offset) (Offset, error)

// eachSegment pins each segment that overlaps [from, to) in turn, and calls fn with the part of the
// range in that segment.
func (l *Log) eachSegment(from, to Offset, fn segmentWalk) error {
	to = min(to, l.End())
	if from < l.Start() {
		return l.outOfRange(from)
	}
	for rereads := 0; from < to; {
		// The counter is odd while a truncation is in progress.
		before := l.truncations.Load()
		next, err := l.oneSegment(from, to, fn)
		if err != nil {
			// A walk reads ahead, so it can fail because of a truncation above its range. Retry in that
			// case.
			truncatedAbove := (before%2 == 1 || l.truncations.Load() != before) && to <= l.End()
			rereads++
			if next == noOffset || !truncatedAbove || rereads > rereadsMax {
				return err
			}
			l.awaitSwap() // Truncate holds l.swapping
		}
		from = max(from, next)
	}
	return nil
}

func (l *Log) oneSegment(from, to Offset, fn segmentWalk) (Offset, error) {
	s, at, end, err := l.pinAt(from)
	if err != nil {
		return from, err
	}
	defer s.release()
	return fn(s, at, min(end, to))
}

// pinAt pins the segment that contains o and locates o in it. It retries if compaction replaces the
// segment concurrently.
func (l *Log) pinAt(o Offset) (s *segment, at boundary, end Offset, err error) {
	lockorder.MayTake[lockorder.LogSwapping]()
	for range rereadsMax {
		if s, err = l.pin(o); err != nil {
			return nil, at, end, err
		}
		end = l.endOf(s)
		if at, err = l.locate(s, o, end); err == nil {
			return s, at, end, nil
		}
		s.release()
		if !errors.Is(err, errReplaced) {
			return nil, at, end, err
		}
		l.awaitSwap()
	}
	return nil, at, end, err
}

// scanError wraps err in a CorruptError for position pos, unless it is an I/O error.
func scanError(s *segment, pos int64, err error) error {
	if errors.As(err, new(*readError)) {
		return err
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: unexpected end of segment", batch.ErrShort)
	}
	return s.corrupt(pos, err)
}
