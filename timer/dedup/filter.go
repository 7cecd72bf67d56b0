package dedup

import (
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// sharedFilter is a partition's filter. There is none until the first sweep has read what an
// earlier process has left in the store.
type sharedFilter struct {
	lockorder.RWMutex[lockorder.DedupFilter]
	f *idfilter.Filter
}

// mayHave marks those of the ids, given by their hashes, that the store may have, and says whether
// there are any.
func (s *sharedFilter) mayHave(hashes []uint64, marks []bool) (found bool) {
	s.RLock()
	defer s.RUnlock()
	for i, hash := range hashes {
		marks[i] = s.f == nil || s.f.HasHash(hash)
		found = found || marks[i]
	}
	return found
}

func (s *sharedFilter) bytes() int64 {
	s.RLock()
	defer s.RUnlock()
	if s.f == nil {
		return 0
	}
	return s.f.Bytes()
}
