package partition

import (
	"cmp"
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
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
func (p *Partition) appendMarker(m producers.TxnMarker) (*progress.Ack, error) {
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
	return p.appendLocal(b, a)
}

// InTransaction says whether the producer has a transaction open here in this epoch: then the
// coordinator knows of the partition already.
func (p *Partition) InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.InTransaction(id, epoch)
}

// GuardTransaction returns a guard for AppendOptions, or AppendLocalTxn.
func (p *Partition) GuardTransaction() producers.TxnGuard { return producers.GuardAt(p.log.End()) }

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
	return p.aborted.Add(txnindex.Txn{
		Producer: id, First: first, Marker: offset, Undecided: undecided,
	})
}
