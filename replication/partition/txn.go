package partition

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// EndTransaction appends a transaction marker. The Ack completes when the marker is below the high
// watermark. As in Kafka, the marker is written even if the producer has no open transaction here.
// It still fences older epochs, and a coordinator's retry succeeds.
//
// A commit first releases the transaction's scheduled records and cancellations, which take effect
// from then on. If that takes too long, the error is ErrReleasing.
//
// Other errors are ErrInvalidProducerEpoch for an old producer epoch,
// ErrTransactionCoordinatorFenced for an old coordinator epoch, ErrStorage, ErrClosed and
// *OfflineError.
func (p *Partition) EndTransaction(m producers.TxnMarker) (*progress.Ack, error) {
	return p.InEpoch(p.LeaderEpoch()).EndTransaction(m)
}

// EndTransaction is like Partition.EndTransaction, but fails after the epoch has ended.
func (l Leadership) EndTransaction(m producers.TxnMarker) (*progress.Ack, error) {
	for {
		if m.Commit {
			if err := l.p.release(m); err != nil {
				return nil, err
			}
		}
		ack, err := l.appendMarker(m)
		if !errors.Is(err, errUnreleased) {
			return ack, err
		}
	}
}

// appendMarker appends a marker to the partition log, and to the staging log if the transaction has
// batches there.
func (l Leadership) appendMarker(m producers.TxnMarker) (*progress.Ack, error) {
	p := l.p
	now := clock.ToMs(p.node.Clock.Now())
	marker := batch.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}
	b := batch.BuildMarker(marker, m.ProducerID, m.ProducerEpoch, now)
	if p.config.Load().LogAppendTime {
		b.SetLogAppendTime(now)
	}
	a := &localAppend{onAppended: func(base, _ batch.Offset) {
		p.mu.producerState.AcceptMarker(m, now)
		if unsaved := p.endTxnLocked(m.ProducerID, base, marker); unsaved >= abortedUnsavedMax {
			p.requestCheckpointLocked()
		}
	}}
	a.before = func() error {
		err := p.mu.producerState.CheckMarker(m)
		if _, _, more := p.mu.producerState.TxnStaged.Next(m.ProducerID); err == nil && more && m.Commit {
			err = errUnreleased
		}
		if err != nil {
			return err
		}
		return p.endTxnStagedLocked(b, a)
	}
	return l.appendLocal(b, a)
}

// InTransaction reports whether the producer has an open transaction in this partition with the
// given epoch. If so, the partition need not be verified with the coordinator.
func (p *Partition) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.producerState.InTransaction(id, epoch)
}

// GuardTransaction returns a guard with which an append detects a transaction marker written after
// this call. Pass it in AppendOptions.Guard or to AppendLocalTxn.
func (p *Partition) GuardTransaction() producers.TxnGuard {
	p.mu.Lock()
	defer p.mu.Unlock()
	return producers.GuardAt(p.log.End()).InEpoch(p.LeaderEpoch())
}

// checkTxnBeginLocked checks whether a batch may begin a transaction. It also rejects a guard from
// another leader epoch, because the log may have been truncated since.
func (p *Partition) checkTxnBeginLocked(
	b batch.Batch, guard producers.TxnGuard, perTxn bool,
) error {
	if epoch, ok := guard.Epoch(); ok && p.isReplica() {
		if err := p.checkLeader(epoch); err != nil {
			return err
		}
	}
	return p.mu.producerState.CheckBegin(b, guard, perTxn)
}

