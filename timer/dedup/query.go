package dedup

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// Query holds the state of the duplicate check for one batch. It belongs to the goroutine that
// appends the batch. All slices are parallel to ids.
type Query struct {
	ids      []string
	hashes   []uint64 // for the Bloom filters
	stored   []UnixMs // append time in the store, or never
	repeated []bool   // the ID occurs earlier in this batch
	live     []bool   // Check found the stored ID live, so Lookup skips it
	remote   []bool   // the ID is live in another partition; nil if none is
	saves    uint64   // the tracker's save count before the last Lookup

	duplicate []bool // result of Check
	next      int    // index for the next call to IsDuplicate
}

// never is the append time of an unknown ID.
const never UnixMs = -1 << 62

// NewQuery returns a query for the message IDs of a batch, in record order. Records without an ID
// are omitted.
func NewQuery(ids []string) *Query {
	n := len(ids)
	marks := make([]bool, 3*n)
	q := &Query{
		ids: ids, hashes: make([]uint64, n), stored: make([]UnixMs, n),
		repeated: marks[:n:n], duplicate: marks[n : 2*n : 2*n], live: marks[2*n:],
	}
	for i, id := range ids {
		q.hashes[i] = idfilter.Hash(id)
	}
	if n == 1 {
		return q
	}
	seen := newSlots(n)
	for i, id := range ids {
		slot := seen.find(q.hashes[i], func(k int) bool { return ids[k] == id })
		q.repeated[i] = !slot.isFree()
		slot.set(q.hashes[i], i)
	}
	return q
}

// New returns the IDs that Check found to be new.
func (q *Query) New() []string {
	if !slices.Contains(q.duplicate, true) {
		return q.ids
	}
	all := make([]string, 0, len(q.ids))
	for i, id := range q.ids {
		if !q.duplicate[i] {
			all = append(all, id)
		}
	}
	return all
}

// IsDuplicate returns the result of Check for the next ID. It must be called once per ID, in order,
// and ignores its argument.
func (q *Query) IsDuplicate([]byte) bool {
	i := q.next
	q.next++
	return q.duplicate[i]
}
