package dedup

import (
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// sharedFilter is the Bloom filter of the IDs in a partition's store. After a restart, f is nil
// until the first sweep has read the store.
type sharedFilter struct {
	lockorder.RWMutex[lockorder.DedupFilter]
	f *idfilter.Filter
}

// mayHave sets marks[i] to whether the store may hold the ID with hashes[i], and reports whether
// any mark is set.
func (s *sharedFilter) mayHave(hashes []uint64, marks []bool) (found bool) {
	s.RLock()
	defer s.RUnlock()
	for i, hash := range hashes {
		marks[i] = s.f == nil || s.f.HasHash(hash)
		found = found || marks[i]
	}
	return found
}

// narrow returns those of the indexes in hashes whose IDs the store may hold.
func (s *sharedFilter) narrow(hashes []uint64, indexes []int) (kept []int) {
	s.RLock()
	defer s.RUnlock()
	for _, i := range indexes {
		if s.f == nil || s.f.HasHash(hashes[i]) {
			kept = append(kept, i)
		}
	}
	return kept
}

func (s *sharedFilter) bytes() int64 {
	s.RLock()
	defer s.RUnlock()
	if s.f == nil {
		return 0
	}
	return s.f.Bytes()
}
