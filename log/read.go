package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
)

// rereadsMax limits how often a read restarts because of a concurrent truncation or compaction. It
// is far above the number of compaction swaps that can overlap one read.
const rereadsMax = 128

// Read appends to dst the complete batches for the offsets [From, Bound), up to MaxBytes, and
// returns the result. The first batch may start below From. Read appends nothing if the range is
// empty, or if the first batch exceeds MaxBytes and MinOne is false.
//
// Read checks the header and CRC of every batch, and appends nothing if it returns a CorruptError.
// It returns ErrOffsetOutOfRange if From is below Start or above End. It normally takes no lock
// that an append or a flush holds.
func (l *Log) Read(dst []byte, r ReadRequest) ([]byte, error) {
	out, err := dst, error(nil)
	err = l.retryRead(func() error {
		out, err = l.read(dst, r)
		return err
	})
	if err != nil {
		return dst, err
	}
	return out, nil
}

// retryRead calls read, and repeats it if a truncation overlapped it or compaction replaced its
// segment. Even a successful read is repeated after a truncation, because it may have mixed valid
// batches from before and after.
func (l *Log) retryRead(read func() error) error {
	lockorder.MayTake[lockorder.LogSwapping]()
	for range rereadsMax {
		before := l.truncations.Load()
		err := read()
		if errors.Is(err, errReplaced) {
			l.awaitSwap()
			continue
		}
		// The counter is odd while a truncation is in progress.
		if before%2 == 0 && l.truncations.Load() == before {
			return err
		}
		l.mu.Lock()   // wait until the truncation is over
		l.mu.Unlock() //nolint:staticcheck // the empty section is the wait
	}
	return read()
}

func (l *Log) read(dst []byte, r ReadRequest) ([]byte, error) {
	end := l.End()
	if r.From < l.Start() || r.From > end {
		return dst, l.outOfRange(r.From)
	}
	bound := min(r.Bound, end)
	left, one := r.MaxBytes, r.MinOne
	before := len(dst)
	if r.Consumer {
		l.expectConsumer(r.From)
	}
	for next := r.From; next < bound; {
		n := len(dst)
		got, err := l.readSegment(dst, ReadRequest{
			From: next, Bound: bound, MaxBytes: left, MinOne: one,
			SkipEmpty: r.SkipEmpty && n == before, Consumer: r.Consumer,
		})
		if err != nil {
			return dst, err
		}
		dst = got.bytes
		if !got.exhausted {
			break
		}
		// This segment is exhausted. Continue in the next segment with the remaining byte limit.
		next, left, one = got.next, left-(len(dst)-n), one && len(dst) == n
	}
	return dst, nil
}

// segmentRead is the result of reading from one segment.
type segmentRead struct {
	bytes     []byte
	next      Offset // offset after the last batch
	exhausted bool   // next is the segment's end
}

// readSegment reads batches of the one segment that holds r.From.
func (l *Log) readSegment(dst []byte, r ReadRequest) (segmentRead, error) {
	s, err := l.pin(r.From)
	if err != nil {
		return segmentRead{}, err
	}
	defer s.release()
	end := l.endOf(s)
	at, err := l.locate(s, r.From, end)
	if err != nil {
		return segmentRead{}, err
	}
	return l.readFrom(dst, s, at, end, r)
}

