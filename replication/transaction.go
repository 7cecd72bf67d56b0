package replication

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/txnindex"
)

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

// EndTransaction appends the marker. The Ack is done once it is below the high watermark. A marker
// is written also where the producer has no open transaction, as in Kafka: it still fences, and a
// coordinator that repeats itself gets its answer.
//
// The records that a committed transaction holds for later are staged before. From then on they
// wait for their times, or cancel and replace others. If they are very many, the error is
// ErrReleasing.
//
// Errors: ErrInvalidProducerEpoch for an epoch below the producer's,
// ErrTransactionCoordinatorFenced for an older coordinator epoch, ErrStorage, ErrClosed,
// *OfflineError.
func (p *Partition) EndTransaction(m TxnMarker) (*Ack, error) {
	for {
		if m.Commit {
			if err := p.release(m); err != nil {
				return nil, err
			}
		}
		ack, err := p.appendMarker(m)
		if !errors.Is(err, errUnreleased) {
			return ack, err
		}
	}
}

// appendMarker appends a marker to the logs in which the transaction is.
func (p *Partition) appendMarker(m TxnMarker) (*Ack, error) {
	now := clock.ToMs(p.node.Clock.Now())
	marker := batch.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}
	b := batch.BuildMarker(marker, m.ProducerID, m.ProducerEpoch, now)
	if p.config.Load().LogAppendTime {
		b.SetLogAppendTime(now)
	}
	a := &localAppend{noted: func(base, _ batch.Offset) {
		p.mu.window.acceptMarker(m, now)
		if unsaved := p.endLocked(m.ProducerID, base, marker); unsaved >= abortedUnsavedMax {
			p.askCheckpointLocked()
		}
	}}
	a.judge = func() error {
		err := p.mu.window.judgeMarker(m)
		if _, _, more := p.mu.window.held.next(m.ProducerID); err == nil && more && m.Commit {
			err = errUnreleased
		}
		if err != nil {
			return err
		}
		return p.endHeldLocked(b, a)
	}
	return p.appendLocal(b, a)
}

// InTransaction says whether the producer has a transaction open here in this epoch: then the
// coordinator knows of the partition already.
func (p *Partition) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.inTransaction(id, epoch)
}

// inTransaction says whether a producer has a transaction open in an epoch, in either log.
func (w *producerWindow) inTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	s, held := w.byID[id], w.held.byID[id]
	if s == nil || s.epoch != epoch {
		return false
	}
	// A crash may have left what an earlier epoch holds, without its marker.
	return s.txn.open || held != nil && held.epoch == epoch
}

// TxnGuard keeps a batch from beginning a transaction that nobody ends, as Kafka's
// VerificationGuard does. Before a batch begins a transaction here, the coordinator is asked
// whether it has the partition. It may write its marker between its answer and the append. So who
// asks takes a guard before, and the append is refused if a marker has come since. Without
// transaction.version 2, no epoch would tell. The zero guard checks nothing.
type TxnGuard struct {
	end   batch.Offset // of the partition log when it was taken
	taken bool
}

// guardAt returns the guard of a partition log that ends at an offset.
func guardAt(end batch.Offset) TxnGuard { return TxnGuard{end: end, taken: true} }

// GuardTransaction returns a guard for AppendOptions, or AppendLocalTxn.
func (p *Partition) GuardTransaction() TxnGuard { return guardAt(p.log.End()) }

// ProducerInfo is what DescribeProducers shows of a producer.
type ProducerInfo struct {
	ID           batch.ProducerID
	Epoch        batch.ProducerEpoch
	LastSequence batch.Sequence // NoSequence if no batch of this epoch has one
	LastMs       clock.UnixMs   // when it was active last
	// CoordinatorEpoch is that of its last marker, -1 if there was none.
	CoordinatorEpoch int32
	// TxnFirst is where its open transaction has begun, NoOffset if none is open.
	TxnFirst batch.Offset
}

