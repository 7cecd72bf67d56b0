package compaction

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// AbortedTxn is a transaction that was aborted: the offset of its first record and of its marker.
type AbortedTxn struct {
	Producer batch.ProducerID
	First    batch.Offset
	Last     batch.Offset
}

// Transactions tracks a log's transactions while its batches are read in order. It identifies
// aborted batches, and markers whose transaction has no records left. It corresponds to Kafka's
// CleanedTransactionMetadata.
type Transactions struct {
	aborted   []AbortedTxn                    // not yet reached, sorted by first offset
	aborting  map[batch.ProducerID]*openAbort // open transactions that will abort
	committed map[batch.ProducerID]struct{}   // other open transactions with a batch seen
}

// openAbort is an aborted transaction whose marker has not been reached.
type openAbort struct {
	last batch.Offset // the marker's offset; an earlier pass may have removed the marker
	seen bool         // whether a batch of the transaction was seen
}

// NewTransactions returns the state before the first batch. aborted lists, in any order, the
// aborted transactions with a record or marker in the batches to be read. The slice is copied only
// if it is not sorted by first offset.
func NewTransactions(aborted []AbortedTxn) *Transactions {
	byFirst := func(a, b AbortedTxn) int { return cmp.Compare(a.First, b.First) }
	if !slices.IsSortedFunc(aborted, byFirst) {
		aborted = slices.Clone(aborted)
		slices.SortFunc(aborted, byFirst)
	}
	return &Transactions{
		aborted:  aborted,
		aborting: map[batch.ProducerID]*openAbort{}, committed: map[batch.ProducerID]struct{}{},
	}
}

// Data processes a data batch and reports whether its transaction was aborted, which hides it from
// read_committed consumers.
func (t *Transactions) Data(b batch.Batch) (aborted bool) {
	t.advance(b.LastOffset())
	if !b.IsTransactional() {
		return false
	}
	id := b.ProducerID()
	if a := t.aborting[id]; a != nil && b.BaseOffset() <= a.last {
		a.seen = true
		return true
	}
	t.committed[id] = struct{}{}
	return false
}

// Control processes a control batch and reports whether its transaction has no batches left. An
// empty control batch was emptied by an earlier pass.
func (t *Transactions) Control(b batch.Batch) (obsolete bool, err error) {
	t.advance(b.LastOffset())
	if b.Count() == 0 {
		return true, nil
	}
	marker, ok, err := batch.ReadMarker(b)
	if err != nil || !ok {
		return false, err // not a transaction marker
	}
	id := b.ProducerID()
	if marker.Commit {
		_, seen := t.committed[id]
		delete(t.committed, id)
		return !seen, nil
	}
	a := t.aborting[id]
	delete(t.aborting, id)
	return a == nil || !a.seen, nil
}

// advance opens the aborted transactions whose first offset is at most upTo.
func (t *Transactions) advance(upTo batch.Offset) {
	for len(t.aborted) > 0 && t.aborted[0].First <= upTo {
		next := t.aborted[0]
		if a := t.aborting[next.Producer]; a == nil || a.last < next.First {
			t.aborting[next.Producer] = &openAbort{last: next.Last}
		}
		t.aborted = t.aborted[1:]
	}
}
