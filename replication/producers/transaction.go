package producers

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// txnState is what is known of a producer's transactions in the partition log.
type txnState struct {
	open             bool
	first            batch.Offset // of the open one's first record
	markerEnd        batch.Offset // one past its last marker, 0 if there was none
	coordinatorEpoch int32        // of that marker
}

// TxnMarker ends a producer's transaction in one partition.
type TxnMarker struct {
	ProducerID batch.ProducerID
	// ProducerEpoch is the producer's, or a higher one, which fences it: what comes with an older
	// epoch later is refused, and the new one begins at sequence 0.
	ProducerEpoch    batch.ProducerEpoch
	CoordinatorEpoch int32
	Commit           bool
	// RaisesEpoch says that the epoch must be above that of the transaction's records. So the marker
	// of an earlier transaction, which comes late, ends none (KIP-1228).
	RaisesEpoch bool
}

// TxnGuard keeps a batch from beginning a transaction that nobody ends, as Kafka's
// VerificationGuard does. Before a batch begins a transaction here, the coordinator is asked
// whether it has the partition. It may write its marker between its answer and the append. So who
// asks takes a guard before, and the append is refused if a marker has come since. Without
// transaction.version 2, no epoch would tell. The zero guard checks nothing.
type TxnGuard struct {
	end   batch.Offset // of the partition log when it was taken
	epoch batch.LeaderEpoch
	taken bool
}

// GuardAt returns the guard of a partition log that ends at an offset.
func GuardAt(end batch.Offset) TxnGuard { return TxnGuard{end: end, taken: true} }

// In returns the guard as one of a leader epoch.
func (g TxnGuard) In(epoch batch.LeaderEpoch) TxnGuard {
	g.epoch = epoch
	return g
}

// Epoch returns that; ok is false for the zero guard.
func (g TxnGuard) Epoch() (_ batch.LeaderEpoch, ok bool) { return g.epoch, g.taken }

// InTransaction says whether a producer has a transaction open in an epoch, in either log.
func (w *Window) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	s, staged := w.byID[id], w.TxnStaged.byID[id]
	if s == nil || s.epoch != epoch {
		return false
	}
	// A crash may have left what an earlier epoch holds, without its marker.
	return s.txn.open || staged != nil && staged.epoch == epoch
}

// JudgeEpoch refuses what comes from an instance of a producer that was replaced.
func (w *Window) JudgeEpoch(id batch.ProducerID, epoch batch.ProducerEpoch) error {
	if s := w.byID[id]; s != nil && epoch < s.epoch {
		return fmt.Errorf("%w: producer %d has epoch %d, not %d", ErrInvalidProducerEpoch, id, s.epoch,
			epoch)
	}
	return nil
}

// JudgeMarker decides whether a marker may be written (ProducerAppendInfo.appendEndTxnMarker).
func (w *Window) JudgeMarker(m TxnMarker) error {
	if err := w.JudgeEpoch(m.ProducerID, m.ProducerEpoch); err != nil {
		return err
	}
	s := w.byID[m.ProducerID]
	if s != nil && m.RaisesEpoch && m.ProducerEpoch == s.epoch && !w.isRepeated(m) {
		return fmt.Errorf("%w: producer %d has epoch %d, and the marker must have a higher one",
			ErrInvalidProducerEpoch, m.ProducerID, s.epoch)
	}
	if s != nil && s.txn.markerEnd > 0 && m.CoordinatorEpoch < s.txn.coordinatorEpoch {
		return fmt.Errorf("%w: the last marker of producer %d is of coordinator epoch %d, this one of %d",
			ErrTransactionCoordinatorFenced, m.ProducerID, s.txn.coordinatorEpoch, m.CoordinatorEpoch)
	}
	return nil
}

// isRepeated says that a marker has brought the producer's epoch, and nothing has come in it. A
// coordinator that had no answer sends the same one again, perhaps to the next leader.
func (w *Window) isRepeated(m TxnMarker) bool {
	s := w.byID[m.ProducerID]
	return s.txn.markerEnd > 0 && len(s.entries) == 0 && !w.InTransaction(m.ProducerID, s.epoch) &&
		!mutant.On(mutant.MarkerRepeatRefused)
}

// JudgeBegin decides whether a transactional batch may begin a transaction, if none is open.
// epochPerTxn says that its producer gets a new epoch with each.
func (w *Window) JudgeBegin(b batch.Batch, guard TxnGuard, epochPerTxn bool) error {
	s := w.byID[b.ProducerID()]
	switch {
	case s == nil && epochPerTxn && b.BaseSequence() != 0:
		// What came before it was refused, and is on its way again.
		return fmt.Errorf("%w: producer %d began a transaction at sequence %d, not 0",
			ErrOutOfOrderSequence, b.ProducerID(), b.BaseSequence())
	case s != nil && !s.txn.open && guard.taken && s.txn.markerEnd > guard.end:
		return fmt.Errorf("%w: the transaction of producer %d has ended at offset %d meanwhile",
			ErrInvalidTxnState, b.ProducerID(), s.txn.markerEnd-1)
	}
	return nil
}

// Begin takes a transactional batch of a known producer at an offset of the partition log, and
// reports whether a transaction begins with it.
func (w *Window) Begin(id batch.ProducerID, base batch.Offset) bool {
	txn := &w.byID[id].txn
	if txn.open {
		return false
	}
	txn.open, txn.first = true, base
	return true
}

// End takes the marker of a known producer at an offset of the partition log, and returns where the
// transaction that it ends has begun, if one was open.
func (w *Window) End(
	id batch.ProducerID, marker batch.Offset, coordinatorEpoch int32,
) (first batch.Offset, wasOpen bool) {
	s := w.byID[id]
	first, wasOpen = s.txn.first, s.txn.open
	s.txn = txnState{markerEnd: marker + 1, coordinatorEpoch: coordinatorEpoch}
	return first, wasOpen
}

// EndStaged takes a marker that was appended to the staging log, which ends behind it.
func (w *Window) EndStaged(marker batch.Batch, end batch.Offset) {
	w.TxnStaged.Add(marker, 0)
	if s := w.byID[marker.ProducerID()]; s != nil {
		s.endParted(end)
	}
}

// OpenTransactions returns where those of the partition log have begun, in the order of the log.
func (w *Window) OpenTransactions() []batch.Offset {
	var open []batch.Offset
	for _, s := range w.byID {
		if s.txn.open {
			open = append(open, s.txn.first)
		}
	}
	slices.Sort(open)
	return slices.Compact(open)
}
