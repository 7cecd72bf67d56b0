package log

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.uber.org/zap"
)

// dirPerm is the mode of the folders made here: like the files, for the owner and its group.
const dirPerm = 0o750

// load makes the folder, and reads the note, the epochs and the names in it.
func (r *recovery) load() error {
	fs, dir := r.l.o.FS, r.l.dir
	r.l.swapping.stored = true // no file says that nothing is compacted
	if r.untouched = r.l.o.Folder == FolderEmpty; r.untouched {
		return nil
	}
	if err := makeDir(fs, dir); err != nil {
		return err
	}
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("list: %w", refused(err))
	}
	if r.untouched = !slices.ContainsFunc(names, isLogFile); r.untouched {
		return r.keepFolder()
	}
	if err := r.loadNote(); err != nil {
		return err
	}
	if r.epochs, r.epochsKnown, err = loadEpochs(fs, dir); err != nil {
		return err
	}
	if slices.ContainsFunc(names, isOfCompaction) {
		if err := r.loadCompaction(); err != nil {
			return err
		}
		if names, err = fs.List(dir); err != nil {
			return fmt.Errorf("list: %w", refused(err))
		}
	}
	r.findSegments(names)
	return r.removeStrays(names)
}

// loadNote reads the newest intact slot of the note, if there is one.
func (r *recovery) loadNote() (err error) {
	l := r.l
	if l.flushing.note, r.noted, err = loadNote(l.o.FS, l.dir); err != nil {
		return err
	}
	r.note, r.rotten = l.flushing.note.state, l.flushing.note.rotten
	if l.o.Settled {
		l.flushing.note.synced = r.note
	}
	return nil
}

// findSegments takes the segments among the names in the folder, oldest first.
func (r *recovery) findSegments(names []string) {
	for _, name := range names {
		if base, ok := parseSegmentName(name); ok {
			r.segments = append(r.segments, r.newSegment(base))
		}
	}
	slices.SortFunc(r.segments, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
}

// newSegment returns a segment that may have gaps where the log may.
func (r *recovery) newSegment(base Offset) *segment {
	s := newSegment(r.l.o.FS, r.l.dir, base)
	s.gapsBelow.Store(int64(r.l.swapping.state.gapsBelow))
	return s
}

// loadCompaction reads how far the log is compacted, and ends what a crash has interrupted of it.
func (r *recovery) loadCompaction() error {
	l := r.l
	state, known, err := loadCompaction(l.o.FS, l.dir)
	if err != nil {
		return err
	}
	if !known {
		// It was replaced atomically, so no crash leads here. There may be gaps everywhere, and what
		// is compacted is compacted again.
		l.o.Logger.Warn("the note of compaction is damaged; the log counts as not compacted",
			zap.String("dir", l.dir))
		state.gapsBelow = math.MaxInt64
	}
	l.swapping.state, l.swapping.stored = state, known
	l.cleanTo.Store(int64(state.cleanTo))
	return r.finishSwaps()
}

// removeStrays deletes what a crash has left behind: an atomic write that did not finish, the
// index of a segment whose log file was deleted first by retention.
func (r *recovery) removeStrays(names []string) error {
	has := map[string]bool{}
	for _, s := range r.segments {
		has[r.l.o.FS.PathBase(s.path)] = true
	}
	for _, name := range names {
		stray := strings.HasSuffix(name, ".tmp")
		for _, suffix := range []string{indexSuffix, timesSuffix} {
			if stem, ok := strings.CutSuffix(name, suffix); ok && !has[stem+logSuffix] {
				_, stray = parseSegmentName(stem + logSuffix)
			}
		}
		if !stray {
			continue
		}
		if err := r.l.o.FS.Remove(r.l.o.FS.PathJoin(r.l.dir, name)); err != nil {
			return fmt.Errorf("remove what a crash left: %w", err)
		}
	}
	return nil
}
