package log

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
)

// This file checks that a log's files fit each other, the inventory and the commit journal, before
// recovery changes anything because of them. It only reads. A hint that a crash could also have
// left is never an error by itself: the batches in question are read, and they decide.

// checkUnused is called for a log without files.
func (r *recovery) checkUnused() error {
	if o := &r.l.o; o.Inventory == nil || !r.hasEntries && !o.Inventory.Has(o.Name) {
		return nil
	}
	return &CorruptError{File: r.l.dir, Err: errors.New("the log has been written to, but its " +
		"directory is missing or lacks its files")}
}

// checkFiles is called when the recovery state and the segments are known. names lists the
// directory.
func (r *recovery) checkFiles(names []string) error {
	if !r.hasState {
		if len(r.segments) == 0 {
			return r.checkUnused()
		}
		if noted, ok := r.l.notedState(); ok {
			return r.checkStart(noted.start)
		}
		return nil
	}
	if err := r.checkState(); err != nil {
		return err
	}
	if r.state.start >= r.state.recovery.offset {
		return nil // The scan reads the whole log.
	}
	if len(r.segments) == 0 {
		return r.missingSegment(r.state.recovery.segment)
	}
	if err := r.checkStart(r.state.start); err != nil {
		return err
	}
	suspects, err := r.shrunkMaps()
	if err != nil {
		return err
	}
	for _, name := range names {
		if base, ok := r.orphanOf(name); ok {
			suspects = append(suspects, base)
		}
	}
	for _, base := range slices.Compact(suspects) {
		if err := r.checkSegment(base); err != nil {
			return err
		}
	}
	return nil
}

// checkState detects an outdated recovery-point file, because of which recovery would truncate the
// log. The write counter tells it from a truncation, and the offsets from an equally good copy.
func (r *recovery) checkState() error {
	noted, _ := r.l.notedState()
	if r.state.seq >= noted.seq || r.state.flushed >= noted.flushed && r.state.start >= noted.start {
		return nil
	}
	if r.l.flushing.file.hasBadSlot && r.state.start >= noted.start {
		r.state.flushed = noted.flushed // The corrupt slot had it.
		return nil
	}
	s := r.segmentAt(noted.flushed - 1)
	if s != nil && r.checkBatches(&position{offset: s.base}, noted.flushed) == nil {
		return &CorruptError{File: r.l.flushing.file.path, Err: ErrOnlyStateOutdated}
	}
	return &CorruptError{File: r.l.flushing.file.path, Err: fmt.Errorf("the file or its directory is "+
		"an older copy: it has offsets %d to %d, but the log had %d to %d",
		r.state.start, r.state.flushed, noted.start, noted.flushed)}
}

// checkStart verifies that the segment with the log start offset exists.
func (r *recovery) checkStart(start Offset) error {
	if r.segmentAt(start) == nil {
		return r.missingSegment(start)
	}
	return nil
}

func (r *recovery) missingSegment(o Offset) error {
	path := segmentPath(r.l.o.FS, r.l.dir, o)
	return &CorruptError{File: path, Err: fmt.Errorf("the segment with offset %d is missing", o)}
}

// segmentAt returns the last segment that begins at or below an offset, or nil.
func (r *recovery) segmentAt(o Offset) *segment {
	if i := (&segmentSet{list: r.segments}).find(o); i >= 0 {
		return r.segments[i]
	}
	return nil
}

// orphanOf returns the base offset of an index or extent map whose segment does not exist.
func (r *recovery) orphanOf(name string) (base Offset, ok bool) {
	for _, suffix := range []string{indexSuffix, timesSuffix, shared.MapSuffix} {
		if stem, has := strings.CutSuffix(name, suffix); has {
			base, ok = parseSegmentName(stem + logSuffix)
			s := r.segmentAt(base)
			return base, ok && (s == nil || s.base != base)
		}
	}
	return 0, false
}

