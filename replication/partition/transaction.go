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
func (p *Partition) EndTransaction(m producers.TxnMarker) (*progress.Ack, error) {
	return p.In(p.LeaderEpoch()).EndTransaction(m)
}

// EndTransaction is the partition's.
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

// appendMarker appends a marker to the logs in which the transaction is.
func (l Leadership) appendMarker(m producers.TxnMarker) (*progress.Ack, error) {
	p := l.p
	now := clock.ToMs(p.node.Clock.Now())
	marker := batch.Marker{Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch}
	b := batch.BuildMarker(marker, m.ProducerID, m.ProducerEpoch, now)
	if p.config.Load().LogAppendTime {
		b.SetLogAppendTime(now)
	}
	a := &localAppend{noted: func(base, _ batch.Offset) {
		p.mu.window.AcceptMarker(m, now)
		if unsaved := p.endLocked(m.ProducerID, base, marker); unsaved >= abortedUnsavedMax {
			p.askCheckpointLocked()
		}
	}}
	a.judge = func() error {
		err := p.mu.window.JudgeMarker(m)
		if _, _, more := p.mu.window.TxnStaged.Next(m.ProducerID); err == nil && more && m.Commit {
			err = errUnreleased
		}
		if err != nil {
			return err
		}
		return p.endTxnStagedLocked(b, a)
	}
	return l.appendLocal(b, a)
}

// InTransaction says whether the producer has a transaction open here in this epoch: then the
// coordinator knows of the partition already.
func (p *Partition) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.InTransaction(id, epoch)
}

// GuardTransaction returns a guard for AppendOptions, or AppendLocalTxn.
func (p *Partition) GuardTransaction() producers.TxnGuard {
	p.mu.Lock()
	defer p.mu.Unlock()
	return producers.GuardAt(p.log.End()).In(p.LeaderEpoch())
}

// judgeBeginLocked refuses a guard of another epoch, too: what it has seen may have been cut.
func (p *Partition) judgeBeginLocked(b batch.Batch, guard producers.TxnGuard, perTxn bool) error {
	if epoch, ok := guard.Epoch(); ok && p.isReplica() {
		if err := p.leadsIn(epoch); err != nil {
			return err
		}
	}
	return p.mu.window.JudgeBegin(b, guard, perTxn)
}

