package shared

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file changes the file of a map. The caller syncs the directory after each replacement. A
// shortage of space or descriptors changes nothing, and the call can be repeated.

// tmpSuffix marks a replacement that is being written. The log removes such files after a crash.
const tmpSuffix = ".tmp"

// syncError describes a failed sync. It does not count as a shortage even if the disk was full,
// because a repeated sync would succeed without writing the data.
func syncError(path string, err error) error {
	if vfs.IsShortage(err) && !vfs.IsOutOfFDs(err) {
		err = errors.New(err.Error())
	}
	return fmt.Errorf("sync %s: %w", path, err)
}

// Sync makes the pending extents that begin below a position durable in the map's file. Those that
// end above it stay pending. isNew reports that it has created the file. m may be nil.
func (m *Map) Sync(limit int64) (isNew bool, err error) {
	pending := m.Pending()
	for len(pending) > 0 && pending[len(pending)-1].Pos >= limit {
		pending = pending[:len(pending)-1]
	}
	if len(pending) == 0 {
		return false, nil
	}
	var last Extent
	var number int
	var salt uint32
	err = m.withFile(func(f *mapFile) {
		last, number = f.last()
		if salt = f.salt; f.err == nil {
			m.setStored(Span{f.first.File, last.File})
		}
	})
	if isNew = number < 0; err == nil && isNew {
		r := &Replacement{m: m}
		if err = r.write(pending, salt); err == nil {
			err = r.rename()
		}
	} else if err == nil {
		// An earlier call may have written some of them before the disk was full.
		rest := slices.DeleteFunc(slices.Clone(pending), func(e Extent) bool { return e.Pos <= last.Pos })
		err = m.appendEntries(encodeEntries(rest, salt), number+1)
	}
	if err != nil {
		return false, err
	}
	if pending[len(pending)-1].End() > limit {
		pending = pending[:len(pending)-1]
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.pending = slices.Clone(m.mu.pending[len(pending):])
	return isNew, nil
}

func (m *Map) appendEntries(entries []byte, number int) error {
	f, err := m.fs.OpenLog(m.path)
	if err != nil {
		return fmt.Errorf("open %s: %w", m.path, err)
	}
	if _, err = f.WriteAt(entries, int64(number)*entryBytes); err != nil {
		err = fmt.Errorf("write %s: %w", m.path, err)
	} else if err = f.SyncData(); err != nil {
		err = syncError(m.path, err)
	}
	return errors.Join(err, f.Close())
}

// Replacement is a new version of a map whose file is written, but has a temporary name.
type Replacement struct {
	m       *Map
	edit    func([]Extent) []Extent
	isEmpty bool
	freed   Span // the files that may lose references
}

// PrepareCut prepares the removal of all bytes from a position on. m may be nil, and the result is
// nil then.
func (m *Map) PrepareCut(pos int64) (*Replacement, error) {
	if m == nil {
		return nil, nil
	}
	removed, err := m.find(pos, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	freed := Span{}
	if len(removed) > 0 {
		freed = Span{removed[0].File, math.MaxUint64}
	}
	return m.prepare(freed, cutAt(pos))
}

// CutPending is like PrepareCut for a map that has no file yet. It does no I/O.
func (m *Map) CutPending(pos int64) *Replacement {
	if m == nil {
		return nil
	}
	return &Replacement{m: m, edit: cutAt(pos), isEmpty: true}
}

func cutAt(pos int64) func([]Extent) []Extent {
	return func(extents []Extent) (kept []Extent) {
		for _, e := range extents {
			if e = e.within(0, pos); e.Length > 0 {
				kept = append(kept, e)
			}
		}
		return kept
	}
}

// PrepareDrop prepares the removal of some extents, whose bytes are durable in the segment's file.
// They must be in ascending order.
func (m *Map) PrepareDrop(dropped []Extent) (*Replacement, error) {
	freed := Span{dropped[0].File, dropped[len(dropped)-1].File}
	return m.prepare(freed, func(extents []Extent) []Extent {
		return slices.DeleteFunc(slices.Clone(extents), func(e Extent) bool {
			_, isDropped := slices.BinarySearchFunc(dropped, e, byPosition)
			return isDropped
		})
	})
}

// Restore adds the extents that the commit journal has kept during a crash. It always replaces the
// file, whose newest entries may exist only in the page cache. No extents may be pending.
func (m *Map) Restore(journaled []Extent) error {
	r, err := m.prepare(Span{}, func(stored []Extent) (merged []Extent) {
		all := slices.Concat(stored, journaled)
		slices.SortStableFunc(all, byPosition)
		end := int64(0)
		for _, e := range all {
			if e = e.within(end, math.MaxInt64); e.Length > 0 {
				merged, end = append(merged, e), e.End()
			}
		}
		return merged
	})
	if err == nil {
		err = r.rename()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.stored = allFiles
	return err
}

func byPosition(a, b Extent) int { return cmp.Compare(a.Pos, b.Pos) }

// prepare writes the stored extents as edit returns them.
func (m *Map) prepare(freed Span, edit func([]Extent) []Extent) (*Replacement, error) {
	var stored []Extent
	var salt uint32
	err := m.withFile(func(f *mapFile) { stored, salt = f.between(nil, always, never), f.salt })
	if err != nil {
		return nil, err
	}
	r := &Replacement{m: m, edit: edit, freed: freed}
	if err := r.write(edit(stored), salt); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Replacement) write(extents []Extent, previousSalt uint32) error {
	r.isEmpty = len(extents) == 0
	if r.isEmpty {
		return nil
	}
	path := r.m.path + tmpSuffix
	f, err := r.m.fs.Create(path, pebblevfs.WriteCategoryUnspecified)
	if err == nil {
		if _, err = f.Write(encodeEntries(extents, nextSalt(previousSalt, extents[0]))); err == nil {
			err = f.Sync()
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		r.Abandon()
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func (r *Replacement) rename() (err error) {
	m := r.m
	if r.isEmpty {
		m.hasFile.Store(false)
		if err = m.fs.Remove(m.path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	} else if err = m.fs.Rename(m.path+tmpSuffix, m.path); err == nil {
		m.hasFile.Store(true)
	}
	if err != nil {
		return fmt.Errorf("replace %s: %w", m.path, err)
	}
	return nil
}

// Install replaces the map, and calls syncDir before it lets the store remove the files that the
// map has given up. It needs no file descriptor. r may be nil.
func (r *Replacement) Install(syncDir func() error) error {
	if r == nil {
		return syncDir()
	}
	m := r.m
	if err := r.rename(); err != nil {
		return err
	}
	m.mu.Lock()
	if n := len(m.mu.pending); n > 0 {
		r.freed = r.freed.With(Span{m.mu.pending[0].File, m.mu.pending[n-1].File})
		m.mu.pending = r.edit(m.mu.pending)
	}
	m.changes.Add(1)
	m.mu.Unlock()
	if err := syncDir(); err != nil {
		m.store.pin(m.fs.PathDir(m.path), r.freed)
		return err
	}
	m.store.markStale(r.freed)
	return nil
}

// Abandon removes the temporary file. If that fails, the next replacement overwrites it. r may be
// nil.
func (r *Replacement) Abandon() {
	if r != nil && !r.isEmpty {
		_ = r.m.fs.Remove(r.m.path + tmpSuffix)
	}
}
