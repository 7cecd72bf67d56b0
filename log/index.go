package log

import (
	"errors"
	"fmt"
	"math"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// locate finds the batch that contains offset o in a pinned segment, or the next batch if o is in a
// compaction gap. end is the segment's end offset and must be above o. locate rebuilds a corrupt
// index. It returns a CorruptError if the segment itself is corrupt.
func (l *Log) locate(s *segment, o, end Offset) (boundary, error) {
	if h := s.hint.Load(); h != nil && h.offset == o {
		if at, ok := l.tryHint(s, *h, end); ok {
			return at, nil
		}
	}
	at, err := l.locateByIndex(s, o, end)
	if !errors.Is(err, errBadIndex) || l.truncating() {
		return at, err
	}
	l.o.Logger.Warn("rebuilding a corrupt index", zap.String("segment", s.path), zap.Error(err))
	if err := l.rebuildTables(s); err != nil {
		return boundary{}, err
	}
	return l.locateByIndex(s, o, end)
}

// truncating reports whether a truncation is in progress, during which a valid index can appear
// corrupt.
func (l *Log) truncating() bool { return l.truncations.Load()%2 == 1 }

// tryHint reports whether the expected batch really starts at the cached boundary at.
func (l *Log) tryHint(s *segment, at boundary, end Offset) (boundary, bool) {
	c := newCursor(s, at, end)
	_, at, ok, err := c.next()
	return at, ok && err == nil
}

// locateByIndex scans headers from the nearest index entry. It returns errBadIndex if the index
// does not match the segment.
func (l *Log) locateByIndex(s *segment, o, end Offset) (boundary, error) {
	_, e, err := s.index.search(func(e entry) bool { return e.key > int64(o) })
	if err != nil {
		return boundary{}, err
	}
	from := boundary{offset: s.base}
	if e != (entry{}) {
		from = boundary{offset: Offset(e.key), pos: int64(e.value)}
	}
	c := newCursor(s, from, end)
	for {
		h, at, ok, err := c.next()
		switch {
		case err != nil && at == from && from.pos != 0 && errors.Is(err, ErrCorrupt):
			return boundary{}, fmt.Errorf("%w: %s: no batch at the entry of offset %d: %w", errBadIndex,
				s.index.path, from.offset, err)
		case err == nil && ok && at == from && from.pos != 0 && h.BaseOffset() != from.offset:
			return boundary{}, fmt.Errorf("%w: %s: the batch at the entry of offset %d begins at %d",
				errBadIndex, s.index.path, from.offset, h.BaseOffset())
		case err != nil:
			return boundary{}, err
		case !ok:
			return boundary{}, s.corrupt(at.pos, fmt.Errorf("%w: the segment ends at offset %d, below %d",
				batch.ErrShort, at.offset, o))
		case at.pos-from.pos >= l.o.IndexIntervalBytes && h.BaseOffset() <= o:
			return boundary{}, fmt.Errorf("%w: %s: no entry for offset %d", errBadIndex, s.index.path,
				at.offset)
		case h.LastOffset() >= o:
			return at, nil
		}
	}
}

// rebuildTables durably rebuilds both indexes of a pinned segment from its batch headers.
func (l *Log) rebuildTables(s *segment) error {
	s.repair.Lock()
	defer s.repair.Unlock()
	// Appends and commits continue during the scan. Each pass reads what was appended during the
	// previous one.
	scan := newIndexScan(s)
	for range rebuildPasses {
		if err := scan.advance(l); err != nil {
			return err
		}
	}
	// Appends update the indexes of the active segment, so they must wait for the replacement.
	l.mu.Lock()
	if s != l.set.Load().active() {
		l.mu.Unlock()
		return l.finishRebuild(scan)
	}
	defer l.mu.Unlock()
	return l.finishRebuild(scan)
}

// rebuildPasses is how often a rebuild catches up with the appends before it blocks them. The few
// batches that remain are normally still in memory.
const rebuildPasses = 3

// finishRebuild scans the rest of a segment and replaces its indexes. The caller must prevent
// appends to the segment.
func (l *Log) finishRebuild(scan *indexScan) error {
	if err := scan.advance(l); err != nil {
		return err
	}
	s := scan.seg
	last := entry{key: int64(scan.maxTime), value: uint32(l.endOf(s) - s.base)}
	if err := s.index.replace(scan.index); err != nil {
		return err
	}
	if err := s.times.replace(append(scan.times, last)); err != nil {
		return err
	}
	s.maxTime.Store(int64(scan.maxTime))
	s.maxKnown.Store(true)
	l.counters.indexRebuilds.Add(1)
	return nil
}

// indexScan collects the entries of both indexes from a segment's batch headers.
type indexScan struct {
	seg          *segment
	at           boundary // the first batch that has not been scanned
	indexed      int64    // position of the newest entry
	maxTime      UnixMs
	index, times []entry
}

func newIndexScan(s *segment) *indexScan {
	return &indexScan{seg: s, at: boundary{offset: s.base}, maxTime: noTime}
}

// advance scans up to the segment's current end.
func (x *indexScan) advance(l *Log) error {
	c := newCursor(x.seg, x.at, l.endOf(x.seg))
	for {
		h, at, ok, err := c.next()
		if err != nil || !ok {
			return err
		}
		if at.pos-x.indexed >= l.o.IndexIntervalBytes {
			x.indexed = at.pos
			rel := uint32(h.BaseOffset() - x.seg.base)
			x.index = append(x.index, entry{key: int64(h.BaseOffset()), value: uint32(at.pos)})
			x.times = append(x.times, entry{key: int64(x.maxTime), value: rel})
		}
		x.at, x.maxTime = c.at, max(x.maxTime, h.MaxTimestamp())
	}
}

// findPoint is like pointAt, but returns the end of the log, from memory, for an offset at or above
// it. The caller holds l.swapping, and no lock that a commit needs.
func (l *Log) findPoint(o Offset) (p recoveryPoint, isEnd bool, err error) {
	l.mu.Lock()
	if isEnd, err = o >= l.End(), l.writableLocked(); isEnd && err == nil {
		p, err = l.endPointLocked()
	}
	l.mu.Unlock()
	if !isEnd && err == nil {
		p, err = l.pointAt(o)
	}
	return p, isEnd, err
}

// pointAt returns the batch boundary at or below o as a recovery point.
func (l *Log) pointAt(o Offset) (recoveryPoint, error) {
	s, err := l.pin(o)
	if err != nil {
		return recoveryPoint{}, err
	}
	defer s.release()
	at, err := l.locateBoundary(s, o, l.endOf(s))
	if err != nil {
		return recoveryPoint{}, err
	}
	if at.pos == 0 {
		return recoveryPoint{offset: at.offset, segment: s.base, maxTime: noTime, firstTime: noTime}, nil
	}
	p, err := l.pointWithin(s, at)
	if errors.Is(err, errBadIndex) {
		// Recompute the entry counts of the offset index and the time index, because they must describe
		// the same version of the indexes.
		if err = l.rebuildTables(s); err == nil {
			p, err = l.pointWithin(s, at)
		}
	}
	return p, err
}

// locateBoundary is like locate, but the returned offset is always the end of the previous batch.
// locate returns the batch's base offset when it lands on an index entry, and the two differ after
// a compaction gap.
func (l *Log) locateBoundary(s *segment, o, end Offset) (boundary, error) {
	at, err := l.locate(s, o, end)
	if err != nil || !s.mayHaveGaps() || at.offset == s.base {
		return at, err
	}
	before, err := l.locate(s, at.offset-1, end)
	if err == nil && before.pos == at.pos {
		at = before
	}
	return at, err
}

// pointWithin builds the recovery point for a boundary after the segment's first batch. It returns
// errBadIndex if an index is corrupt.
func (l *Log) pointWithin(s *segment, at boundary) (p recoveryPoint, err error) {
	p = recoveryPoint{offset: at.offset, segment: s.base, pos: at.pos}
	p.maxTime, err = l.maxTimeBefore(s, at.offset)
	if err != nil {
		return p, err
	}
	p.firstTime, err = firstTimeOf(s, at.offset)
	if err != nil {
		return p, err
	}
	rel := uint32(at.offset - s.base)
	p.timeEntries, _, err = s.times.search(func(e entry) bool { return e.value > rel })
	if err != nil {
		return p, err
	}
	p.indexEntries, _, err = s.index.search(func(e entry) bool { return e.key >= int64(at.offset) })
	return p, err
}

// searchTimes calls table.search on the time index, and rebuilds the index if it is corrupt. before
// is valid only if i > 0.
func (l *Log) searchTimes(s *segment, match func(e entry) bool) (i int, before entry, err error) {
	i, before, err = s.times.search(match)
	if !errors.Is(err, errBadIndex) || l.truncating() {
		return i, before, err
	}
	l.o.Logger.Warn("rebuilding a corrupt index", zap.String("segment", s.path), zap.Error(err))
	if err := l.rebuildTables(s); err != nil {
		return 0, entry{}, err
	}
	return s.times.search(match)
}

// firstTimeOf reads the greatest timestamp of a segment's first batch, which lies below end.
func firstTimeOf(s *segment, end Offset) (UnixMs, error) {
	c := newCursor(s, boundary{offset: s.base}, end)
	h, _, ok, err := c.next()
	if err != nil || !ok {
		return noTime, err
	}
	return max(h.MaxTimestamp(), noTime), nil
}

// maxTimeBefore returns the greatest timestamp in a pinned segment below a batch boundary.
func (l *Log) maxTimeBefore(s *segment, o Offset) (UnixMs, error) {
	if o <= s.base {
		return noTime, nil
	}
	e, err := l.timeEntryAt(s, uint32(o-s.base))
	if err != nil {
		return noTime, err
	}
	from := s.base + Offset(e.value)
	// An index from an older version has no entries after the segment's greatest timestamp.
	if from >= o || s.maxKnown.Load() && e.key == s.maxTime.Load() {
		return UnixMs(e.key), nil
	}
	return l.maxTimeBetween(s, from, o, UnixMs(e.key))
}

// maxTimeBetween walks the headers of [from, to) and returns the greatest timestamp there, or t if
// that is greater.
func (l *Log) maxTimeBetween(s *segment, from, to Offset, t UnixMs) (UnixMs, error) {
	at, err := l.locate(s, from, l.endOf(s))
	if err != nil {
		return noTime, err
	}
	c := newCursor(s, at, to)
	for {
		h, _, ok, err := c.next()
		if err != nil || !ok {
			return t, err
		}
		t = max(t, h.MaxTimestamp())
	}
}

// timeEntryAt returns the last time entry at or below a relative offset; {noTime, 0} if none.
func (l *Log) timeEntryAt(s *segment, rel uint32) (entry, error) {
	i, e, err := l.searchTimes(s, func(e entry) bool { return e.value > rel })
	if err != nil || i == 0 {
		return entry{key: int64(noTime)}, err
	}
	return e, nil
}

// maxTimeOf returns the greatest timestamp of a pinned segment, or noTime. It trusts the time index
// of a sealed segment only if the last entry is for the segment's end. An index that has lost
// entries would make retention delete the segment too early.
func (l *Log) maxTimeOf(s *segment) (UnixMs, error) {
	if s.maxKnown.Load() {
		return UnixMs(s.maxTime.Load()), nil
	}
	// No entry matches, so the search returns the last entry.
	i, e, err := s.times.search(func(e entry) bool { return e.value > math.MaxInt32 })
	if err != nil && !errors.Is(err, errBadIndex) {
		return noTime, err
	}
	if err != nil || i == 0 || s.base+Offset(e.value) != l.endOf(s) {
		if err := l.rebuildTables(s); err != nil {
			return noTime, err
		}
		return UnixMs(s.maxTime.Load()), nil
	}
	s.maxTime.Store(e.key)
	s.maxKnown.Store(true)
	return UnixMs(e.key), nil
}