// Producers returns the producers that the partition remembers, by id.
func (p *Partition) Producers() []producers.Info {
	p.mu.Lock()
	all := p.mu.window.Describe()
	p.mu.Unlock()
	slices.SortFunc(all, func(a, b producers.Info) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// beginLocked takes a transactional batch at an offset of the partition log: the first one of its
// producer since its last marker begins a transaction. It comes before the high watermark passes.
func (p *Partition) beginLocked(id batch.ProducerID, base batch.Offset) {
	if !p.mu.window.Begin(id, base) {
		return
	}
	p.mu.unstable.Begin(base)
	p.firstUnstable.Store(int64(p.mu.unstable.First()))
}

// endLocked takes the marker of a producer at an offset of the partition log. It returns how many
// aborted transactions are only in memory.
func (p *Partition) endLocked(
	id batch.ProducerID, offset batch.Offset, m batch.Marker,
) (unsaved int) {
	first, wasOpen := p.mu.window.End(id, offset, m.CoordinatorEpoch)
	if !wasOpen {
		return 0
	}
	undecided := p.mu.unstable.End(first, offset)
	if m.Commit {
		return 0
	}
	return p.aborted.Load().Add(txnindex.Txn{
		Producer: id, First: first, Marker: offset, Undecided: undecided,
	})
}

// AbortedTxn is an aborted transaction: the records of the producer from an offset on, up to the
// next marker, are to be left out.
type AbortedTxn struct {
	ProducerID batch.ProducerID
	First      batch.Offset
}

// abortedUnsavedMax is how many aborted transactions may be in memory before a checkpoint is asked
// for: 1 MiB.
const abortedUnsavedMax = 1 << 15

// readLog reads whole batches, and for who reads committed records finds the aborted transactions
// among them.
func (p *Partition) readLog(dst []byte, r FetchRead, bound batch.Offset) (foundBatches, error) {
	for {
		removals, clean := p.aborted.Load().Removals(), p.log.CleanTo()
		found, err := p.findBatches(dst, r, bound)
		// Where the log is compacted, nothing is left of what was aborted. Its marker may be gone, too:
		// who is told of the transaction waits for that, and would leave out the producer's next one.
		from := max(r.From, clean)
		if err != nil || !r.ReadCommitted || from >= p.aborted.Load().End() {
			return found, err
		}
		found.aborted, err = p.abortedIn(from, found)
		// What was read may have been deleted or compacted since, and with it what there was to say.
		if err == nil && p.aborted.Load().Removals() == removals && p.log.CleanTo() == clean {
			return found, nil
		}
		found.release()
		if err != nil {
			return foundBatches{}, err
		}
	}
}

// abortedIn returns the aborted transactions that reach into batches that were found, and have
// their marker at an offset or behind it.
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

// abortedError asks for a checkpoint, which makes a damaged index anew. Until then nobody can say
// which records were aborted.
func (p *Partition) abortedError(err error) error {
	if errors.Is(err, txnindex.ErrDamaged) {
		p.node.WantCheckpoint(p)
	}
	return fmt.Errorf("%w: aborted transactions of partition %s: %w", ErrStorage, p.Name(), err)
}

// trimAborted removes what there is to say of records that retention or compaction has removed.
func (p *Partition) trimAborted() error {
	err := p.aborted.Load().Trim(p.log.CleanTo())
	if errors.Is(err, txnindex.ErrDamaged) {
		p.Logger().Warn("the transaction index is damaged", zap.Error(p.abortedError(err)))
		return nil
	}
	return err
}

// rebuildAborted makes the transaction index anew from the partition log.
func (p *Partition) rebuildAborted() error {
	p.Logger().Warn("the transaction index is damaged; it is read from the log again")
	if err := p.aborted.Load().Rebuild(p.scanAborted); err != nil {
		return fmt.Errorf("rebuild transaction index of partition %s: %w", p.Name(), err)
	}
	return nil
}

// scanAborted finds the aborted transactions that have their marker below an offset. A compaction
// may run beside it: what that removes meanwhile needs no entry.
func (p *Partition) scanAborted(below batch.Offset, add func(txnindex.Txn) error) error {
	var undecided progress.Unstable
	open := map[batch.ProducerID]batch.Offset{}
	return eachTransactional(p.log, p.log.Start(), below, func(b batch.Batch) error {
		if p.closed.Load() {
			return p.inService() // closing waits for a checkpoint, and this may take long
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
			Producer: id, First: first, Marker: offset, Undecided: undecided.End(first, offset),
		}
		undecided.Passed(offset + 1)
		if marker.Commit {
			return nil
		}
		return add(t)
	})
}

// abortedBelow returns what a compaction up to an offset must know of aborted transactions: below
// what was compacted before there are none of their records left.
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

// eachTransactional calls fn for every transactional batch that holds an offset in [from, to). It
// reads the markers, and of the others only the headers. Those that compaction has emptied are left
// out: their transactions have ended, and their markers may be gone.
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
		if buf, err = readWhole(l, buf[:0], h); err != nil {
			return err
		}
		if len(buf) == 0 { // a compaction has removed it meanwhile
			return nil
		}
		return fn(buf)
	})
}

// readWhole appends the batch of a header to dst.
func readWhole(l *log.Log, dst []byte, h batch.Batch) ([]byte, error) {
	return l.Read(dst, log.ReadRequest{
		From: h.BaseOffset(), Bound: h.LastOffset() + 1, MaxBytes: h.Length(), MinOne: true,
	})
}
