package window

import "sort"

// Outstanding counts records that somebody waits for, by the batch of a log that has them, and
// says below which offset there are none: such as those that were due at their append, whose
// producers wait for the delivery. The zero value has none.
type Outstanding struct {
	batches []outstandingBatch // oldest first, from first on
	first   int
}

type outstandingBatch struct {
	base Offset // offset of the first record
	left int    // records that are outstanding
	due  UnixMs // the latest time of one; 0: nobody has said it
}

// outstandingMax bounds the queue: beyond it, batches are counted together with the one before, and
// what depends on them waits for both.
const outstandingMax = 1 << 16

// Add appends a batch, or more records of the last one. base must not be below earlier ones.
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

// Expect says when the records that were added last are due.
func (o *Outstanding) Expect(due UnixMs) {
	last := &o.batches[len(o.batches)-1]
	last.due = max(last.due, due)
}

// Waive forgets the oldest batches that are due later than that.
func (o *Outstanding) Waive(after UnixMs) {
	for o.first < len(o.batches) && o.batches[o.first].due > after {
		o.first++
	}
}

// Done takes note that the record at an offset is not waited for any more.
func (o *Outstanding) Done(offset Offset) {
	q := o.batches[o.first:]
	i := sort.Search(len(q), func(i int) bool { return q[i].base > offset }) - 1
	if i >= 0 && q[i].left > 0 {
		q[i].left--
	}
}

// Low returns the offset below which nothing is outstanding; applied if nothing is at all.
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
