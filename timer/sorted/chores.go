package sorted

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file decides which files are written again: those that are broken, sparse or small.

const (
	// mergeFiles is the number of small files that are merged into one.
	mergeFiles = 8
	// mergeGrowth is the least factor by which a merge enlarges the file of each record. It bounds
	// how often a record is written.
	mergeGrowth = 4
)

// Trim is called when the log has only the pending records below a staging offset. It deletes the
// files without pending records, and has those written again that have lost a quarter, or with
// isErasing any record. They serve deliveries until then.
func (s *Store) Trim(below entry.Offset, pending *roaring64.Bitmap, isErasing bool) {
	s.remove(func(f *file) bool {
		next := pending.Iterator()
		next.AdvanceIfNeeded(uint64(f.From))
		return f.To <= below && (!next.HasNext() || next.PeekNext() >= uint64(f.To))
	})
	for _, f := range s.list() {
		if f.From >= below {
			continue
		}
		if lost := s.countLost(f, below, pending); lost > f.records/4 || isErasing && lost > 0 {
			f.isSparse.Store(true)
			s.hasChores.Store(true)
		}
	}
}

// countLost returns how many copies below an offset are not pending, or all if it cannot tell.
func (s *Store) countLost(f *file, below entry.Offset, pending *roaring64.Bitmap) int {
	c := f.contents.Load()
	if c == nil {
		opened, err := s.fs.Open(s.path(f.name()))
		if err != nil {
			return f.records
		}
		defer opened.Close()
		if c, err = (&fileReader{file: opened}).contentsOf(f); err != nil {
			return f.records
		}
	}
	return int(roaring64.AndNot(&c.offsets, pending).Rank(uint64(below - 1)))
}

// EmptySparse erases the files that wait to be written again. An empty file counts as broken, so
// its range is still sorted later, also after a restart.
func (s *Store) EmptySparse() {
	for _, f := range s.list() {
		if !f.isSparse.Swap(false) {
			continue
		}
		f.isBroken.Store(true)
		s.warn(s.fs.Remove(s.path(f.name())))
		empty, err := s.fs.OpenLog(s.path(f.name()))
		if err == nil {
			err = empty.Close()
		}
		s.warn(err)
	}
}

// HasChores reports whether NextChore may return a range.
func (s *Store) HasChores() bool { return s.hasChores.Load() }

// NextChore returns a range that should be sorted again, into a file of at most fileBytes.
func (s *Store) NextChore(fileBytes int) (r Range, ok bool) {
	s.hasChores.Store(false)
	if r, ok = nextChore(s.list(), fileBytes); ok {
		s.hasChores.Store(true)
	}
	return r, ok
}

func nextChore(files []*file, fileBytes int) (r Range, ok bool) {
	for i, f := range files {
		r = f.Range
		if i > 0 && files[i-1].To < r.To {
			r.From = max(r.From, files[i-1].To)
		}
		if f.isBroken.Load() || f.isSparse.Load() {
			return r, true
		}
		if len(files)-i < mergeFiles {
			continue
		}
		sum, largest := 0, 0
		for _, g := range files[i:][:mergeFiles] {
			r.To, sum, largest = g.To, sum+g.bytes, max(largest, g.bytes)
		}
		if sum <= fileBytes && sum >= mergeGrowth*largest {
			return r, true
		}
	}
	return Range{}, false
}
