package progress

import (
	"cmp"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/invariant"
)

// noUnstable is behind every offset: nothing holds the last stable offset back.
const noUnstable batch.Offset = math.MaxInt64

// Unstable are the transactions that hold back the last stable offset of a partition log: those
// without a marker, and those whose marker is not below the high watermark yet (Kafka's
// ProducerStateManager.firstUnstableOffset). It is a pure structure: its owner is the partition's
// mutex. Its length is bounded by about twice the transactions that are open, and the markers in
// flight.
type Unstable struct {
	txns  []unstableTxn // in the order of their first records, which is that of the log
	ended int           // how many have a marker
}

type unstableTxn struct {
	first  batch.Offset // of its first record
	marker batch.Offset // NoOffset while it is open
}

// First returns the first offset that is not stable, or noUnstable.
func (u *Unstable) First() batch.Offset {
	if len(u.txns) == 0 {
		return noUnstable
	}
	return u.txns[0].first
}

// Begin takes the first record of a transaction.
func (u *Unstable) Begin(first batch.Offset) {
	u.txns = append(u.txns, unstableTxn{first: first, marker: batch.NoOffset})
}

// End takes the marker of the transaction that has begun at an offset. It returns the first offset
// that is undecided then: every transaction that ends later begins there or behind it.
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

// endedKeptMax is how many transactions that are over may lie behind an open one before it is
// worth a look at all.
const endedKeptMax = 32

// Passed forgets transactions whose marker is below the high watermark.
func (u *Unstable) Passed(highWatermark batch.Offset) {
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