// checkSegment reads the segment that should hold an offset, as far as the scan will not.
func (r *recovery) checkSegment(o Offset) error {
	i, end := (&segmentSet{list: r.segments}).find(o), r.state.recovery.offset
	if i+1 < len(r.segments) {
		end = min(end, r.segments[i+1].base)
	}
	if i < 0 || end <= max(o, r.state.start) {
		return nil
	}
	s := r.segments[i]
	err := r.checkBatches(&position{offset: s.base, segment: s.base}, end)
	if corrupt, ok := errors.AsType[*CorruptError](err); ok && s.base == o {
		corrupt.Err = fmt.Errorf("%w, because %s is missing or outdated", corrupt.Err, s.mapPath())
	}
	return err
}

// checkBatches verifies that the segments have all batches from at up to an offset, and advances
// at.
func (r *recovery) checkBatches(at *position, end Offset) error {
	var sc *scanner
	for at.offset < end {
		s := r.segmentAt(at.offset)
		if s != nil && s.base == at.offset {
			at.segment, at.pos, sc = s.base, 0, nil
		} else if s == nil || s.base != at.segment {
			return r.missingSegment(at.offset)
		}
		if sc == nil {
			info, err := s.fs.Stat(s.path)
			if err != nil {
				return wrapReadError(err)
			}
			sc = &scanner{seg: s, pos: at.pos, size: info.Size()}
		}
		if at.pos >= sc.size {
			return s.corrupt(sc.size, fmt.Errorf("%w: the segment is outdated, or %s is missing",
				batch.ErrShort, segmentPath(s.fs, r.l.dir, at.offset)))
		}
		b, err := sc.next()
		if err == nil {
			err = checkBatch(s, b, at.offset)
		}
		if err != nil {
			return scanError(s, at.pos, fmt.Errorf("offsets from %d on: %w", at.offset, err))
		}
		at.offset, at.pos = b.LastOffset()+1, sc.pos
	}
	return nil
}

// tailCheck verifies that the segments have everything between the recovery point and the journal's
// entries. Otherwise the replay would put the only copy of those entries into a file that the
// operator is about to replace.
type tailCheck struct {
	r    *recovery
	at   position // Everything below is in the segments or in the entries.
	last journal.Sequence
}

// add is called for each entry, before it is applied.
func (t *tailCheck) add(seq journal.Sequence, e journal.Entry) error {
	r, isFirst := t.r, seq != t.last
	if !r.hasState || r.l.o.Inventory == nil || Offset(e.End) <= r.state.flushed {
		return nil
	}
	if t.last == 0 {
		if err := t.begin(); err != nil {
			return err
		}
	}
	t.last = seq
	if e.Kind == journal.Ref && !isFirst { // A crash may have interrupted this record's writes.
		return nil
	}
	if err := r.checkBatches(&t.at, Offset(e.First)); err != nil {
		return err
	}
	if end := Offset(e.End); e.Kind != journal.Ref && end > t.at.offset {
		t.at = position{offset: end, segment: Offset(e.Segment), pos: e.Position + int64(e.Length)}
	}
	return nil
}

// begin verifies the batches that the recovery state calls flushed.
func (t *tailCheck) begin() error {
	r := t.r
	t.at = r.state.recovery.position()
	if t.at.pos > 0 {
		s := r.segmentAt(t.at.segment)
		if s == nil || s.base != t.at.segment {
			return r.missingSegment(t.at.segment)
		}
		info, err := s.fs.Stat(s.path)
		if err != nil {
			return wrapReadError(err)
		}
		if info.Size() < t.at.pos {
			return s.endsEarly(info.Size(), t.at.pos)
		}
	}
	return r.checkBatches(&t.at, r.state.flushed)
}

// shrunkMaps returns the base offsets of the segments whose extent maps end earlier than noted.
func (r *recovery) shrunkMaps() (bases []Offset, _ error) {
	for noted := r.l.o.Inventory.Get(r.l.mapsRow()); len(noted) >= 2; noted = noted[2:] {
		base, end := Offset(noted[0]), noted[1]
		if s := r.segmentAt(base); s != nil && s.base == base {
			last, err := s.extents.Load().Find(end-1, math.MaxInt64)
			if err != nil {
				return nil, wrapReadError(err)
			}
			if len(last) == 0 {
				bases = append(bases, base)
			}
		}
	}
	return bases, nil
}
