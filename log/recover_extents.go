package log

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
)

// This file recovers the extent maps, which say where a segment's bytes are in shared files. The
// commit journal has each extent until a recovery state covers it.

// place collects the extent of a Shared entry.
func (p *replay) place(e journal.Entry) error {
	s, err := p.segment(Offset(e.Segment))
	if err != nil {
		return err
	}
	extent := shared.Extent{
		Pos: e.Position, Length: int64(e.Length), File: shared.FileID(e.Place.File),
		At: int64(e.Place.At), Padding: int64(e.Place.Padding),
	}
	extents := s.ensureExtents(p.r.l.o.Sharing)
	if !p.r.hasState {
		// The lost state may have covered the entry, and the bytes may have been unshared since.
		if _, err := s.fs.Stat(extents.PathOf(extent.File)); isNotExist(err) {
			return nil
		}
	}
	p.extents[s.base], p.wrote[s.base] = append(p.extents[s.base], extent), s
	return nil
}

// restoreExtents stores the collected extents in their maps, and extends the segment files over
// them. The caller syncs those files and the directory.
func (p *replay) restoreExtents() error {
	for _, base := range slices.Sorted(maps.Keys(p.extents)) {
		s, extents := p.wrote[base], p.extents[base]
		if err := s.extents.Load().Restore(extents); err != nil {
			return wrapReadError(err)
		}
		f, err := s.file()
		if err != nil {
			return wrapReadError(err)
		}
		size, err := f.Size()
		if err == nil { // After a failed sync, even a sufficient length may not be durable.
			err = f.Truncate(max(size, extents[len(extents)-1].End()))
		}
		if err != nil {
			return fmt.Errorf("extend segment %s: %w", s.path, err)
		}
	}
	return nil
}

// cutExtents removes the extents beyond the recovered end. They belong to appends that were never
// acknowledged or to an interrupted truncation, and would hide the next appends.
func (r *recovery) cutExtents() error {
	s := r.segments[len(r.segments)-1]
	extents, size := s.extents.Load(), s.size.Load()
	beyond, err := extents.Find(size, math.MaxInt64)
	if err != nil || len(beyond) == 0 {
		return wrapReadError(err)
	}
	if err := r.syncStateBeforeDelete(); err != nil {
		return err
	}
	cut, err := extents.PrepareCut(size)
	if err != nil {
		return wrapMapError(err)
	}
	r.changed = true
	return cut.Install(func() error { return r.l.o.FS.SyncDir(r.l.dir) })
}
