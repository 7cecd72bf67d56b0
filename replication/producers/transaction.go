package producers

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// txnState is the state of a producer's transactions in the partition log.
type txnState struct {
	open             bool
	first            batch.Offset // the first offset of the open transaction
	markerEnd        batch.Offset // the offset after the last marker, or 0
	coordinatorEpoch int32        // the epoch in the last marker
}

// TxnMarker ends a producer's transaction in one partition.
type TxnMarker struct {
	ProducerID batch.ProducerID
	// ProducerEpoch is the producer's current epoch or a higher one. A higher epoch fences the
	// producer: later batches with an older epoch are rejected, and the new epoch starts at sequence
	// 0.
	ProducerEpoch    batch.ProducerEpoch
	CoordinatorEpoch int32
	Commit           bool
	// RaisesEpoch requires an epoch above that of the transaction's records. A delayed marker of an
	// earlier transaction then cannot end the current one (KIP-1228).
	RaisesEpoch bool
}

// TxnGuard prevents hanging transactions, like Kafka's VerificationGuard. Before a batch begins a
// transaction, the broker verifies with the coordinator that the partition belongs to it. The
// coordinator may write its marker between that response and the append, and no marker would follow
// the batch. The broker therefore takes a guard before the verification, and the append is rejected
// if a marker has arrived since. With transaction.version 2 the producer epoch reveals this too.
// The zero guard checks nothing.
type TxnGuard struct {
	end   batch.Offset // the log end offset when the guard was taken
	epoch batch.LeaderEpoch
	taken bool
}

// GuardAt returns the guard of a partition log that ends at an offset.
func GuardAt(end batch.Offset) TxnGuard { return TxnGuard{end: end, taken: true} }

// InEpoch returns a copy of the guard that is bound to a leader epoch.
func (g TxnGuard) InEpoch(epoch batch.LeaderEpoch) TxnGuard {
	g.epoch = epoch
	return g
}

// Epoch returns the guard's leader epoch. ok is false for the zero guard.
func (g TxnGuard) Epoch() (_ batch.LeaderEpoch, ok bool) { return g.epoch, g.taken }

// InTransaction reports whether a producer has an open transaction with the given epoch, in either
// log.
func (ps *State) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	s, staged := ps.byID[id], ps.TxnStaged.byID[id]
	if s == nil || s.epoch != epoch {
		return false
	}
	// Compare the epoch, because a crash may have lost the marker of an earlier epoch's staged
	// batches.
	return s.txn.open || staged != nil && staged.epoch == epoch
}

// CheckEpoch rejects a write from a fenced instance of a producer.
func (ps *State) CheckEpoch(id batch.ProducerID, epoch batch.ProducerEpoch) error {
	if s := ps.byID[id]; s != nil && epoch < s.epoch {
		return fmt.Errorf("%w: producer %d has epoch %d, not %d", ErrInvalidProducerEpoch, id, s.epoch,
			epoch)
	}
	return nil
}

// CheckMarker decides whether a marker may be written (ProducerAppendInfo.appendEndTxnMarker).
func (ps *State) CheckMarker(m TxnMarker) error {
	if err := ps.CheckEpoch(m.ProducerID, m.ProducerEpoch); err != nil {
		return err
	}
	s := ps.byID[m.ProducerID]
	if s != nil && m.RaisesEpoch && m.ProducerEpoch == s.epoch && !ps.isRetry(m) {
		return fmt.Errorf("%w: producer %d has epoch %d, and the marker must have a higher one",
			ErrInvalidProducerEpoch, m.ProducerID, s.epoch)
	}
	if s != nil && s.txn.markerEnd > 0 && m.CoordinatorEpoch < s.txn.coordinatorEpoch {
		return fmt.Errorf(
			"%w: the last marker of producer %d has coordinator epoch %d, but this marker has %d",
			ErrTransactionCoordinatorFenced, m.ProducerID, s.txn.coordinatorEpoch, m.CoordinatorEpoch)
	}
	return nil
}

// isRetry reports whether m may be a retry: a marker started the producer's current epoch, and no
// batch has followed. A coordinator that got no response sends its marker again, perhaps to a new
// leader.
func (ps *State) isRetry(m TxnMarker) bool {
	s := ps.byID[m.ProducerID]
	return s.txn.markerEnd > 0 && len(s.entries) == 0 && !ps.InTransaction(m.ProducerID, s.epoch)
}

// CheckBegin decides whether a transactional batch may begin a transaction, if none is open.
// epochPerTxn is set if the producer gets a new epoch for each transaction.
func (ps *State) CheckBegin(b batch.Batch, guard TxnGuard, epochPerTxn bool) error {
	s := ps.byID[b.ProducerID()]
	switch {
	case s == nil && epochPerTxn && b.BaseSequence() != 0:
		// An earlier batch was rejected, and the producer will retry it.
		return fmt.Errorf("%w: producer %d began a transaction at sequence %d, not 0",
			ErrOutOfOrderSequence, b.ProducerID(), b.BaseSequence())
	case s != nil && !s.txn.open && guard.taken && s.txn.markerEnd > guard.end:
		return fmt.Errorf("%w: the transaction of producer %d has already ended at offset %d",
			ErrInvalidTxnState, b.ProducerID(), s.txn.markerEnd-1)
	}
	return nil
}

// Begin records a transactional batch at offset base of the partition log, and reports whether it
// begins a transaction. The producer must be known.
func (ps *State) Begin(id batch.ProducerID, base batch.Offset) bool {
	txn := &ps.byID[id].txn
	if txn.open {
		return false
	}
	txn.open, txn.first = true, base
	return true
}

// End records a marker at an offset of the partition log. If a transaction was open, it returns its
// first offset. The producer must be known.
func (ps *State) End(
	id batch.ProducerID, marker batch.Offset, coordinatorEpoch int32,
) (first batch.Offset, wasOpen bool) {
	s := ps.byID[id]
	first, wasOpen = s.txn.first, s.txn.open
	s.txn = txnState{markerEnd: marker + 1, coordinatorEpoch: coordinatorEpoch}
	return first, wasOpen
}

// EndStaged records a marker in the staging log. end is the offset after the marker.
func (ps *State) EndStaged(marker batch.Batch, end batch.Offset) {
	ps.TxnStaged.Add(marker, 0)
	if s := ps.byID[marker.ProducerID()]; s != nil {
		s.abandonSplit(end)
	}
}

// OpenTransactions returns the first offsets of the open transactions in the partition log, in
// ascending order.
func (ps *State) OpenTransactions() []batch.Offset {
	var open []batch.Offset
	for _, s := range ps.byID {
		if s.txn.open {
			open = append(open, s.txn.first)
		}
	}
	slices.Sort(open)
	return slices.Compact(open)
}
