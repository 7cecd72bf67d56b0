package index

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// nameReadsMin is how many ids a change reads at least while a filter is being made; it reads
	// nameReadsPer for each id that it changes, so that a start which catches up soon has one.
	nameReadsMin = 16_384
	nameReadsPer = 4
	// nameGoneMin is how many ids must have gone at least before a filter is made anew.
	nameGoneMin = 65_536
)

// nameFilters say of most ids that no record of a partition has them. Nearly every id is new when
// its record is staged, and to look it up in all layers of the index took four fifths of the time
// that the schedule needs for the record.
type nameFilters struct {
	readsMin int // nameReadsMin; less in tests

	lockorder.Mutex[lockorder.Leaf]
	byPartition map[PartitionNumber]*nameFilter
}

// nameFilter is that of one partition. Changes alone use what is beside the lock, and changes of
// one partition do not overlap.
type nameFilter struct {
	lockorder.RWMutex[lockorder.Leaf]                  // guards ready and what is in it
	ready                             *idfilter.Filter // nil until all ids of the index have been read

	added, gone int64            // ids of ready; those that have been removed since
	next        *idfilter.Filter // being made; nil: none
	nextAdded   int64
	from        []byte // key of the first id that next has not been told
}

// of returns the filter of a partition; nil if there is none and none is wanted.
func (f *nameFilters) of(p PartitionNumber, wanted bool) *nameFilter {
	f.Lock()
	defer f.Unlock()
	one := f.byPartition[p]
	if one == nil && wanted {
		one = &nameFilter{}
		if f.byPartition == nil {
			f.byPartition = map[PartitionNumber]*nameFilter{}
		}
		f.byPartition[p] = one
	}
	return one
}

// drop forgets a partition.
func (f *nameFilters) drop(p PartitionNumber) {
	f.Lock()
	defer f.Unlock()
	delete(f.byPartition, p)
}

// mayHave reports false only for an id that no record has.
func (n *nameFilter) mayHave(id string) bool {
	if n == nil {
		return true
	}
	n.RLock()
	defer n.RUnlock()
	return n.ready == nil || n.ready.Has(id)
}

// mark marks all ids but those that no record has, and says whether it has marked any.
func (n *nameFilter) mark(hashes []uint64, marks []bool) (found bool) {
	if n != nil {
		n.RLock()
		defer n.RUnlock()
	}
	for i, hash := range hashes {
		if n == nil || n.ready == nil || n.ready.HasHash(hash) {
			marks[i] = true
			found = true
		}
	}
	return found
}

// note takes the ids of a change, before it is made.
func (n *nameFilter) note(names []Name) {
	n.Lock()
	defer n.Unlock()
	for i := range names {
		if names[i].Gone {
			n.gone++
			continue
		}
		// An id that is used again and again takes room only once.
		if n.ready != nil && !n.ready.Has(names[i].ID) {
			n.ready.Add(names[i].ID)
			n.added++
		}
		if n.next != nil && !n.next.Has(names[i].ID) {
			n.next.Add(names[i].ID)
			n.nextAdded++
		}
	}
}

// wantsNext says whether a filter is missing, or half of what it has is gone.
func (n *nameFilter) wantsNext() bool {
	return n.next != nil || n.ready == nil || n.gone > max(n.added/2, nameGoneMin)
}

// begin begins to make a filter for about that many ids.
func (n *nameFilter) begin(p PartitionNumber, ids int64) {
	n.next, n.nextAdded = idfilter.New(ids), 0
	n.from = spaceKey(spaceNames, p)
}

// grow reads up to limit ids of the index into the filter that is being made.
func (n *nameFilter) grow(ix *Pebble, p PartitionNumber, limit int) error {
	if n.next == nil {
		// Twice of what stays has room in its first layer: more layers take more time.
		n.begin(p, 2*max(n.added-n.gone, 0))
	}
	it, err := ix.db.NewIter(&pebble.IterOptions{
		LowerBound: n.from, UpperBound: endOfSpace(spaceNames, p),
	})
	if err != nil {
		return err
	}
	more := it.First()
	for ; more && limit > 0; more = it.Next() {
		limit--
		if id := string(it.Key()[spaceKeyBytes:]); !n.next.Has(id) { // else note was told of it
			n.next.Add(id)
			n.nextAdded++
		}
	}
	if more {
		n.from = append(n.from[:0], it.Key()...)
	}
	if err := it.Close(); err != nil || more {
		return err
	}
	n.Lock()
	defer n.Unlock()
	n.ready, n.added, n.gone = n.next, n.nextAdded, 0
	n.next = nil
	return nil
}
