package recordid

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// While a filter is being built, a lookup scans scansPerKey IDs for each of its own, and at least
	// scansMin. Beginning a scan counts as scanCost IDs.
	scansMin, scansPerKey, scanCost = 256, 8, 16
	// staleIDsMin is the number of IDs that are added between two checks for a stale filter.
	staleIDsMin = 1 << 16
)

// Source is the schedule IDs or the message IDs of one partition.
type Source interface {
	// ScanIDs returns the keys of up to limit stored IDs, starting at from. If from is empty, it first
	// reads all IDs that have yet to be stored. next is empty at the end. ok is false if the IDs
	// cannot be listed at the moment.
	ScanIDs(from string, limit int) (keys []Key, next string, ok bool)
	// CountIDs returns roughly how many IDs there are, or more.
	CountIDs() int64
}

// Summary is one Bloom filter of the IDs in many partitions. Nearly every ID is new, and the filter
// rules it out with one test instead of one for each partition.
//
// The lookups build the filter, each by scanning a few of the existing IDs. A filter cannot forget,
// so they build another when half of its IDs are gone.
type Summary struct {
	sources []Source

	scan struct {
		isBusy atomic.Bool // whoever sets it owns the other fields
		source int
		from   string
	}
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		idfilter.Pair
		checkAt int64 // the value of Added at which to check whether it is stale
	}
}

// NewSummary returns a summary that rules out no ID yet.
func NewSummary(sources []Source) *Summary { return &Summary{sources: sources} }

// Add must be called for the IDs of each batch after its append, and before they are unlocked. A
// scan that begins later finds them in their partition.
func (s *Summary) Add(keys []Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.AddNew(keys)
}

// Candidates returns the indexes of the keys that a source may have. It may read the disk. A nil
// Summary rules out nothing.
func (s *Summary) Candidates(keys []Key) (indexes []int) {
	if s != nil && len(keys) > 0 {
		s.build(max(scansMin, scansPerKey*len(keys)))
		s.mu.Lock()
		defer s.mu.Unlock()
		if f := s.mu.Ready; f != nil {
			return f.Matches(keys)
		}
	}
	indexes = make([]int, len(keys))
	for i := range indexes {
		indexes[i] = i
	}
	return indexes
}

// build scans about limit IDs into the next filter, if one is needed and no other lookup does so.
func (s *Summary) build(limit int) {
	c := &s.scan
	if c.isBusy.Swap(true) {
		return
	}
	defer c.isBusy.Store(false)
	if !s.beginBuild() {
		return
	}
	for c.source < len(s.sources) {
		if limit <= 0 {
			return
		}
		keys, next, ok := s.sources[c.source].ScanIDs(c.from, limit)
		if !ok {
			return
		}
		s.mu.Lock()
		s.mu.Next.AddNew(keys)
		s.mu.Unlock()
		if c.from, limit = next, limit-len(keys)-scanCost; next == "" {
			c.source++
		}
	}
	c.source = 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.Install()
	s.mu.checkAt = s.mu.Added() + staleIDsMin
}

// beginBuild creates the next filter if it is due, and reports whether there is one.
func (s *Summary) beginBuild() bool {
	s.mu.Lock()
	isBuilding, isDue := s.mu.Next != nil, s.mu.Added() >= s.mu.checkAt
	s.mu.Unlock()
	if isBuilding || !isDue {
		return isBuilding
	}
	var ids int64
	for _, source := range s.sources {
		ids += source.CountIDs()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.Ready != nil && s.mu.Added() <= 2*ids {
		s.mu.checkAt = s.mu.Added() + staleIDsMin
		return false
	}
	s.mu.Next = idfilter.New(ids)
	return true
}
