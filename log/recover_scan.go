package log

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file is the stage of recovery that finds the end of the log. The recovery state is the
// content of the recovery-point file: the start offset, the flushed end (below which all records
// are durable), and the recovery point at which Open starts to scan.

// scan validates all batches from the recovery point on, and determines the end of the log.
func (r *recovery) scan() error {
	if err := r.dropBelowStart(); err != nil {
		return err
	}
	first, err := r.beginScan()
	if err != nil {
		return err
	}
	from := r.state.recovery.pos
	for i, more := first, true; more; i, from = i+1, 0 {
		if err := r.resume(r.segments[i], from); err != nil {
			return err
		}
		corruption, err := r.scanSegment(r.segments[i], from)
		if err != nil {
			return err
		}
		if more, err = r.finishSegment(i, corruption); err != nil {
			return err
		}
	}
	last := r.segments[len(r.segments)-1]
	last.end.Store(int64(noOffset))
	return nil
}

// dropBelowStart removes the segments that are entirely below the start offset. They remain if
// AdvanceStart was interrupted after it stored the new start.
func (r *recovery) dropBelowStart() error {
	if !r.hasState {
		return nil
	}
	if r.segments[0].base < r.state.start {
		if err := r.syncStateBeforeDelete(); err != nil {
			return err
		}
	}
	// Keep the recovery point's segment, as AdvanceStart does. After a roll it can be entirely below
	// the start too, but the next segment's directory entry may not be durable.
	for len(r.segments) > 1 && r.segments[1].base <= r.state.start &&
		r.segments[0].base < r.state.recovery.segment {
		if err := r.segments[0].removeFiles(); err != nil {
			return err
		}
		r.segments[0].release()
		r.segments = r.segments[1:]
		r.changed = true
	}
	return r.checkStart(r.state.start)
}

// beginScan decides where the scan begins, prepares the segments before it, and returns the index
// of the first segment to scan.
func (r *recovery) beginScan() (int, error) {
	r.redo = map[Offset]int64{}
	if !r.hasState {
		// A crash cannot cause this, because the file is durable before the first append. It was deleted
		// or corrupted, so any record may have been acknowledged. Scan the whole log; mustBeLast
		// restricts what may be truncated.
		r.l.o.Logger.Error("no valid recovery point; scanning the whole log",
			zap.String("dir", r.l.dir), zap.Error(r.noStateError()))
		base, replayed := r.segments[0].base, r.state
		noted, _ := r.l.notedState()
		r.state = recoveryState{
			start: max(base, noted.start), flushed: max(base, replayed.flushed, noted.flushed),
		}
		r.state.journalFrom = replayed.journalFrom
		r.state.recovery = recoveryPoint{offset: base, segment: base, maxTime: noTime, firstTime: noTime}
		r.next = base
		return 0, nil
	}
	at := r.state.recovery
	if (at.pos == 0) != (at.offset == at.segment) || at.offset < at.segment {
		// The log never writes such a state, so do not truncate anything because of it.
		path := r.l.o.FS.PathJoin(r.l.dir, recoveryPointName)
		return 0, &CorruptError{
			File: path, Err: fmt.Errorf("invalid recovery point: offset %d at byte %d of the segment with "+
				"base offset %d", at.offset, at.pos, at.segment),
		}
	}
	r.next = at.offset
	set := segmentSet{list: r.segments}
	first := set.find(at.segment)
	if first < 0 || r.segments[first].base != at.segment {
		path := segmentPath(r.l.o.FS, r.l.dir, at.segment)
		return 0, &CorruptError{File: path, Err: errors.New("the segment of the recovery point is" +
			" missing")}
	}
	for i, s := range r.segments[:first] {
		if err := r.trustSealed(s, r.segments[i+1].base); err != nil {
			return 0, err
		}
	}
	return first, nil
}

// trustSealed accepts a segment below the recovery point without scanning it. The segment was
// complete when it was synced, and reads validate its batches.
func (r *recovery) trustSealed(s *segment, end Offset) error {
	info, err := r.l.o.FS.Stat(s.path)
	if err != nil {
		return fmt.Errorf("segment %s: %w", s.path, err)
	}
	if info.Size() < batch.HeaderBytes {
		return s.corrupt(info.Size(), fmt.Errorf("%w: the segment should hold offsets %d to %d",
			batch.ErrShort, s.base, end))
	}
	s.size.Store(info.Size())
	s.end.Store(int64(end))
	return nil
}

