package log

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/shared"
)

// This file is the first stage of recovery. The recovery state is the content of the recovery-point
// file: the start offset, the flushed end (below which all records are durable), and the recovery
// point at which Open starts to scan.

// dirPerm is the mode of new directories. Like the files, they are accessible only to the user and
// the group.
const dirPerm = 0o750

// load creates the directory if necessary, and reads the recovery state, the leader epochs, the
// compaction state and the list of segments.
func (r *recovery) load() error {
	fs, dir := r.l.o.FS, r.l.dir
	r.l.swapping.stored = true // a missing compaction file represents the zero state
	r.untouched = r.l.o.DirState == DirEmpty
	if r.untouched {
		return r.checkUnused()
	}
	names, err := fs.List(dir)
	if err != nil && !isNotExist(err) {
		return fmt.Errorf("list: %w", wrapReadError(err))
	}
	r.findUnreplayed(names)
	r.untouched = !slices.ContainsFunc(names, isLogFile)
	if r.untouched {
		return r.loadUntouched(isNotExist(err))
	}
	if err := r.loadState(); err != nil {
		return err
	}
	r.hasEpochsFile = slices.Contains(names, epochsName)
	r.epochs, r.epochsKnown, err = loadEpochs(fs, dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, isCompactionFile) {
		if err := r.loadCompaction(); err != nil {
			return err
		}
		if names, err = fs.List(dir); err != nil {
			return fmt.Errorf("list: %w", wrapReadError(err))
		}
	}
	r.findSegments(names)
	if err := r.checkFiles(names); err != nil {
		return err
	}
	return r.removeStrays(names)
}

// loadUntouched prepares the directory of a log that has no files.
func (r *recovery) loadUntouched(isMissing bool) error {
	if err := r.checkUnused(); err != nil {
		return err
	}
	if isMissing {
		if err := makeDir(r.l.o.FS, r.l.dir); err != nil || r.l.o.DirState == DirInDurableParent {
			return err // makeDir has synced the parent
		}
	}
	return r.syncUntouchedDir()
}

// loadState reads the newest intact slot of the recovery-point file, if there is one.
func (r *recovery) loadState() (err error) {
	l := r.l
	l.flushing.file, r.hasState, err = loadRecoveryFile(l.o.FS, l.dir)
	if err != nil {
		return err
	}
	r.state, r.stateCorrupt = l.flushing.file.state, l.flushing.file.corrupt
	if l.o.CleanShutdown {
		l.flushing.file.synced = r.state
	}
	return nil
}

// findSegments fills r.segments from a directory listing, oldest first.
func (r *recovery) findSegments(names []string) {
	slices.Sort(names)
	for _, name := range names {
		base, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		s := r.newSegment(base)
		for _, t := range []*table{s.index, s.times} {
			_, exists := slices.BinarySearch(names, r.l.o.FS.PathBase(t.path))
			t.mu.loaded = !exists // An index without a file is known to be empty.
		}
		if _, exists := slices.BinarySearch(names, r.l.o.FS.PathBase(s.mapPath())); exists {
			s.ensureExtents(r.l.o.Sharing)
		}
		r.segments = append(r.segments, s)
	}
	slices.SortFunc(r.segments, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
}

// newSegment returns a segment that inherits the log's gapsBelow.
func (r *recovery) newSegment(base Offset) *segment {
	s := newSegment(r.l.o.FS, r.l.dir, base)
	s.gapsBelow.Store(int64(r.l.swapping.state.gapsBelow))
	return s
}

// loadCompaction reads the compaction state and cleans up after an interrupted compaction.
func (r *recovery) loadCompaction() error {
	l := r.l
	state, known, err := loadCompaction(l.o.FS, l.dir)
	if err != nil {
		return err
	}
	if !known {
		// A crash cannot cause this, because the file is replaced atomically. Accept gaps everywhere, and
		// let the next compaction start from the beginning.
		l.o.Logger.Warn("the compaction state file is corrupt; treating the log as uncompacted",
			zap.String("dir", l.dir))
		state.gapsBelow = math.MaxInt64
	}
	l.swapping.state, l.swapping.stored = state, known
	l.cleanTo.Store(int64(state.cleanTo))
	return r.finishSwaps()
}

// removeStrays deletes the files that a crash can leave: temporary files of atomic writes, and
// indexes of deleted segments.
func (r *recovery) removeStrays(names []string) error {
	for _, name := range names {
		_, isOrphan := r.orphanOf(name)
		if !isOrphan && !strings.HasSuffix(name, ".tmp") {
			continue
		}
		if path := r.l.o.FS.PathJoin(r.l.dir, name); isMapName(name) {
			r.orphanMaps = append(r.orphanMaps, path)
		} else if err := r.l.o.FS.Remove(path); err != nil {
			return fmt.Errorf("remove a file left by a crash: %w", err)
		}
	}
	return nil
}

// removeOrphanMaps deletes some or all of r.orphanMaps.
func (r *recovery) removeOrphanMaps(paths ...string) error {
	for _, path := range slices.Clone(paths) {
		if i := slices.Index(r.orphanMaps, path); i >= 0 {
			r.orphanMaps = slices.Delete(r.orphanMaps, i, i+1)
			if err := r.l.o.FS.Remove(path); err != nil {
				return fmt.Errorf("remove a file left by a crash: %w", err)
			}
		}
	}
	return nil
}

func isMapName(name string) bool { return strings.HasSuffix(name, shared.MapSuffix) }
