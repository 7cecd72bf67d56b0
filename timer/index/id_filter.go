package index

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// While a filter is being built, each change reads idReadsPer stored IDs for every ID that it
	// modifies, and at least idReadsMin. A catch-up with large changes thus completes the filter
	// quickly.
	idReadsMin = 16_384
	idReadsPer = 4
	// idReadsAtOnce is the number of IDs after which LoadIDFilter checks for a shutdown.
	idReadsAtOnce = 1 << 19
	// idDeletesMin is the minimum number of deleted IDs before a filter is rebuilt.
	idDeletesMin = 65_536
	// hashesPerAdd is the number of stored IDs that are added to a filter together.
	hashesPerAdd = 256
)

// idFilters holds an in-memory Bloom filter of the schedule IDs of each partition. Nearly every
// staged ID is new. Without the filter, looking it up in every level of the index takes four fifths
// of the schedule's time per record.
type idFilters struct {
	readsMin int // idReadsMin, or less in tests

	lockorder.Mutex[lockorder.Leaf]
	byPartition map[PartitionNumber]*idFilter
}

// idFilter is the filter of one partition. The fields that the lock does not guard are only used by
// changes, which the caller serializes.
type idFilter struct {
	lockorder.RWMutex[lockorder.Leaf] // guards Ready and its contents
	idfilter.Pair

	deleted int64  // IDs deleted since Ready was installed
	from    []byte // key at which the scan for Next resumes
}

// of returns a partition's filter. If there is none, it creates one if create is set, and otherwise
// returns nil.
func (f *idFilters) of(p PartitionNumber, create bool) *idFilter {
	f.Lock()
	defer f.Unlock()
	filter := f.byPartition[p]
	if filter == nil && create {
		filter = &idFilter{}
		if f.byPartition == nil {
			f.byPartition = map[PartitionNumber]*idFilter{}
		}
		f.byPartition[p] = filter
	}
	return filter
}

// drop discards a partition's filter.
func (f *idFilters) drop(p PartitionNumber) {
	f.Lock()
	defer f.Unlock()
	delete(f.byPartition, p)
}

// mayHave reports whether a record may have the ID. There are no false negatives.
func (n *idFilter) mayHave(id string) bool {
	if n == nil {
		return true
	}
	n.RLock()
	defer n.RUnlock()
	return n.Ready == nil || n.Ready.Has(id)
}

// mark implements Index.MayHaveIDs.
func (n *idFilter) mark(hashes []uint64, marks []bool) (found bool) {
	if n != nil {
		n.RLock()
		defer n.RUnlock()
	}
	for i, hash := range hashes {
		if n == nil || n.Ready == nil || n.Ready.HasHash(hash) {
			marks[i] = true
			found = true
		}
	}
	return found
}

// update adds the IDs of a change to the filters. It must be called before the change is committed.
func (n *idFilter) update(ids []IDMapping) {
	hashes := make([]uint64, 0, len(ids))
	for i := range ids {
		if !ids[i].Deleted {
			hashes = append(hashes, idfilter.Hash(ids[i].ID))
		}
	}
	n.Lock()
	defer n.Unlock()
	n.deleted += int64(len(ids) - len(hashes))
	n.AddNew(hashes)
}

// needsBuild reports whether the filter is missing or under construction, or half of its IDs have
// been deleted.
func (n *idFilter) needsBuild() bool {
	return n.Next != nil || n.Ready == nil || n.deleted > max(n.Added()/2, idDeletesMin)
}

// startBuild starts building a filter for about the given number of IDs.
func (n *idFilter) startBuild(p PartitionNumber, ids int64) {
	n.Next = idfilter.New(ids)
	n.from = spaceKey(spaceIDs, p)
}

// grow reads up to limit stored IDs into the filter under construction, and installs it when the
// scan is complete.
func (n *idFilter) grow(ix *Pebble, p PartitionNumber, limit int) error {
	if n.Next == nil {
		// Size the first layer for twice the live IDs, because more layers slow down lookups.
		n.startBuild(p, 2*max(n.Added()-n.deleted, 0))
	}
	it, err := dbOf(ix).NewIter(&pebble.IterOptions{
		LowerBound: n.from, UpperBound: endOfSpace(spaceIDs, p),
	})
	if err != nil {
		return err
	}
	hashes, more := make([]uint64, 0, hashesPerAdd), it.First()
	for more && limit > 0 {
		for hashes = hashes[:0]; more && len(hashes) < min(limit, hashesPerAdd); more = it.Next() {
			hashes = append(hashes, idfilter.HashBytes(it.Key()[spaceKeyBytes:]))
		}
		limit -= len(hashes)
		n.Next.AddNew(hashes) // update may have added some.
	}
	if more {
		n.from = append(n.from[:0], it.Key()...)
	}
	if err := it.Close(); err != nil || more {
		return err
	}
	n.Lock()
	defer n.Unlock()
	n.Install()
	n.deleted = 0
	return nil
}
