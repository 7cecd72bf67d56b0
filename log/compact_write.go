package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// cleanedSuffix marks the files of a segment that compaction is still writing.
	cleanedSuffix = ".cleaned"
	// compactWriteBytes is the size of one write.
	compactWriteBytes = 1 << 20
	// compactDirtyBytesMax limits the unsynced bytes of a compaction, so that the fdatasync of a
	// commit does not wait for a whole segment to reach the disk.
	compactDirtyBytesMax = 16 << 20
)

// compactRun writes the retained records of a segment run to a new segment, and swaps it in.
func (c *compactor) compactRun(run segmentRun) error {
	changed := c.res.Counts.Changed
	w, err := newCleanedSegment(c, run.base)
	if err != nil {
		return err
	}
	err = c.fill(w, run)
	if err == nil && len(run.segments) == 1 && run.from.pos == 0 && c.res.Counts.Changed == changed {
		c.l.closeUnused(run.segments[0], 1)
		return w.discard() // nothing was removed or merged
	}
	if err == nil {
		err = w.finish(run.end)
	}
	if err == nil {
		err = c.swap(w, run)
	}
	if err != nil {
		return errors.Join(c.writeError(err), w.discard())
	}
	c.res.Segments += len(run.segments)
	c.res.Replacements++
	if c.onReplaced != nil {
		return c.onReplaced(run.base, run.end)
	}
	return nil
}

// fill passes all batches of the run through the filter into w.
func (c *compactor) fill(w *cleanedSegment, run segmentRun) error {
	for i, s := range run.segments {
		from := boundary{offset: s.base}
		if i == 0 && run.from.pos > 0 {
			from = run.from
		}
		sc := &scanner{seg: s, pos: from.pos, size: s.size.Load(), buf: c.readBuf}
		// Stop at the end offset, not at the end of the file. Older releases could leave trailing zeros.
		for next, end := from.offset, Offset(s.end.Load()); next < end; {
			at := sc.pos
			b, err := sc.next()
			if err == nil {
				err = checkBatch(s, b, next)
			}
			if err != nil {
				return scanError(s, at, err)
			}
			next = b.LastOffset() + 1
			if err := c.countRead(b); err != nil {
				return err
			}
			if err := w.add(b, c.minKeepOf(b, run)); err != nil {
				return err
			}
		}
		if cap(sc.buf) <= 2*scanBlockBytes { // do not retain a buffer that grew for one large batch
			c.readBuf = sc.buf
		}
	}
	return nil
}

// minKeepOf returns the minimum that must remain of b. The last batch of the compacted range keeps
// a record, so that clients can advance past it. The last batch of a segment keeps its header, so
// that the segment keeps its end offset.
func (c *compactor) minKeepOf(b batch.Batch, run segmentRun) compaction.MinKeep {
	switch b.LastOffset() + 1 {
	case c.readableTo:
		return compaction.Record
	case run.end:
		return compaction.Header
	default:
		return compaction.Nothing
	}
}

// writeError classifies a compaction error. A shortage while writing becomes ErrNoSpace, and any
// other write or sync error fails the log. Errors from reads and callbacks are returned unchanged.
func (c *compactor) writeError(err error) error {
	var failed *cleanedError
	switch {
	case !errors.As(err, &failed):
		return err
	case vfs.IsShortage(err):
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	default:
		return c.l.fail(err)
	}
}

// cleanedError is a failure to write a cleaned segment.
type cleanedError struct{ err error }

func (e *cleanedError) Error() string { return e.err.Error() }
func (e *cleanedError) Unwrap() error { return e.err }

// cleanedSegment is the output of a compaction while it is being written. Its files end in
// cleanedSuffix, so recovery removes them.
type cleanedSegment struct {
	c    *compactor
	seg  *segment
	file vfs.LogFile

	buf   []byte // output that is not in the file yet
	pos   int64  // where buf begins in the file
	dirty int64  // bytes written since the last sync
}

func newCleanedSegment(c *compactor, base Offset) (*cleanedSegment, error) {
	fs := c.l.o.FS
	w := &cleanedSegment{c: c, seg: newSegment(fs, c.l.dir, base), buf: c.writeBuf[:0]}
	for _, path := range w.paths() {
		*path += cleanedSuffix
		// An earlier pass may have failed to remove the file.
		if err := fs.Remove(*path); err != nil && !isNotExist(err) {
			return nil, fmt.Errorf("remove %s: %w", *path, err)
		}
	}
	f, err := w.seg.file()
	if err != nil {
		return nil, c.writeError(&cleanedError{err})
	}
	w.file = f
	return w, nil
}