// resume resets a segment's indexes and append state to position pos, where the scan starts.
func (r *recovery) resume(s *segment, pos int64) error {
	at := recoveryPoint{maxTime: noTime, firstTime: noTime}
	if pos > 0 {
		at = r.state.recovery
	}
	s.size.Store(pos)
	indexOK, err := s.index.reset(at.indexEntries, func(e entry) bool { return e.key < int64(r.next) })
	if err != nil {
		return err
	}
	rel := uint32(r.next - s.base)
	timesOK, err := s.times.reset(at.timeEntries, func(e entry) bool { return e.value <= rel })
	if err != nil {
		return err
	}
	at.pos = pos
	r.l.resumeLocked(s, at)
	if indexOK && timesOK {
		return nil
	}
	// An index does not match the entry count of the checkpoint. The file was deleted or truncated, or
	// it was rebuilt with a different number of entries while the log was open.
	r.l.o.Logger.Warn("rebuilding an index that does not match the recovery point",
		zap.String("segment", s.path))
	// The rebuild must stop at the recovery point. The scan must not: it would reject a later batch
	// that follows a gap as being beyond the segment.
	s.end.Store(int64(r.next))
	defer s.end.Store(int64(noOffset))
	return r.l.finishRebuild(newIndexScan(s))
}

// scanSegment accepts the intact, consecutive batches from position pos on. corruption describes
// the bytes that follow them. It is nil if the file ends there or only zeros remain.
func (r *recovery) scanSegment(s *segment, pos int64) (corruption, err error) {
	f, err := s.file()
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, fmt.Errorf("segment %s: %w", s.path, err)
	}
	if size < pos {
		return nil, s.endsEarly(size, pos)
	}
	sc := &scanner{seg: s, pos: pos, size: size}
	for {
		at := sc.pos
		if r.state.strictEnd && r.next >= r.state.flushed && at < size {
			return r.classify(s, f, errBeyondFlushed)
		}
		b, err := sc.next()
		if err == nil {
			err = checkBatch(s, b, r.next)
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil, nil
		case err != nil:
			return r.classify(s, f, err)
		}
		if err := r.accept(s, b, at); err != nil {
			return nil, err
		}
	}
}

// endsEarly describes a file that ends before the recovery point. A crash cannot cause this,
// because the file was synced up to there.
func (s *segment) endsEarly(size, pos int64) error {
	return s.corrupt(size, fmt.Errorf("%w: the file ends at byte %d, the recovery point is at byte %d",
		batch.ErrShort, size, pos))
}

// errBeyondFlushed stops the scan of a journaled log at its recorded flushed end. Later bytes were
// never acknowledged. They are discarded even if they look intact, because after a crash a file can
// contain a stale block with another log's batch at exactly the next offset.
var errBeyondFlushed = errors.New("the data is beyond the recorded flushed offset")

// classify interprets stop, the error that ended a scan. An I/O error is returned as err. If only
// zeros remain, the segment has ended normally, because padding or a crash can extend a file with
// zeros. Otherwise stop is returned as corruption.
func (r *recovery) classify(s *segment, f vfs.LogFile, stop error) (corruption, err error) {
	if errors.As(stop, new(*readError)) {
		return nil, stop
	}
	zero, err := onlyZeros(s, f, s.size.Load())
	if err != nil || !zero {
		return stop, err
	}
	s.tail.zeroTail = true
	return nil, nil
}

// onlyZeros reports whether the file contains only zeros from pos on.
func onlyZeros(s *segment, f vfs.LogFile, pos int64) (bool, error) {
	size, err := f.Size()
	if err != nil {
		return false, err
	}
	buf := make([]byte, min(scanBlockBytes, size-pos))
	for pos < size {
		p := buf[:min(int64(len(buf)), size-pos)]
		if err := readFull(s, p, pos); err != nil {
			return false, err
		}
		for _, c := range p {
			if c != 0 {
				return false, nil
			}
		}
		pos += int64(len(p))
	}
	return true, nil
}

// accept indexes one recovered batch and passes it to OnRecover.
func (r *recovery) accept(s *segment, b batch.Batch, pos int64) error {
	l := r.l
	if err := s.observeLocked(b, pos, l.o.IndexIntervalBytes); err != nil {
		return err
	}
	if _, ok := r.redo[s.base]; !ok && (!r.hasState || b.LastOffset() >= r.state.flushed) {
		r.redo[s.base] = pos
	}
	if e := b.LeaderEpoch(); r.epochsKnown && e > r.epochs.last() && r.learnsEpoch(e) {
		// Only the batch recorded this epoch; see Options.EpochsWithBatches.
		r.epochs, r.newEpochs = r.epochs.lowerTo(r.next).with(e, r.next), true
	}
	s.size.Store(pos + int64(len(b)))
	r.next = b.LastOffset() + 1
	if l.o.OnRecover == nil {
		return nil
	}
	return l.o.OnRecover(b)
}

// finishSegment handles the end of the intact batches in segment i. It seals the segment, ends the
// scan, truncates a torn tail, or returns a CorruptError. more reports that the scan continues in
// the next segment.
func (r *recovery) finishSegment(i int, corruption error) (more bool, err error) {
	s := r.segments[i]
	last := i == len(r.segments)-1
	if corruption == nil {
		switch {
		case last && r.next >= r.state.flushed:
			return false, nil
		case !last && r.segments[i+1].base == r.next:
			return true, r.seal(s)
		case !last && r.segments[i+1].base < r.next:
			return false, s.corrupt(s.size.Load(), fmt.Errorf("%w: the segment extends to offset %d and "+
				"overlaps segment %s", batch.ErrCorrupt, r.next, r.segments[i+1].path))
		}
		corruption = fmt.Errorf("%w: the segment ends at offset %d", batch.ErrShort, r.next)
	}
	if r.next < r.state.flushed {
		// A crash cannot cause this. The bytes were synced, and the records may have been acknowledged.
		return false, s.corrupt(s.size.Load(), fmt.Errorf("%w; offsets up to %d had been synced",
			corruption, r.state.flushed))
	}
	if !r.hasState {
		if err := r.mustBeLast(i, corruption); err != nil {
			return false, err
		}
	}
	return false, r.truncateTail(i, corruption)
}

