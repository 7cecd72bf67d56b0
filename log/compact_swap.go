package log

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// swapSuffix is the suffix of a swap file, "<base>-<end>.swap". A swap file is a complete, durable
// compacted segment that does not have its final name yet. It supersedes all segments whose base
// offset is in [base, end).
const swapSuffix = ".swap"

// errReplaced means that compaction has replaced a pinned segment and its indexes. The reader must
// retry.
var errReplaced = errors.New("segment has been replaced by a compacted one")

// swapName is the offset range in the name of a swap file.
type swapName struct{ base, end Offset }

// path returns the file's path.
func (s swapName) path(fs vfs.FS, dir string) string {
	name := fmt.Sprintf("%0*d-%0*d%s", baseDigits, s.base, baseDigits, s.end, swapSuffix)
	return fs.PathJoin(dir, name)
}

// parseSwapName returns the range in a swap file's name.
func parseSwapName(name string) (s swapName, ok bool) {
	stem, ok := strings.CutSuffix(name, swapSuffix)
	if !ok {
		return s, false
	}
	left, right, _ := strings.Cut(stem, "-")
	s.base, ok = parseSegmentName(left + logSuffix)
	if !ok {
		return s, false
	}
	s.end, ok = parseSegmentName(right + logSuffix)
	return s, ok && s.base < s.end
}

// swap replaces a run of segments with their compacted segment. The rename to the swap name is the
// point of no return. The originals stay untouched until that rename is durable, and are not needed
// afterwards.
func (c *compactor) swap(w *cleanedSegment, run segmentRun) error {
	l := c.l
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if !c.isCurrent(run) {
		return errCompactionStale
	}
	if err := l.writable(); err != nil {
		return err
	}
	l.o.Inventory.Save() // An older recovery state would replay the journal into the new segment.
	// Open all files first, so that running out of file descriptors only postpones the swap. The
	// segments are pinned, so their files stay open.
	for _, s := range run.segments {
		if _, err := s.file(); err != nil {
			return &cleanedError{err}
		}
	}
	d, err := openSwapDir(l.o.FS, l.dir)
	if err != nil {
		return &cleanedError{err}
	}
	defer d.close()
	name := swapName{run.base, run.end}
	if err := d.fs.Rename(w.seg.path, name.path(d.fs, l.dir)); err != nil {
		return &cleanedError{fmt.Errorf("rename a compacted segment: %w", err)}
	}
	// From here on every error is fatal, because it is unknown whether the next Open will find the
	// swap file.
	if err := d.sync(); err != nil {
		return l.fail(err)
	}
	var originals []string
	for _, s := range run.segments {
		if err := s.retire(); err != nil {
			return l.fail(err)
		}
		for _, path := range s.paths() {
			originals = append(originals, d.fs.PathBase(path))
		}
	}
	if err := d.finish(name, originals); err != nil {
		return l.fail(err)
	}
	l.install(w, run)
	return nil
}

// isCurrent reports whether the run's segments are still part of the log, sealed and unchanged. The
// caller holds Log.swapping, which excludes AdvanceStart and Truncate.
func (c *compactor) isCurrent(run segmentRun) bool {
	l := c.l
	set := l.set.Load()
	i := set.find(run.base)
	return l.truncations.Load() == c.truncations && i >= 0 && i+len(run.segments) < len(set.list) &&
		slices.Equal(set.list[i:i+len(run.segments)], run.segments) &&
		l.recovery.Load().segment >= run.end
}

// retire prepares s for replacement. It opens the segment file, so that readers can continue after
// the file is unlinked. It also disables the indexes, whose paths may soon belong to the new
// segment.
func (s *segment) retire() error {
	if _, err := s.file(); err != nil {
		return err
	}
	s.extents.Load().Retire()
	s.repair.Lock() // a concurrent index rebuild would overwrite the new segment's index
	defer s.repair.Unlock()
	s.index.replaced.Store(true)
	s.times.replaced.Store(true)
	return nil
}

// swapDir is an open log directory. Holding it open lets a swap, truncation or reset sync the
// directory without needing another file descriptor.
type swapDir struct {
	fs   vfs.FS
	path string
	file io.Closer
	// fsync makes the directory entries durable.
	fsync func() error
}

