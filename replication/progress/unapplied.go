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
func (u *Unapplied) Add(end batch.Offset, records int64) {
	u.records += records
	if n := len(u.batches); n-u.first >= unappliedMax {
		u.batches[n-1].end = end
		u.batches[n-1].records += records
		return
	}
	if u.first > 0 && len(u.batches) == cap(u.batches) {
		u.batches = u.batches[:copy(u.batches, u.batches[u.first:])]
		u.first = 0
	}
	u.batches = append(u.batches, unappliedBatch{end, records})
}

// Advance drops the batches that the schedule has applied, which are those up to offset to. It
// returns the number of records that remain.
func (u *Unapplied) Advance(to batch.Offset) int64 {
	for u.first < len(u.batches) && u.batches[u.first].end <= to {
		u.records -= u.batches[u.first].records
		u.first++
	}
	if u.first == len(u.batches) {
		u.batches, u.first = u.batches[:0], 0
	}
	return u.records
}

// unappliedBatch is one staged batch.
type unappliedBatch struct {
	end     batch.Offset // in the staging log
	records int64
}

// unappliedMax bounds the queue. Further batches are merged into the last entry, for example while
// a full disk stalls the schedule.
const unappliedMax = 4096