// seal seals a segment that has a successor, and always marks it for another sync. A killed process
// may have trimmed the file without syncing it. A power failure could then restore the trailing
// zeros after the recovery point has passed the segment, when no scan would remove them.
func (r *recovery) seal(s *segment) error {
	r.l.markDirtyLocked(s)
	if err := r.l.trimZerosLocked(s); err != nil {
		return err
	}
	return s.sealLocked(r.next)
}

// truncateTail removes a torn tail from segment i, and all later segments. No flush covered these
// bytes, so they were never acknowledged.
func (r *recovery) truncateTail(i int, corruption error) error {
	s := r.segments[i]
	f, err := s.file()
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("segment %s: %w", s.path, err)
	}
	keep := s.size.Load()
	r.l.o.Logger.Warn("truncating a torn tail that was never acknowledged",
		zap.String("segment", s.path),
		zap.Int64("position", keep), zap.Int64("bytes", size-keep),
		zap.Int("segments_removed", len(r.segments)-i-1), zap.Error(corruption))
	if err := r.syncStateBeforeDelete(); err != nil {
		return err
	}
	// Remove the later segments first. If a crash interrupts this, the next recovery truncates at the
	// same point.
	if err := r.removeFrom(i + 1); err != nil {
		return err
	}
	if size == keep {
		return nil
	}
	if err := f.Truncate(keep); err != nil {
		return fmt.Errorf("truncate segment %s: %w", s.path, err)
	}
	s.tail.zeroTail = false
	r.l.counters.truncatedBytes.Add(size - keep)
	r.changed = true
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("fdatasync segment %s: %w", s.path, err)
	}
	return nil
}

// removeFrom deletes the segments from index i on: none of their records was flushed.
func (r *recovery) removeFrom(i int) error {
	for k := len(r.segments) - 1; k >= i; k-- {
		s := r.segments[k]
		if f, err := s.file(); err == nil {
			if n, err := f.Size(); err == nil {
				r.l.counters.truncatedBytes.Add(n)
			}
		}
		if err := s.removeFiles(); err != nil {
			return err
		}
		s.release()
		r.changed = true
	}
	r.segments = r.segments[:i]
	return nil
}

// mustBeLast returns a CorruptError if an intact batch follows the invalid bytes in segment i. It
// is used when no recovery state gives the flushed end. Writes reach the files in order, so a crash
// tears only the tail. Invalid bytes before an intact batch are therefore corruption, and may have
// held acknowledged records.
func (r *recovery) mustBeLast(i int, corruption error) error {
	s := r.segments[i]
	for k, later := range r.segments[i:] {
		from := int64(0)
		if k == 0 {
			from = s.size.Load()
		}
		pos, found, err := findBatch(later, from, r.next)
		if err != nil {
			return err
		}
		if found {
			return s.corrupt(s.size.Load(), fmt.Errorf("%w; the recovery point is lost, and an intact "+
				"batch follows in %s at byte %d", corruption, later.path, pos))
		}
	}
	return nil
}

// findBatch searches s from position from for an intact batch whose base offset is at least above.
// It considers only base offsets within 32 bits of the segment's base (see mustRollLocked). Without
// that filter, compressed data would often resemble a header, and each false match would cause a
// large read.
func findBatch(s *segment, from int64, above Offset) (int64, bool, error) {
	f, err := s.file()
	if err != nil {
		return 0, false, err
	}
	size, err := f.Size()
	if err != nil {
		return 0, false, err
	}
	buf := make([]byte, min(scanBlockBytes, max(size-from, 0)))
	var candidate []byte
	for pos := from; pos+batch.HeaderBytes <= size; pos += int64(len(buf)) - batch.HeaderBytes + 1 {
		p := buf[:min(int64(len(buf)), size-pos)]
		if err := readFull(s, p, pos); err != nil {
			return 0, false, err
		}
		for k := 0; k+batch.HeaderBytes <= len(p); k++ {
			h, at := batch.Batch(p[k:]), pos+int64(k)
			n := int64(h.Length())
			if h.Magic() != 2 || n < batch.HeaderBytes || at+n > size || h.BaseOffset() < above ||
				int64(h.BaseOffset()-s.base) > math.MaxInt32 || h.LastOffsetDelta() < 0 {
				continue
			}
			candidate = slices.Grow(candidate[:0], int(n))[:n]
			if err := readFull(s, candidate, at); err != nil {
				return 0, false, err
			}
			if batch.CheckStored(candidate) == nil {
				return at, true, nil
			}
		}
	}
	return 0, false, nil
}