// Producers returns the producers that the partition remembers, by id.
func (p *Partition) Producers() []ProducerInfo {
	p.mu.Lock()
	all := p.mu.window.describe()
	p.mu.Unlock()
	slices.SortFunc(all, func(a, b ProducerInfo) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// describe returns all producers, in any order.
func (w *producerWindow) describe() []ProducerInfo {
	all := make([]ProducerInfo, 0, len(w.byID))
	for id, s := range w.byID {
		all = append(all, s.info(id))
	}
	return all
}

func (s *producerState) info(id batch.ProducerID) ProducerInfo {
	i := ProducerInfo{
		ID: id, Epoch: s.epoch, LastSequence: batch.NoSequence, LastMs: s.activeMs,
		CoordinatorEpoch: -1, TxnFirst: batch.NoOffset,
	}
	if n := len(s.entries); n > 0 {
		i.LastSequence = s.entries[n-1].last
	}
	if s.txn.markerEnd > 0 {
		i.CoordinatorEpoch = s.txn.coordinatorEpoch
	}
	if s.txn.open {
		i.TxnFirst = s.txn.first
	}
	return i
}

// judgeEpoch refuses what comes from an instance of a producer that was replaced.
func (w *producerWindow) judgeEpoch(id batch.ProducerID, epoch batch.ProducerEpoch) error {
	if s := w.byID[id]; s != nil && epoch < s.epoch {
		return fmt.Errorf("%w: producer %d has epoch %d, not %d", ErrInvalidProducerEpoch, id, s.epoch,
			epoch)
	}
	return nil
}

// judgeMarker decides whether a marker may be written (ProducerAppendInfo.appendEndTxnMarker).
func (w *producerWindow) judgeMarker(m TxnMarker) error {
	if err := w.judgeEpoch(m.ProducerID, m.ProducerEpoch); err != nil {
		return err
	}
	s := w.byID[m.ProducerID]
	if s != nil && m.RaisesEpoch && m.ProducerEpoch == s.epoch {
		return fmt.Errorf("%w: producer %d has epoch %d, and the marker must have a higher one",
			ErrInvalidProducerEpoch, m.ProducerID, s.epoch)
	}
	if s != nil && s.txn.markerEnd > 0 && m.CoordinatorEpoch < s.txn.coordinatorEpoch {
		return fmt.Errorf("%w: the last marker of producer %d is of coordinator epoch %d, this one of %d",
			ErrTransactionCoordinatorFenced, m.ProducerID, s.txn.coordinatorEpoch, m.CoordinatorEpoch)
	}
	return nil
}

// judgeBegin decides whether a transactional batch may begin a transaction, if none is open.
// epochPerTxn says that its producer gets a new epoch with each.
func (w *producerWindow) judgeBegin(b batch.Batch, guard TxnGuard, epochPerTxn bool) error {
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

// beginLocked takes a transactional batch at an offset of the partition log: the first one of its
// producer since its last marker begins a transaction. It comes before the high watermark passes.
func (p *Partition) beginLocked(id batch.ProducerID, base batch.Offset) {
	if !p.mu.window.begin(id, base) {
		return
	}
	p.mu.unstable.begin(base)
	p.firstUnstable.Store(int64(p.mu.unstable.first()))
}

// endLocked takes the marker of a producer at an offset of the partition log. It returns how many
// aborted transactions are only in memory.
func (p *Partition) endLocked(
	id batch.ProducerID, offset batch.Offset, m batch.Marker,
) (unsaved int) {
	first, wasOpen := p.mu.window.end(id, offset, m.CoordinatorEpoch)
	if !wasOpen {
		return 0
	}
	undecided := p.mu.unstable.end(first, offset)
	if m.Commit {
		return 0
	}
	return p.aborted.Add(txnindex.Txn{
		Producer: id, First: first, Marker: offset, Undecided: undecided,
	})
}

// begin takes a transactional batch of a known producer at an offset of the partition log, and
// reports whether a transaction begins with it.
func (w *producerWindow) begin(id batch.ProducerID, base batch.Offset) bool {
	txn := &w.byID[id].txn
	if txn.open {
		return false
	}
	txn.open, txn.first = true, base
	return true
}

// end takes the marker of a known producer at an offset of the partition log, and returns where the
// transaction that it ends has begun, if one was open.
func (w *producerWindow) end(
	id batch.ProducerID, marker batch.Offset, coordinatorEpoch int32,
) (first batch.Offset, wasOpen bool) {
	s := w.byID[id]
	first, wasOpen = s.txn.first, s.txn.open
	s.txn = producerTxn{markerEnd: marker + 1, coordinatorEpoch: coordinatorEpoch}
	return first, wasOpen
}

// endStaged takes a marker that was appended to the staging log, which ends behind it.
func (w *producerWindow) endStaged(marker batch.Batch, end batch.Offset) {
	w.held.add(marker, 0)
	if s := w.byID[marker.ProducerID()]; s != nil {
		s.endParted(end)
	}
}

// openTransactions returns where those of the partition log have begun, in the order of the log.
func (w *producerWindow) openTransactions() []batch.Offset {
	var open []batch.Offset
	for _, s := range w.byID {
		if s.txn.open {
			open = append(open, s.txn.first)
		}
	}
	slices.Sort(open)
	return slices.Compact(open)
}
