package window

import "sort"

// Outstanding counts the unfinished records of each log batch, and yields the offset below which
// all records are finished. For example, it tracks the records whose producers wait for their
// delivery. The zero value is empty.
type Outstanding struct {
	batches []outstandingBatch // batches[first:] is live, oldest first
	first   int
}

type outstandingBatch struct {
	base Offset // offset of the first record
	left int    // records that are outstanding
	due  UnixMs // latest due time of the records, or 0 if not set
}

// outstandingMax limits the queue. Further batches are merged into the last one, so Low passes them
// only when all are finished.
const outstandingMax = 1 << 16

// Add registers count records of the batch at base. base must not decrease between calls.
func (o *Outstanding) Add(base Offset, count int) {
	n := len(o.batches)
	if n > o.first && (o.batches[n-1].base == base || n-o.first >= outstandingMax) {
		o.batches[n-1].left += count
		return
	}
	if o.first > 0 && len(o.batches) == cap(o.batches) {
		o.batches = o.batches[:copy(o.batches, o.batches[o.first:])]
		o.first = 0
	}
	o.batches = append(o.batches, outstandingBatch{base: base, left: count})
}

// SetDue raises the due time of the most recently added batch.
func (o *Outstanding) SetDue(due UnixMs) {
	last := &o.batches[len(o.batches)-1]
	last.due = max(last.due, due)
}

// DropDueAfter drops leading batches whose due time is later than after.
func (o *Outstanding) DropDueAfter(after UnixMs) {
	for o.first < len(o.batches) && o.batches[o.first].due > after {
		o.first++
	}
}

// Done marks the record at offset as finished.
func (o *Outstanding) Done(offset Offset) {
	q := o.batches[o.first:]
	i := sort.Search(len(q), func(i int) bool { return q[i].base > offset }) - 1
	if i >= 0 && q[i].left > 0 {
		q[i].left--
	}
}

// Low returns the base offset of the first unfinished batch, or applied if there is none.
func (o *Outstanding) Low(applied Offset) Offset {
	for o.first < len(o.batches) && o.batches[o.first].left == 0 {
		o.first++
	}
	if o.first == len(o.batches) {
		o.batches, o.first = o.batches[:0], 0
		return applied
	}
	return o.batches[o.first].base
}
