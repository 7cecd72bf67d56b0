package log

import (
	"fmt"
	"sort"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file has what a segment needs if some of its bytes are in shared files. Its own file is
// sparse there, but has its full length.

// skippedBytesMin is the shortest shared range around which a write-back divides its write.
const skippedBytesMin = 32 << 10

// mapPath returns the path of the segment's extent map.
func (s *segment) mapPath() string {
	return s.path[:len(s.path)-len(logSuffix)] + shared.MapSuffix
}

// ensureExtents returns the segment's map, and opens it if necessary. sharing is nil in a log that
// is only inspected or replayed. The caller holds Log.mu or has exclusive access to the segment.
func (s *segment) ensureExtents(sharing *Sharing) *shared.Map {
	if s.extents.Load() == nil {
		var store *shared.Store
		if sharing != nil {
			store = sharing.store
		}
		s.extents.Store(shared.OpenMap(s.fs, s.mapPath(), store))
	}
	return s.extents.Load()
}

// readFiles works like io.ReaderAt on the segment's own file and its shared files.
func (s *segment) readFiles(p []byte, pos int64, access shared.Access) (int, error) {
	f, err := s.file()
	if err != nil {
		return 0, err
	}
	extents := s.extents.Load()
	if _, isInspected := f.(*inspectedFile); isInspected && extents != nil {
		// Another process may unshare the bytes and remove their file after the map was read. The read
		// below then sees the new map.
		if n, err := extents.ReadAt(f, p, pos, shared.Complete); err == nil {
			return n, nil
		}
	}
	n, err := extents.ReadAt(gatedFile{s, f}, p, pos, access)
	if extents != nil && s.isClosed() { // The map may have been deleted with the log's directory.
		return 0, fmt.Errorf("read segment %s: %w", s.path, ErrClosed)
	}
	return n, err
}

// gatedFile is a segment's own file, whose cold reads leave room for commits.
type gatedFile struct {
	s *segment
	f vfs.LogFile
}

// ReadAt implements io.ReaderAt.
func (g gatedFile) ReadAt(p []byte, pos int64) (int, error) {
	return g.s.gate.ReadAt(g.s.limiter.Load(), g.f, p, pos)
}

func (s *segment) isClosed() bool {
	s.open.Lock()
	defer s.open.Unlock()
	return s.open.closed
}

// wrapMapError classifies a failure to prepare a new version of a map, which has changed nothing.
func wrapMapError(err error) error {
	if vfs.IsShortage(err) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return wrapReadError(err)
}

// cutExtentsLocked installs the map that a truncation has prepared, and syncs the directory.
func (s *segment) cutExtentsLocked(prepared *shared.Replacement, pos int64, dir *swapDir) error {
	if prepared == nil {
		// A write that ended since may have given the segment its first extents.
		prepared = s.extents.Load().CutPending(pos)
	}
	return prepared.Install(dir.sync)
}

// blockRange is the positions [from, to) of a segment.
type blockRange struct{ from, to int64 }

// extentsFrom returns the extents that end above a position.
func extentsFrom(extents []shared.Extent, pos int64) []shared.Extent {
	return extents[sort.Search(len(extents), func(i int) bool { return extents[i].End() > pos }):]
}

// sharedEnd returns the first position from pos on that is in none of the extents.
func sharedEnd(pos int64, extents []shared.Extent) int64 {
	for _, e := range extentsFrom(extents, pos) {
		if e.Pos > pos {
			break
		}
		pos = e.End()
	}
	return pos
}

// ownBlocks returns the whole blocks that a write-back of the bytes [from, to) must write: those
// with a byte outside the extents.
func ownBlocks(from, to int64, extents []shared.Extent) (blocks []blockRange) {
	add := func(from, to int64) {
		r, last := blockRange{alignDown(from), alignUp(to)}, len(blocks)-1
		if last >= 0 && r.from-blocks[last].to < skippedBytesMin {
			blocks[last].to = r.to
		} else {
			blocks = append(blocks, r)
		}
	}
	for _, e := range extentsFrom(extents, from) {
		if e.Pos >= to {
			break
		}
		if e.Pos > from {
			add(from, e.Pos)
		}
		from = e.End()
	}
	if from < to {
		add(from, to)
	}
	return blocks
}

// extendOverExtents gives the segment's file its length if the last bytes are in a shared file.
// Truncate would do that too, but may free the space that later appends have preallocated.
func (s *segment) extendOverExtents(f vfs.LogFile, length int64) error {
	if s.extents.Load() == nil {
		return nil
	}
	size, err := f.Size()
	if err == nil && size < length {
		_, err = f.WriteAt([]byte{0}, length-1)
	}
	if err != nil {
		return fmt.Errorf("extend segment %s: %w", s.path, err)
	}
	return nil
}
