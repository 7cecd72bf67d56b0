package dueids

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Tracker has the hashed schedule IDs of a leader's single records that were due at their append,
// until their deliveries are committed. The requests in flight and the committing transactions
// bound it. The partition's mutex guards it, except for IsEmpty and MayHaveDetached.
type Tracker struct {
	batches []dueBatch // in log order
	// delivered counts the leading batches that have a deliveredTo.
	delivered int
	// The maps give the end of the last batch with an ID. See staging.KeepDue for detached records.
	pending, detached map[uint64]batch.Offset
	// inherited describes batches[0] while that stands for the batches of earlier leaders.
	inherited *Inherited

	hasBatches, mayHaveDetached atomic.Bool
}

type dueBatch struct {
	end               batch.Offset // in the staging log
	deliveredTo       batch.Offset // in the partition log
	pending, detached []uint64
}

// Reset starts a leadership whose staging log ends at end. Its earlier batches may have undelivered
// records with any ID, unless nowDone has reached that offset.
func (d *Tracker) Reset(nowDone, end batch.Offset) {
	d.batches, d.delivered, d.inherited = nil, 0, nil
	d.pending, d.detached = nil, nil
	if nowDone < end {
		d.batches, d.inherited = []dueBatch{{end: end}}, newInherited(nowDone, end)
	}
	d.publish()
}

// Add tracks the IDs of a batch that ends at a staging offset. It keeps the slices.
func (d *Tracker) Add(end batch.Offset, pending, detached []uint64) {
	if len(pending)+len(detached) == 0 {
		return
	}
	d.batches = append(d.batches, dueBatch{end: end, pending: pending, detached: detached})
	d.pending, d.detached = withEnd(d.pending, pending, end), withEnd(d.detached, detached, end)
	d.publish()
}

func withEnd(ends map[uint64]batch.Offset, ids []uint64, end batch.Offset) map[uint64]batch.Offset {
	if ends == nil && len(ids) > 0 {
		ends = make(map[uint64]batch.Offset, len(ids))
	}
	for _, id := range ids {
		ends[id] = end
	}
	return ends
}

// Forget drops the pending records that a batch has cancelled or replaced after all.
func (d *Tracker) Forget(ids []uint64) {
	for _, id := range ids {
		delete(d.pending, id)
	}
}

// Delivered notes that the schedule's NowDone has advanced, while the partition log ends at end.
func (d *Tracker) Delivered(nowDone, end batch.Offset) {
	for ; d.delivered < len(d.batches) && d.batches[d.delivered].end <= nowDone; d.delivered++ {
		d.batches[d.delivered].deliveredTo = end
	}
}

// Committed forgets the batches whose deliveries are below the partition log's high watermark.
func (d *Tracker) Committed(highWatermark batch.Offset) {
	n := 0
	for n < d.delivered && d.batches[n].deliveredTo <= highWatermark {
		n++
	}
	if n == 0 {
		return
	}
	if n == len(d.batches) {
		d.Reset(0, 0) // This also frees the memory of a burst.
		return
	}
	for _, b := range d.batches[:n] {
		dropEnd(d.pending, b.pending, b.end)
		dropEnd(d.detached, b.detached, b.end)
	}
	clear(d.batches[:n])
	d.batches, d.delivered, d.inherited = d.batches[n:], d.delivered-n, nil
	d.publish()
}

func dropEnd(ends map[uint64]batch.Offset, ids []uint64, end batch.Offset) {
	for _, id := range ids {
		if ends[id] == end {
			delete(ends, id)
		}
	}
}

func (d *Tracker) publish() {
	d.hasBatches.Store(len(d.batches) > 0)
	d.mayHaveDetached.Store(len(d.detached) > 0 || d.inherited != nil)
}

// IsEmpty reports whether all deliveries are committed.
func (d *Tracker) IsEmpty() bool { return !d.hasBatches.Load() }

// MayHaveDetached returns false if DetachedEnd returns only 0, and Inherited nil.
func (d *Tracker) MayHaveDetached() bool { return d.mayHaveDetached.Load() }

// HasDetached reports whether a record that this leader has detached is undelivered.
func (d *Tracker) HasDetached() bool { return len(d.detached) > 0 }

// PendingEnd returns the end of the batch whose record the index maps an ID to, or 0.
func (d *Tracker) PendingEnd(id uint64) batch.Offset { return d.pending[id] }

// DetachedEnd returns the end of the last batch that has a detached record with an ID, or 0.
func (d *Tracker) DetachedEnd(id uint64) batch.Offset { return d.detached[id] }

// Inherited returns the IDs of the batches of earlier leaders, or nil once they are delivered.
func (d *Tracker) Inherited() *Inherited { return d.inherited }

// HasPassed reports whether the deliveries of the batches up to a staging offset are committed.
func (d *Tracker) HasPassed(end batch.Offset) bool {
	return len(d.batches) == 0 || d.batches[0].end > end
}