func openSwapDir(fs vfs.FS, dir string) (*swapDir, error) {
	f, err := fs.OpenDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open log directory %s: %w", dir, err)
	}
	return &swapDir{fs: fs, path: dir, file: f, fsync: f.Sync}, nil
}

func (d *swapDir) close() { _ = d.file.Close() } // nothing was written through it

func (d *swapDir) sync() error {
	if err := d.fsync(); err != nil {
		return fmt.Errorf("sync directory %s: %w", d.path, err)
	}
	return nil
}

// finish completes a swap whose swap file is durable. It removes the listed files that the swap
// supersedes, and renames the swap file over the first original. It is safe to repeat after a crash
// at any point.
func (d *swapDir) finish(name swapName, files []string) error {
	first := newSegment(d.fs, d.path, name.base)
	for _, file := range files {
		path := d.fs.PathJoin(d.path, file)
		if !name.replaces(file) || path == first.path {
			continue
		}
		if err := d.fs.Remove(path); err != nil && !isNotExist(err) {
			return err
		}
	}
	// A crash may have lost an index file. It is rebuilt on demand.
	for _, t := range []*table{first.index, first.times} {
		if err := d.fs.Rename(t.path+cleanedSuffix, t.path); err != nil && !isNotExist(err) {
			return err
		}
	}
	// Without this sync, a crash could keep the rename below and undo the removal of the other
	// originals.
	if err := d.sync(); err != nil {
		return err
	}
	if err := d.fs.Rename(name.path(d.fs, d.path), first.path); err != nil {
		return err
	}
	return d.sync()
}

// replaces reports whether file belongs to a segment that the swap supersedes.
func (s swapName) replaces(file string) bool {
	for _, suffix := range []string{logSuffix, indexSuffix, timesSuffix, shared.MapSuffix} {
		if stem, ok := strings.CutSuffix(file, suffix); ok {
			base, ok := parseSegmentName(stem + logSuffix)
			return ok && base >= s.base && base < s.end
		}
	}
	return false
}

// install publishes the compacted segment to readers, once its files have their final names. The
// caller holds l.swapping.
func (l *Log) install(w *cleanedSegment, run segmentRun) {
	s := newSegment(l.o.FS, l.dir, run.base)
	s.gapsBelow.Store(int64(min(run.end, l.GapsBelow())))
	s.size.Store(w.pos)
	s.end.Store(int64(run.end))
	s.maxTime.Store(w.seg.maxTime.Load())
	s.maxKnown.Store(true)
	l.mu.Lock()
	set := l.set.Load()
	i := set.find(run.base)
	list := slices.Concat(set.list[:i:i], []*segment{s}, set.list[i+len(run.segments):])
	l.set.Store(&segmentSet{list: list})
	l.keepForFrozenLocked(run.segments)
	l.mu.rewrites++
	l.mu.Unlock()
	for _, old := range run.segments {
		old.release()
	}
	w.seg.release() // Close the descriptor used for writing. Readers reopen the file on demand.
}

// awaitSwap waits for a swap or truncation in progress. A reader calls it before retrying.
func (l *Log) awaitSwap() {
	l.swapping.Lock()
	l.swapping.Unlock() //nolint:staticcheck // the empty section is the wait
}

// finishSwaps cleans up after an interrupted compaction. It completes each swap file and removes
// partly written segments.
func (r *recovery) finishSwaps() error {
	fs, dir := r.l.o.FS, r.l.dir
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, file := range names {
		if name, ok := parseSwapName(file); ok {
			if err := finishSwap(fs, dir, name, names); err != nil {
				return fmt.Errorf("finish the swap of %s: %w", file, err)
			}
		}
	}
	for _, file := range names {
		if !strings.HasSuffix(file, cleanedSuffix) {
			continue
		}
		if err := fs.Remove(fs.PathJoin(dir, file)); err != nil && !isNotExist(err) {
			return fmt.Errorf("remove a file left by an interrupted compaction: %w", err)
		}
	}
	return nil
}

// finishSwap completes one swap. files lists the content of dir.
func finishSwap(fs vfs.FS, dir string, name swapName, files []string) error {
	d, err := openSwapDir(fs, dir)
	if err != nil {
		return err
	}
	defer d.close()
	// The swap file's name may not be durable, if the process died before it synced the directory.
	if err := d.sync(); err != nil {
		return err
	}
	return d.finish(name, files)
}
