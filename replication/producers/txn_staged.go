package producers

import (
	"iter"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// TxnBatchesMax bounds the batches that one transaction holds in a partition: 8 MiB of offsets.
const TxnBatchesMax = 1 << 20

// txnNamesMax bounds the ids that are remembered of the open transactions of a partition. One that
// has more counts as having any, which costs its commit some fsyncs.
const txnNamesMax = 1 << 18

// TxnStaged are the open transactions that hold records in the staging log, by their producer. What
// they are follows from that log alone, whatever the partition log and the epochs say.
type TxnStaged struct {
	byID  map[batch.ProducerID]*stagedTxn
	waits int64 // of all of them
	names int   // likewise; at most txnNamesMax
}

func newTxnStaged() TxnStaged { return TxnStaged{byID: map[batch.ProducerID]*stagedTxn{}} }

// stagedTxn is what one transaction holds.
type stagedTxn struct {
	epoch   batch.ProducerEpoch
	batches []batch.Offset // base offsets; at most TxnBatchesMax
	// released is how many of them were appended again as staged ones: the transaction is being
	// committed.
	released int
	waits    int64 // records that will wait for their times if it commits, but for those released
	// names are the hashes of the ids that it takes or cancels, unless they were too many.
	names   map[uint64]struct{}
	anyName bool
}

// Add takes the next batch of the staging log, of whose records so many wait.
func (h *TxnStaged) Add(b batch.Batch, waits int64) {
	id := b.ProducerID()
	t := h.byID[id]
	switch {
	case b.Kind() == batch.KindTransaction && b.IsControl():
		h.end(id)
	case b.Kind() == batch.KindTransaction && b.Count() > 0:
		if t == nil || t.epoch < b.ProducerEpoch() {
			// The epoch rises with a marker. In periodic mode a power cut can take one that was answered,
			// and what it said of this transaction: it must not share the fate of the next.
			h.end(id)
			t = &stagedTxn{epoch: b.ProducerEpoch()}
			h.byID[id] = t
		}
		t.batches = append(t.batches, b.BaseOffset())
		h.count(t, waits)
	case IsReleased(b) && t != nil:
		t.released = int(b.BaseSequence()) + 1 // see staging.Release
		h.count(t, -waits)
	}
}

// end forgets the transaction of a producer, if it has one.
func (h *TxnStaged) end(id batch.ProducerID) {
	if t := h.byID[id]; t != nil {
		h.count(t, -t.waits)
		h.names -= len(t.names)
		delete(h.byID, id)
	}
}

func (h *TxnStaged) count(t *stagedTxn, waits int64) {
	t.waits += waits
	h.waits += waits
}

// IsReleased says whether a batch of the staging log was txn-staged before.
func IsReleased(b batch.Batch) bool {
	return b.Kind() == batch.KindStaged && b.IsTransactional()
}

// From returns where the first of the transactions begins in the staging log.
func (h *TxnStaged) From() batch.Offset {
	from := staging.NoneOpen
	for _, t := range h.byID {
		from = min(from, t.batches[0])
	}
	return from
}

// Next returns the batch that is released next; ok is false if all are.
func (h *TxnStaged) Next(id batch.ProducerID) (base batch.Offset, released int, ok bool) {
	t := h.byID[id]
	if t == nil || t.released >= len(t.batches) {
		return 0, 0, false
	}
	return t.batches[t.released], t.released, true
}

// Batches returns how many the transaction of a producer has in the staging log; 0: there is none.
func (h *TxnStaged) Batches(id batch.ProducerID) int {
	if t := h.byID[id]; t != nil {
		return len(t.batches)
	}
	return 0
}

// Unreleased yields producer and base offset of each batch that is still to be released.
func (h *TxnStaged) Unreleased() iter.Seq2[batch.ProducerID, batch.Offset] {
	return func(yield func(batch.ProducerID, batch.Offset) bool) {
		for id, t := range h.byID {
			for _, base := range t.batches[t.released:] {
				if !yield(id, base) {
					return
				}
			}
		}
	}
}

// AddWaiting counts records of an open transaction that a header alone did not tell of.
func (h *TxnStaged) AddWaiting(id batch.ProducerID, waits int64) { h.count(h.byID[id], waits) }

// Waiting returns how many records will wait for their times if all transactions commit.
func (h *TxnStaged) Waiting() int64 { return h.waits }

// Name notes the hashes of ids that the last batch of a transaction takes or cancels.
func (h *TxnStaged) Name(id batch.ProducerID, hashes []uint64) {
	t := h.byID[id]
	if t == nil || t.anyName || len(hashes) == 0 {
		return
	}
	if h.names+len(hashes) > txnNamesMax {
		h.names -= len(t.names)
		t.names, t.anyName = nil, true
		return
	}
	if t.names == nil {
		t.names = make(map[uint64]struct{}, len(hashes))
	}
	had := len(t.names)
	for _, hash := range hashes {
		t.names[hash] = struct{}{}
	}
	h.names += len(t.names) - had
}

// Find returns which of the hashes the transaction of a batch may have named, and an offset behind
// the base of its last batch. ok is false if it has nothing in the staging log.
func (h *TxnStaged) Find(b batch.Batch, hashes []uint64) (found []int, end batch.Offset, ok bool) {
	t := h.byID[b.ProducerID()]
	if t == nil || t.epoch != b.ProducerEpoch() {
		return nil, 0, false
	}
	for i, hash := range hashes {
		if _, ok := t.names[hash]; ok || t.anyName {
			found = append(found, i)
		}
	}
	return found, t.batches[len(t.batches)-1] + 1, true
}
