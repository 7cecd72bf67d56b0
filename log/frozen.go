package log

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
)

// ErrFrozenLost means that the batches of a Frozen are no longer available.
var ErrFrozenLost = errors.New("the log was closed or truncated after it was frozen")

// Frozen is a read-only view of the batches that a log had at one moment. Appends, retention and
// compaction continue, and do not change it. A segment that they remove keeps its disk space and a
// file descriptor until Release. Other segments cost nothing. A Frozen is safe for concurrent use.
type Frozen struct {
	// Start, End and GapsBelow are the offsets that the log had. The owner may raise Start.
	Start, End, GapsBelow Offset
	// Generation is empty unless the log has compaction gaps. Two views with the same generation have
	// the same batches at the offsets that both cover.
	Generation string

	log         *Log
	set         *segmentSet
	bytes       int64 // of all segments in set
	truncations int64
	kept        []*segment // pinned after their removal from the log; guarded by Log.mu
	keptBytes   atomic.Int64
}

// Freeze returns a view of the log's current batches, which the caller must release. It does no
// I/O.
func (l *Log) Freeze() *Frozen {
	l.mu.Lock()
	defer l.mu.Unlock()
	set := l.set.Load()
	f := &Frozen{
		Start: l.Start(), End: l.End(), GapsBelow: l.GapsBelow(), bytes: set.sizeBytes(),
		log: l, set: set, truncations: l.truncations.Load(),
	}
	if f.GapsBelow > f.Start {
		if l.mu.instance == "" {
			l.mu.instance = rand.Text()
		}
		f.Generation = fmt.Sprintf("%s-%d-%d", l.mu.instance, l.mu.rewrites, f.truncations)
	}
	l.mu.frozen = append(l.mu.frozen, f)
	return f
}

// keepForFrozenLocked lets each Frozen pin the segments that have just left the log's set. It must
// run before their files are closed or unlinked. If a file cannot be opened, its readers get
// ErrFrozenLost. The caller holds l.mu.
func (l *Log) keepForFrozenLocked(removed []*segment) {
	for _, f := range l.mu.frozen {
		for _, s := range removed {
			if i := f.set.find(s.base); i < 0 || f.set.list[i] != s {
				continue
			}
			if _, err := s.file(); err == nil && s.acquire() {
				f.kept = append(f.kept, s)
				f.keptBytes.Add(s.size.Load())
			}
		}
	}
}

// KeptBytes returns the size of the removed segments that Release would free.
func (f *Frozen) KeptBytes() int64 { return f.keptBytes.Load() }

// Release frees the segments that were kept for f. Reads in progress are not affected.
func (f *Frozen) Release() {
	l := f.log
	l.mu.Lock()
	l.mu.frozen = slices.DeleteFunc(l.mu.frozen, func(other *Frozen) bool { return other == f })
	kept := f.kept
	f.kept = nil
	l.mu.Unlock()
	for _, s := range kept {
		s.release()
	}
}

// Read appends to dst at least one batch, beginning with the first that ends above from. It stops
// before the result exceeds maxBytes, and at the end of a segment. It validates the batches as
// Log.Read does.
func (f *Frozen) Read(dst []byte, from Offset, maxBytes int) ([]byte, error) {
	r := ReadRequest{From: from, Bound: f.End, MaxBytes: maxBytes, MinOne: true}
	var got segmentRead
	err := f.visit(from, func(s *segment, at boundary, end Offset) (err error) {
		got, err = f.log.readFrom(dst, s, at, end, r)
		return err
	})
	if err != nil {
		return dst, err
	}
	return got.bytes, nil
}

// Size returns the size of the batches that end above Start. There must be one.
func (f *Frozen) Size() (bytes int64, _ error) {
	i := f.set.find(f.Start)
	bytes = f.bytes - f.set.upTo(i).sizeBytes()
	if f.set.list[i].base == f.Start {
		return bytes, nil
	}
	err := f.visit(f.Start, func(_ *segment, at boundary, _ Offset) error {
		bytes -= at.pos
		return nil
	})
	return bytes, err
}

// Header returns the header of the first batch that ends above o.
func (f *Frozen) Header(o Offset) (header batch.Batch, err error) {
	err = f.visit(o, func(s *segment, at boundary, end Offset) (err error) {
		header, _, _, err = newCursor(s, at, end).next()
		return err
	})
	return header, err
}

// visit calls fn with the pinned segment that has o, the position of o's batch, and the segment's
// end offset.
func (f *Frozen) visit(o Offset, fn func(s *segment, at boundary, end Offset) error) error {
	l := f.log
	if o < f.Start || o >= f.End {
		return fmt.Errorf("%w: %d is not between %d and %d", ErrOffsetOutOfRange, o, f.Start, f.End-1)
	}
	s := f.set.list[f.set.find(o)]
	if !s.acquire() {
		return fmt.Errorf("read %s: %w", s.path, ErrFrozenLost)
	}
	defer s.release()
	end := l.endOf(s)
	at, err := l.locate(s, o, end)
	if errors.Is(err, errReplaced) || errors.Is(err, ErrOffsetOutOfRange) {
		at, err = locateByScan(s, o, end) // The index is gone with the segment.
	}
	if err == nil {
		err = fn(s, at, end)
	}
	if l.truncations.Load() != f.truncations || f.truncations%2 == 1 ||
		errors.Is(err, ErrClosed) || errors.Is(err, ErrOffsetOutOfRange) {
		return fmt.Errorf("read %s: %w", s.path, ErrFrozenLost)
	}
	return err
}

// locateByScan is like Log.locate, but reads all headers from the start of the segment. A
// sequential reader needs it only once, because each read leaves a hint for the next.
func locateByScan(s *segment, o, end Offset) (boundary, error) {
	for c := newCursor(s, boundary{offset: s.base}, end); ; {
		h, at, ok, err := c.next()
		switch {
		case err != nil:
			return at, err
		case !ok:
			return at, s.corrupt(at.pos, fmt.Errorf("%w: the segment ends at offset %d, below %d",
				batch.ErrShort, at.offset, o))
		case h.LastOffset() >= o:
			return at, nil
		}
	}
}
