package sorted

import "github.com/chronosdb/chronosdb/timer/entry"

// This file decides which files are written again: those that are broken, sparse or small.

const (
	// mergeFiles is the number of small files that are merged into one.
	mergeFiles = 8
	// mergeGrowth is the least factor by which a merge enlarges the file of each record. It bounds
	// how often a record is written.
	mergeGrowth = 4
)

// Trim is called when cleaning has removed the finished records below a staging offset. It deletes
// the files without pending records, and has those written again that have lost a quarter, or
// with isErasing any record.
func (s *Store) Trim(below entry.Offset, isErasing bool, pendingIn func(r Range) int) {
	s.remove(func(f *file) bool { return f.To <= below && pendingIn(f.Range) == 0 })
	for _, f := range s.list() {
		enough := f.records * 3 / 4
		if isErasing {
			enough = f.records
		}
		if f.To <= below && pendingIn(f.Range) < enough {
			f.isSparse.Store(true)
			s.hasChores.Store(true)
		}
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