// Producers returns the producers that the partition knows, sorted by ID.
func (p *Partition) Producers() []producers.Info {
	p.mu.Lock()
	all := p.mu.producerState.Describe()
	p.mu.Unlock()
	slices.SortFunc(all, func(a, b producers.Info) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// beginTxnLocked tracks a transactional batch at offset base of the partition log. A producer's
// first batch after its last marker begins a transaction. It must be called before the high
// watermark passes the batch.
func (p *Partition) beginTxnLocked(id batch.ProducerID, base batch.Offset) {
	if !p.mu.producerState.Begin(id, base) {
		return
	}
	p.mu.unstable.Begin(base)
	p.firstUnstable.Store(int64(p.mu.unstable.First()))
}

// endTxnLocked tracks a producer's marker at an offset of the partition log. After an abort it
// returns the number of aborted transactions that are not saved yet.
func (p *Partition) endTxnLocked(
	id batch.ProducerID, offset batch.Offset, m batch.Marker,
) (unsaved int) {
	first, wasOpen := p.mu.producerState.End(id, offset, m.CoordinatorEpoch)
	if !wasOpen {
		return 0
	}
	undecided := p.mu.unstable.End(first, offset)
	if m.Commit {
		return 0
	}
	return p.aborted.Load().Add(txnindex.Txn{
		Producer: id, First: first, Marker: offset, LastStable: undecided,
	})
}

// AbortedTxn tells a read_committed consumer to skip the producer's records from offset First up to
// the producer's next marker.
type AbortedTxn struct {
	ProducerID batch.ProducerID
	First      batch.Offset
}

// abortedUnsavedMax is the number of unsaved aborted transactions that triggers a checkpoint. They
// take 1 MiB of memory.
const abortedUnsavedMax = 1 << 15

// readLog reads complete batches. For a read_committed fetch it also finds the aborted transactions
// among them.
func (p *Partition) readLog(dst []byte, r FetchRead, bound batch.Offset) (foundBatches, error) {
	for {
		removals, clean := p.aborted.Load().Removals(), p.log.CleanTo()
		found, err := p.findBatches(dst, r, bound)
		// Do not report transactions in the compacted range. Their records are gone, and their markers
		// may be too. A consumer would wait for the missing marker, and skip the producer's next
		// transaction.
		from := max(r.From, clean)
		if err != nil || !r.ReadCommitted || from >= p.aborted.Load().End() {
			return found, err
		}
		found.aborted, err = p.abortedIn(from, found)
		// Retry after a concurrent deletion or compaction, which may have removed the entries of the
		// transaction index for the batches that were read.
		if err == nil && p.aborted.Load().Removals() == removals && p.log.CleanTo() == clean {
			return found, nil
		}
		found.release()
		if err != nil {
			return foundBatches{}, err
		}
	}
}

// abortedIn returns the aborted transactions that overlap the batches in found and have their
// marker at or after from.
func (p *Partition) abortedIn(from batch.Offset, found foundBatches) ([]AbortedTxn, error) {
	to, err := found.end(from)
	if err != nil {
		return nil, err
	}
	txns, err := p.aborted.Load().Collect(nil, from, to)
	if err != nil {
		return nil, p.abortedError(err)
	}
	if len(txns) == 0 {
		return nil, nil
	}
	aborted := make([]AbortedTxn, len(txns))
	for i, t := range txns {
		aborted[i] = AbortedTxn{ProducerID: t.Producer, First: t.First}
	}
	return aborted, nil
}

// abortedError returns a transient error for a failed read of the transaction index. If the index
// is corrupt, it requests a checkpoint, which rebuilds the index.
func (p *Partition) abortedError(err error) error {
	if errors.Is(err, txnindex.ErrCorrupt) {
		p.node.RequestCheckpoint(p)
	}
	return fmt.Errorf("%w: aborted transactions of partition %s: %w", ErrStorage, p.Name(), err)
}

// trimAborted drops from the transaction index the transactions whose records retention or
// compaction has removed.
func (p *Partition) trimAborted() error {
	err := p.aborted.Load().Trim(p.log.CleanTo())
	if errors.Is(err, txnindex.ErrCorrupt) {
		p.Logger().Warn("the transaction index is corrupt", zap.Error(p.abortedError(err)))
		return nil
	}
	return err
}

// rebuildAborted rebuilds the transaction index from the partition log.
func (p *Partition) rebuildAborted() error {
	p.Logger().Warn("the transaction index is corrupt; rebuilding it from the log")
	if err := p.aborted.Load().Rebuild(p.scanAborted); err != nil {
		return fmt.Errorf("rebuild transaction index of partition %s: %w", p.Name(), err)
	}
	return nil
}

// scanAborted finds the aborted transactions whose marker is below an offset. A concurrent
// compaction is harmless, because the records that it removes need no entry.
func (p *Partition) scanAborted(below batch.Offset, add func(txnindex.Txn) error) error {
	return eachAborted(p.log, p.log.Start(), below, add, func() error {
		if p.closed.Load() {
			return p.checkOpen() // Stop early, because Close waits for this scan.
		}
		return nil
	})
}

// eachAborted finds the aborted transactions between two offsets. An error from check ends the
// scan.
func eachAborted(
	l *log.Log, from, to batch.Offset, add func(txnindex.Txn) error, check func() error,
) error {
	var undecided progress.Unstable
	open := map[batch.ProducerID]batch.Offset{}
	return eachTransactional(l, from, to, func(b batch.Batch) error {
		if err := check(); err != nil {
			return err
		}
		id, offset := b.ProducerID(), b.BaseOffset()
		first, isOpen := open[id]
		if !b.IsControl() {
			if !isOpen {
				open[id] = offset
				undecided.Begin(offset)
			}
			return nil
		}
		marker, ok, err := batch.ReadMarker(b)
		if err != nil || !ok || !isOpen {
			return err
		}
		delete(open, id)
		t := txnindex.Txn{
			Producer: id, First: first, Marker: offset, LastStable: undecided.End(first, offset),
		}
		undecided.Advance(offset + 1)
		if marker.Commit {
			return nil
		}
		return add(t)
	})
}

// abortedBelow returns the aborted transactions that a compaction up to an offset must remove. The
// range that is already compacted has no aborted records.
func (p *Partition) abortedBelow(to batch.Offset) ([]compaction.AbortedTxn, error) {
	txns, err := p.aborted.Load().Collect(nil, p.log.CleanTo(), to)
	if err != nil {
		return nil, p.abortedError(err)
	}
	slices.SortFunc(txns, func(a, b txnindex.Txn) int { return cmp.Compare(a.First, b.First) })
	aborted := make([]compaction.AbortedTxn, len(txns))
	for i, t := range txns {
		aborted[i] = compaction.AbortedTxn{Producer: t.Producer, First: t.First, Last: t.Marker}
	}
	return aborted, nil
}

// eachTransactional calls fn for every transactional batch that overlaps [from, to). It passes
// markers in full, and only the headers of other batches. It skips batches that compaction has
// emptied, because their transactions have ended and their markers may be gone.
func eachTransactional(
	l *log.Log, from, to batch.Offset, fn func(b batch.Batch) error,
) error {
	var buf []byte
	return l.Headers(from, to, func(h batch.Batch, _ int) error {
		if !h.IsTransactional() || h.Count() == 0 {
			return nil
		}
		if !h.IsControl() {
			return fn(h)
		}
		var err error
		if buf, err = readFullBatch(l, buf[:0], h); err != nil {
			return err
		}
		if len(buf) == 0 { // A concurrent compaction has removed the marker.
			return nil
		}
		return fn(buf)
	})
}

// readFullBatch appends the complete batch with header h to dst.
func readFullBatch(l *log.Log, dst []byte, h batch.Batch) ([]byte, error) {
	return l.Read(dst, log.ReadRequest{
		From: h.BaseOffset(), Bound: h.LastOffset() + 1, MaxBytes: h.Length(), MinOne: true,
	})
}
