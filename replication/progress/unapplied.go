package progress

import "github.com/chronosdb/chronosdb/log/batch"

// Unapplied counts the records that are in the staging log but that the schedule has not applied
// yet. The limit on pending records must include them. The partition's mutex guards it.
type Unapplied struct {
	batches []unappliedBatch // a queue that starts at index first
	first   int
	records int64 // the sum over all queued batches
}

// Add counts a staged batch that ends at offset end.
func (a *Unapplied) Add(end batch.Offset, records int64) {
	a.records += records
	if n := len(a.batches); n-a.first >= unappliedMax {
		a.batches[n-1].end = end
		a.batches[n-1].records += records
		return
	}
	if a.first > 0 && len(a.batches) == cap(a.batches) {
		a.batches = a.batches[:copy(a.batches, a.batches[a.first:])]
		a.first = 0
	}
	a.batches = append(a.batches, unappliedBatch{end, records})
}

// Advance drops the batches that the schedule has applied, which are those up to offset to. It
// returns the number of records that remain.
func (a *Unapplied) Advance(to batch.Offset) int64 {
	for a.first < len(a.batches) && a.batches[a.first].end <= to {
		a.records -= a.batches[a.first].records
		a.first++
	}
	if a.first == len(a.batches) {
		a.batches, a.first = a.batches[:0], 0
	}
	return a.records
}

// unappliedBatch is one staged batch.
type unappliedBatch struct {
	end     batch.Offset // in the staging log
	records int64
}

// unappliedMax bounds the queue. Further batches are merged into the last entry, for example while
// a full disk stalls the schedule.
const unappliedMax = 4096
