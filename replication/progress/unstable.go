package progress

import (
	"cmp"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// noUnstable is greater than every offset. It means that no transaction holds back the last stable
// offset.
const noUnstable batch.Offset = math.MaxInt64

// Unstable tracks the transactions that hold back the last stable offset: open transactions, and
// transactions whose marker is not yet below the high watermark (Kafka's
// ProducerStateManager.firstUnstableOffset). The partition's mutex guards it. Its size is bounded
// by about twice the open transactions, plus the markers in flight.
type Unstable struct {
	txns  []unstableTxn // sorted by first offset
	ended int           // the number of txns that have a marker
}

type unstableTxn struct {
	first  batch.Offset // the offset of the first record
	marker batch.Offset // NoOffset while it is open
}

// First returns the first offset that is not stable, or noUnstable.
func (u *Unstable) First() batch.Offset {
	if len(u.txns) == 0 {
		return noUnstable
	}
	return u.txns[0].first
}

// Begin adds a transaction whose first record is at offset first.
func (u *Unstable) Begin(first batch.Offset) {
	u.txns = append(u.txns, unstableTxn{first: first, marker: batch.NoOffset})
}

// End records the marker of the transaction that began at offset first. It returns the first
// undecided offset: every transaction that ends later begins at or after it.
func (u *Unstable) End(first, marker batch.Offset) (undecided batch.Offset) {
	i, ok := slices.BinarySearchFunc(u.txns, first, func(t unstableTxn, o batch.Offset) int {
		return cmp.Compare(t.first, o)
	})
	invariant.Check(ok, "the marker at offset %d ends a transaction that began at %d; it is not open",
		marker, first)
	u.txns[i].marker = marker
	u.ended++
	for _, t := range u.txns {
		if t.marker == batch.NoOffset {
			return t.first
		}
	}
	return marker + 1
}

// endedKeptMax is the number of finished transactions that may accumulate after an open one before
// Advance scans the whole list.
const endedKeptMax = 32

// Advance drops the transactions whose marker is below the high watermark.
func (u *Unstable) Advance(highWatermark batch.Offset) {
	if u.ended == 0 {
		return
	}
	over := func(t unstableTxn) bool {
		return t.marker != batch.NoOffset && t.marker < highWatermark
	}
	n := 0
	for n < len(u.txns) && over(u.txns[n]) {
		n++
	}
	before := len(u.txns)
	u.txns = slices.Delete(u.txns, 0, n)
	if u.ended-n > endedKeptMax && 2*(u.ended-n) > len(u.txns) {
		u.txns = slices.DeleteFunc(u.txns, over)
	}
	u.ended -= before - len(u.txns)
}