func (w *cleanedSegment) paths() []*string {
	return []*string{&w.seg.path, &w.seg.index.path, &w.seg.times.path}
}

// add filters b and appends the result.
func (w *cleanedSegment) add(b batch.Batch, floor compaction.MinKeep) error {
	before := len(w.buf)
	var err error
	w.buf, err = w.c.filter(w.buf, b, floor)
	if err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	filtered := batch.Batch(w.buf[before:])
	if changed := w.c.res.Counts.Add(b, filtered); changed {
		if err := checkFiltered(b, filtered, floor); err != nil {
			return err
		}
	}
	if len(filtered) == 0 {
		return nil
	}
	at := w.pos + int64(before)
	if err := w.seg.observeLocked(filtered, at, w.c.l.o.IndexIntervalBytes); err != nil {
		return &cleanedError{err}
	}
	if len(w.buf) < compactWriteBytes {
		return nil
	}
	return w.write()
}

// checkFiltered verifies that the filter's output is a valid replacement for b.
func checkFiltered(b, filtered batch.Batch, floor compaction.MinKeep) error {
	if len(filtered) == 0 && floor == compaction.Nothing {
		return nil
	}
	if err := batch.CheckStored(filtered); err != nil {
		return fmt.Errorf("%w: batch at offset %d: %w", ErrBadFilter, b.BaseOffset(), err)
	}
	if filtered.BaseOffset() != b.BaseOffset() || filtered.LastOffset() != b.LastOffset() ||
		filtered.LeaderEpoch() != b.LeaderEpoch() || filtered.Count() > b.Count() {
		return fmt.Errorf("%w: offsets %d to %d, epoch %d, %d records became offsets %d to %d, epoch "+
			"%d, %d records", ErrBadFilter, b.BaseOffset(), b.LastOffset(), b.LeaderEpoch(), b.Count(),
			filtered.BaseOffset(), filtered.LastOffset(), filtered.LeaderEpoch(), filtered.Count())
	}
	return nil
}

// write moves the buffer to the file.
func (w *cleanedSegment) write() error {
	if err := w.c.pace(len(w.buf)); err != nil {
		return err
	}
	if _, err := w.file.WriteAt(w.buf, w.pos); err != nil {
		return &cleanedError{fmt.Errorf("write %s: %w", w.seg.path, err)}
	}
	w.pos += int64(len(w.buf))
	w.dirty += int64(len(w.buf))
	w.c.res.BytesWritten += int64(len(w.buf))
	w.buf = w.buf[:0]
	if cap(w.buf) > 2*compactWriteBytes {
		w.buf = nil // do not retain a buffer that grew for one large batch
	}
	if w.dirty < compactDirtyBytesMax {
		return nil
	}
	return w.sync()
}

func (w *cleanedSegment) sync() error {
	w.dirty = 0
	if err := w.file.SyncData(); err != nil {
		return &cleanedError{fmt.Errorf("fdatasync %s: %w", w.seg.path, err)}
	}
	return nil
}

// finish seals the segment and syncs its three files. It does not sync the directory.
func (w *cleanedSegment) finish(end Offset) error {
	if err := w.write(); err != nil {
		return err
	}
	w.c.writeBuf = w.buf
	if err := w.sync(); err != nil {
		return err
	}
	w.seg.size.Store(w.pos)
	if err := w.seg.sealLocked(end); err != nil {
		return &cleanedError{err}
	}
	for _, t := range []*table{w.seg.index, w.seg.times} {
		if _, err := t.sync(); err != nil {
			return &cleanedError{err}
		}
	}
	return nil
}

// discard removes the segment's files. If that fails, the next pass or the next Open removes them.
func (w *cleanedSegment) discard() error {
	w.seg.release()
	var first error
	for _, path := range w.paths() {
		if err := w.c.l.o.FS.Remove(*path); err != nil && !isNotExist(err) && first == nil {
			first = fmt.Errorf("remove %s: %w", *path, err)
		}
	}
	return first
}
