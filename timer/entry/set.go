package entry

import "github.com/chronosdb/chronosdb/log/batch"

// Set is a set of delivered positions. First occurrences are stored in a paged bitmap with one bit
// per staging offset. For later occurrences only the highest is stored, because they are delivered
// in order.
type Set struct {
	pages  map[pageKey]*page
	last   *page // cached page of lastK, for sequential access
	lastK  pageKey
	latest map[Position]Occurrence // highest occurrence above 0, by first position
}

const pageBits = 16

type page [1 << pageBits / 64]uint64

type pageKey struct {
	epoch batch.LeaderEpoch
	page  Offset
}

// NewSet returns an empty set.
func NewSet() *Set {
	return &Set{
		pages: make(map[pageKey]*page), latest: make(map[Position]Occurrence),
	}
}

// page returns the page for p. It returns nil if the page does not exist and create is false.
func (s *Set) page(p Position, create bool) *page {
	k := pageKey{p.Epoch, p.Offset >> pageBits}
	if s.last != nil && k == s.lastK {
		return s.last
	}
	pg := s.pages[k]
	if pg == nil {
		if !create {
			return nil
		}
		pg = new(page)
		s.pages[k] = pg
	}
	s.last, s.lastK = pg, k
	return pg
}

// Add adds a position.
func (s *Set) Add(p Position) {
	if n := p.Occurrence; n > 0 {
		p.Occurrence = 0
		s.latest[p] = max(s.latest[p], n)
		return
	}
	i := uint(p.Offset) & (1<<pageBits - 1)
	s.page(p, true)[i/64] |= 1 << (i % 64)
}

// Has reports whether p was added. An occurrence above 0 also counts as added if a higher one was.
func (s *Set) Has(p Position) bool {
	if n := p.Occurrence; n > 0 {
		p.Occurrence = 0
		return s.latest[p] >= n
	}
	pg := s.page(p, false)
	i := uint(p.Offset) & (1<<pageBits - 1)
	return pg != nil && pg[i/64]>>(i%64)&1 != 0
}
