package progress

import "github.com/chronosdb/chronosdb/log/batch"

// Arriving counts the records of staged batches that the schedule has not followed yet, and so does
// not count itself. It belongs to the partition's mutex.
type Arriving struct {
	batches []arrived // from first on, oldest first
	first   int
	records int64 // in all of them
}

// Add takes a staged batch.
func (a *Arriving) Add(end batch.Offset, records int64) {
	a.records += records
	if n := len(a.batches); n-a.first >= arrivingMax {
		a.batches[n-1].end = end
		a.batches[n-1].records += records
		return
	}
	if a.first > 0 && len(a.batches) == cap(a.batches) {
		a.batches = a.batches[:copy(a.batches, a.batches[a.first:])]
		a.first = 0
	}
	a.batches = append(a.batches, arrived{end, records})
}

// Followed forgets what lies below an offset that the schedule has followed to, and returns how
// many records are left.
func (a *Arriving) Followed(to batch.Offset) int64 {
	for a.first < len(a.batches) && a.batches[a.first].end <= to {
		a.records -= a.batches[a.first].records
		a.first++
	}
	if a.first == len(a.batches) {
		a.batches, a.first = a.batches[:0], 0
	}
	return a.records
}

// arrived is one staged batch.
type arrived struct {
	end     batch.Offset // in the staging log
	records int64
}

// arrivingMax bounds the batches that are told apart: beyond it the last one stands for more, as
// when a full disk keeps the schedule from following.
const arrivingMax = 4096