// readFrom reads batches of a pinned segment that ends at end, beginning at a located boundary.
func (l *Log) readFrom(
	dst []byte, s *segment, at boundary, end Offset, r ReadRequest,
) (_ segmentRead, err error) {
	if r.SkipEmpty && s.mayHaveGaps() {
		if at, err = skipEmpty(s, at, min(r.Bound, end)); err != nil || at.offset >= min(r.Bound, end) {
			return segmentRead{bytes: dst, next: at.offset, exhausted: at.offset == end}, err
		}
	}
	size := s.size.Load()
	if size-at.pos < batch.HeaderBytes { // Truncate has removed the batch since it was located
		return segmentRead{}, s.corrupt(at.pos,
			fmt.Errorf("%w: unexpected end of segment", batch.ErrShort))
	}
	n := min(int64(max(r.MaxBytes, 0)), size-at.pos)
	if n < batch.HeaderBytes {
		if !r.MinOne {
			return segmentRead{bytes: dst}, nil
		}
		n = batch.HeaderBytes
	}
	run := batchRun{seg: s, at: at, bound: min(r.Bound, end), epochs: l.epochsToCheck()}
	p, err := run.read(dst, n)
	if err != nil {
		return segmentRead{}, err
	}
	// If the first batch exceeds the limit, MinOne requires reading it in full.
	if length := int64(batch.Batch(p[len(dst):]).Length()); r.MinOne && length > n {
		if length > size-at.pos {
			return segmentRead{}, s.corrupt(at.pos, fmt.Errorf("%w: length is %d", batch.ErrCorrupt, length))
		}
		if p, err = run.read(dst, length); err != nil {
			return segmentRead{}, err
		}
	}
	next := run.at
	s.hint.Store(&next)
	used := int(next.pos - at.pos)
	if r.Consumer {
		l.followConsumer(s, at, next)
	}
	return segmentRead{
		bytes: p[:len(dst)+used], next: next.offset, exhausted: next.offset == end,
	}, nil
}

// followConsumer prepares for the next read of a consumer that has just read [from, next) of a
// pinned segment.
func (l *Log) followConsumer(s *segment, from, next boundary) {
	l.expectConsumer(next.offset)
	// A share group may read its last batch again, so the window of that batch stays.
	s.dropWindows(from.pos-readAheadBytesMax, from.pos)
	if n := next.pos - from.pos; n >= readAheadFromBytes {
		l.readAhead(s, next, next.pos+n+windowBytes)
	}
}

// skipEmpty advances at past the batches that compaction has left without records.
func skipEmpty(s *segment, at boundary, bound Offset) (boundary, error) {
	c := newCursor(s, at, bound)
	for {
		h, at, ok, err := c.next()
		if err != nil || !ok || h.Count() > 0 {
			return at, err
		}
	}
}

// readAt appends n bytes of the segment to dst.
func (l *Log) readAt(s *segment, dst []byte, at boundary, n int64) ([]byte, error) {
	p := slices.Grow(dst, int(n))[:len(dst)+int(n)]
	if err := readFull(s, p[len(dst):], at.pos); err != nil {
		if ioErr := (*readError)(nil); errors.As(err, &ioErr) {
			return dst, err
		}
		return dst, s.corrupt(at.pos, err)
	}
	return p, nil
}

// readPieceBytes is how many bytes are read before they are validated. It is small enough that the
// bytes are still in the CPU cache for the CRC check.
const readPieceBytes = 512 << 10

// batchRun reads and validates consecutive batches of a segment.
type batchRun struct {
	seg   *segment
	at    boundary // end of the validated batches
	bound Offset
	// epochs is the history that the batches' leader epochs must match. If it is nil, they are not
	// checked.
	epochs epochs
	// validTo is the position up to which the bytes came from windows, which have checked the CRCs.
	validTo int64
}

// epochsToCheck returns the epoch history of a replicated log, and nil for other logs. The CRC does
// not cover a batch's leader epoch, and a follower that accepted a corrupt epoch could reject all
// later batches.
func (l *Log) epochsToCheck() epochs {
	if !l.o.EpochsWithBatches {
		return nil
	}
	return *l.epochs.Load()
}

// check returns an error if b's leader epoch contradicts the history.
func (e epochs) check(b batch.Batch) error {
	if epoch, isKnown := e.at(b.BaseOffset()); isKnown && epoch != b.LeaderEpoch() {
		return wrongEpoch(b)
	}
	return nil
}

