package coordinators

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// offsetsLog is a partition of the offsets topic. It extends stateLog with transactional offset
// commits.
type offsetsLog struct{ *stateLog }

// AppendInTransaction writes the records as one batch of the producer's transaction.
func (l offsetsLog) AppendInTransaction(
	r *groups.TxnCommitRequest, records []coordinator.Record,
) (coordinator.Pending, error) {
	p, err := l.existing()
	if err != nil {
		return nil, err
	}
	b, err := stateBatch(records, batch.BuilderOptions{
		Attributes: batch.AttrTransactional,
		ProducerID: r.ProducerID, ProducerEpoch: r.ProducerEpoch, BaseSequence: batch.NoSequence,
	})
	if err != nil {
		return nil, err
	}
	guard, _ := r.Guard.(producers.TxnGuard) // a missing guard skips the check
	ack, err := p.InEpoch(l.leaderEpoch()).AppendLocalTxn(b, guard)
	if err != nil {
		return nil, staleProducer(err)
	}
	return pending{ack}, nil
}

// EndTransaction writes a marker.
func (l offsetsLog) EndTransaction(m groups.Marker) (coordinator.Pending, error) {
	p, err := l.existing()
	if err != nil {
		return nil, err
	}
	ack, err := p.InEpoch(l.leaderEpoch()).EndTransaction(producers.TxnMarker(m))
	if err != nil {
		return nil, staleProducer(err)
	}
	return pending{ack}, nil
}

// staleProducer wraps fencing and transaction state errors in ErrStaleProducer, to show that they
// are not server failures.
func staleProducer(err error) error {
	if errors.Is(err, producers.ErrInvalidProducerEpoch) ||
		errors.Is(err, producers.ErrInvalidTxnState) ||
		errors.Is(err, producers.ErrTransactionCoordinatorFenced) {
		return fmt.Errorf("%w: %w", coordinator.ErrStaleProducer, err)
	}
	return err
}

// ReplayEntries is like Replay, but also reports transaction markers and the producer ID of each
// transactional record.
func (l offsetsLog) ReplayEntries(fn func(e *groups.Entry) error) error {
	p, err := l.partition()
	if err != nil || p == nil {
		return err
	}
	return p.ReadAll(p.LogStart(), func(b batch.Batch) error { return eachEntry(b, fn) })
}

// eachEntry calls fn with the records or the marker in a batch of the offsets topic.
func eachEntry(b batch.Batch, fn func(e *groups.Entry) error) error {
	e := groups.Entry{ProducerID: batch.NoProducerID}
	if b.IsTransactional() {
		e.ProducerID = b.ProducerID()
	}
	if !b.IsControl() {
		return replayBatch(b, func(key, value []byte) error {
			e.Key, e.Value = key, value
			return fn(&e)
		})
	}
	m, ok, err := batch.ReadMarker(b)
	if err != nil || !ok {
		return err
	}
	e.Marker = &groups.Marker{
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(),
		CoordinatorEpoch: m.CoordinatorEpoch, Commit: m.Commit,
	}
	return fn(&e)
}
