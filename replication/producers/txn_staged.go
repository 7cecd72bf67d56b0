package producers

import (
	"iter"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// TxnBatchesMax bounds the txn-staged batches of one transaction in one partition. Their offsets
// take 8 MiB.
const TxnBatchesMax = 1 << 20

// txnIDsMax bounds the schedule IDs that a partition remembers for its open transactions. A
// transaction beyond the bound is assumed to use every ID, which adds some fsyncs to its commit.
const txnIDsMax = 1 << 18

// TxnStaged tracks the open transactions that have scheduled records in the staging log. Such
// txn-staged batches have no effect until the commit releases them, by appending them again as
// ordinary staged batches. This state is derived from the staging log alone, independently of the
// partition log and the producer epochs.
type TxnStaged struct {
	byID    map[batch.ProducerID]*stagedTxn
	pending int64 // the sum over all transactions
	ids     int   // the number of remembered IDs, at most txnIDsMax
}

func newTxnStaged() TxnStaged { return TxnStaged{byID: map[batch.ProducerID]*stagedTxn{}} }

// stagedTxn describes the txn-staged batches of one transaction.
type stagedTxn struct {
	epoch   batch.ProducerEpoch
	batches []batch.Offset // base offsets; at most TxnBatchesMax
	// released is the number of batches that a commit in progress has released.
	released int
	pending  int64 // the unreleased records that a commit would make pending
	// ids holds the hashes of the schedule IDs that the transaction uses. If there were too many,
	// anyID is set instead.
	ids    map[uint64]struct{}
	anyID  bool
	hasDue bool // see HasDue
}

// Add applies the next batch of the staging log. pending is the number of its records that become
// pending.
func (h *TxnStaged) Add(b batch.Batch, pending int64) {
	id := b.ProducerID()
	t := h.byID[id]
	switch {
	case b.Kind() == batch.KindTransaction && b.IsControl():
		h.end(id)
	case b.Kind() == batch.KindTransaction && b.Count() > 0:
		if t == nil || t.epoch < b.ProducerEpoch() {
			// A higher epoch implies a marker. In periodic fsync mode a power failure can lose an
			// acknowledged marker. The old transaction is dropped then, so that it does not commit with the
			// next one.
			h.end(id)
			t = &stagedTxn{epoch: b.ProducerEpoch()}
			h.byID[id] = t
		}
		t.batches = append(t.batches, b.BaseOffset())
		h.count(t, pending)
	case isReleased(b) && t != nil:
		t.released = int(b.BaseSequence()) + 1 // see staging.Release
		h.count(t, -pending)
	}
}

// end forgets the transaction of a producer, if it has one.
func (h *TxnStaged) end(id batch.ProducerID) {
	if t := h.byID[id]; t != nil {
		h.count(t, -t.pending)
		h.ids -= len(t.ids)
		delete(h.byID, id)
	}
}

func (h *TxnStaged) count(t *stagedTxn, pending int64) {
	t.pending += pending
	h.pending += pending
}

// isReleased reports whether a batch of the staging log is the released form of a txn-staged batch.
func isReleased(b batch.Batch) bool {
	return b.Kind() == batch.KindStaged && b.IsTransactional()
}

// From returns the first staging offset of any open transaction, or staging.MaxOffset.
func (h *TxnStaged) From() batch.Offset {
	from := staging.MaxOffset
	for _, t := range h.byID {
		from = min(from, t.batches[0])
	}
	return from
}

// Next returns the producer's next batch to release. ok is false if none is left.
func (h *TxnStaged) Next(id batch.ProducerID) (base batch.Offset, released int, ok bool) {
	t := h.byID[id]
	if t == nil || t.released >= len(t.batches) {
		return 0, 0, false
	}
	return t.batches[t.released], t.released, true
}

// Batches returns the number of txn-staged batches in the producer's open transaction.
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

// AddPending adds to the record count of an open transaction. Recovery needs it, because batch
// headers lack that count.
func (h *TxnStaged) AddPending(id batch.ProducerID, pending int64) { h.count(h.byID[id], pending) }

// Pending returns the number of records that become pending if all open transactions commit.
func (h *TxnStaged) Pending() int64 { return h.pending }

// AddIDs remembers the hashes of the schedule IDs that a transaction's latest batch schedules or
// cancels.
func (h *TxnStaged) AddIDs(id batch.ProducerID, hashes []uint64) {
	t := h.byID[id]
	if t == nil || t.anyID || len(hashes) == 0 {
		return
	}
	if h.ids+len(hashes) > txnIDsMax {
		h.ids -= len(t.ids)
		t.ids, t.anyID = nil, true
		return
	}
	if t.ids == nil {
		t.ids = make(map[uint64]struct{}, len(hashes))
	}
	had := len(t.ids)
	for _, hash := range hashes {
		t.ids[hash] = struct{}{}
	}
	h.ids += len(t.ids) - had
}

// AddDue remembers whether a transaction's latest batch has a record that is due at once.
func (h *TxnStaged) AddDue(id batch.ProducerID, hasDue bool) {
	if t := h.byID[id]; t != nil && hasDue {
		t.hasDue = true
	}
}

// HasDue reports whether the transaction of b has staged a record that is due at once.
func (h *TxnStaged) HasDue(b batch.Batch) bool {
	t := h.byID[b.ProducerID()]
	return t != nil && t.epoch == b.ProducerEpoch() && t.hasDue
}

// Find returns the indexes of the hashes that the transaction of b may have used, and the base
// offset of its last batch plus 1. ok is false if the transaction has no batch in the staging log.
func (h *TxnStaged) Find(b batch.Batch, hashes []uint64) (found []int, end batch.Offset, ok bool) {
	t := h.byID[b.ProducerID()]
	if t == nil || t.epoch != b.ProducerEpoch() {
		return nil, 0, false
	}
	for i, hash := range hashes {
		if _, ok := t.ids[hash]; ok || t.anyID {
			found = append(found, i)
		}
	}
	return found, t.batches[len(t.batches)-1] + 1, true
}