// read appends up to n bytes of the segment to dst, and advances r.at past the complete, validated
// batches below r.bound. The caller must ignore the bytes after r.at.
func (r *batchRun) read(dst []byte, n int64) ([]byte, error) {
	p := slices.Grow(dst, int(n))
	from, end := r.at.pos, r.at.pos+n
	r.validTo = from
	for pos, ended := from, false; pos < end && !ended; {
		k := min(readPieceBytes, end-pos)
		p = p[:len(p)+int(k)]
		piece := p[len(p)-int(k):]
		if r.validTo == pos {
			copied := r.seg.copyFromWindows(piece, pos)
			piece, r.validTo = piece[copied:], pos+int64(copied)
		}
		pos += k
		err := readFull(r.seg, piece, pos-int64(len(piece)))
		if ioErr := (*readError)(nil); errors.As(err, &ioErr) {
			return dst, err
		}
		if err != nil {
			return dst, r.seg.corrupt(pos-k, err)
		}
		if ended, err = r.check(p[len(dst)+int(r.at.pos-from):]); err != nil {
			return dst, r.seg.corrupt(r.at.pos, err)
		}
	}
	return p, nil
}

// check validates the complete batches in p, which starts at r.at, and advances r.at past them.
// ended reports that no further batch is below r.bound.
func (r *batchRun) check(p []byte) (ended bool, err error) {
	for r.at.offset < r.bound {
		b, rest, err := batch.Next(p)
		if errors.Is(err, batch.ErrShort) { // the batch continues after p, or its length is corrupt
			if len(p) >= batch.HeaderBytes {
				return false, checkHeader(r.seg, batch.Batch(p), r.at, r.seg.size.Load())
			}
			return false, nil
		}
		if err == nil && r.at.pos+int64(len(b)) <= r.validTo {
			err = r.seg.checkNext(b, r.at.offset)
		} else if err == nil {
			err = checkBatch(r.seg, b, r.at.offset)
		}
		if err != nil {
			return false, err
		}
		if b.LastOffset() >= r.bound {
			break
		}
		if err := r.epochs.check(b); err != nil {
			return false, err
		}
		p = rest
		r.at = boundary{offset: b.LastOffset() + 1, pos: r.at.pos + int64(len(b))}
	}
	return true, nil
}

func wrongEpoch(b batch.Batch) error {
	return fmt.Errorf("%w: leader epoch %d contradicts the epoch history at offset %d",
		batch.ErrCorrupt,
		b.LeaderEpoch(), b.BaseOffset())
}

// checkBatch verifies that b is intact and may follow a batch that ends at offset want.
func checkBatch(s *segment, b batch.Batch, want Offset) error {
	if err := batch.CheckStored(b); err != nil {
		return err
	}
	return s.checkNext(b, want)
}

// ReadWithin appends n bytes to dst, starting at byte pos of the batch whose base offset is base.
// It is used to read one record of a large batch. It cannot check the CRC, because it reads only
// part of the batch.
func (l *Log) ReadWithin(dst []byte, base Offset, pos, n int) ([]byte, error) {
	out := dst
	err := l.retryRead(func() error {
		var err error
		out, err = l.readWithin(dst, base, pos, n)
		return err
	})
	if err != nil {
		return dst, err
	}
	return out, nil
}

func (l *Log) readWithin(dst []byte, base Offset, pos, n int) ([]byte, error) {
	if base < l.Start() || base >= l.End() {
		return dst, l.outOfRange(base)
	}
	s, err := l.pin(base)
	if err != nil {
		return dst, err
	}
	defer s.release()
	at, err := l.locate(s, base, l.endOf(s))
	if err != nil {
		return dst, err
	}
	head, err := l.readAt(s, nil, at, batch.HeaderBytes)
	if err != nil {
		return dst, err
	}
	h := batch.Batch(head)
	if h.BaseOffset() != base || pos < 0 || n < 0 || pos+n > h.Length() {
		return dst, fmt.Errorf("bytes %d to %d of a batch at offset %d; log %s has a batch of %d bytes"+
			" at %d: %w", pos, pos+n, base, l.dir, h.Length(), h.BaseOffset(), ErrOffsetOutOfRange)
	}
	at.pos += int64(pos)
	return l.readAt(s, dst, at, int64(n))
}
