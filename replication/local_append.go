package replication

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// AppendLocal appends a batch that this node made itself, such as a coordinator's records. There
// is no producer window and no control header in it.
func (p *Partition) AppendLocal(b batch.Batch) (*Ack, error) {
	return p.appendLocal(b, &localAppend{})
}

// AppendLocalTxn is AppendLocal for records that a coordinator writes on behalf of a producer, in
// its transaction, such as the offsets that it commits: a transactional batch with the producer's
// id and epoch, and without a sequence. guard is that of AppendOptions.
//
// Errors: ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrStorage, ErrClosed, *OfflineError.
func (p *Partition) AppendLocalTxn(b batch.Batch, guard TxnGuard) (*Ack, error) {
	judge := func() error {
		if err := p.mu.window.judgeEpoch(b.ProducerID(), b.ProducerEpoch()); err != nil {
			return err
		}
		return p.mu.window.judgeBegin(b, guard, false)
	}
	return p.appendLocal(b, &localAppend{judge: judge, noted: func(base, end batch.Offset) {
		p.mu.window.acceptLocal(b, end, clock.ToMs(p.node.Clock.Now()))
		p.beginLocked(b.ProducerID(), base)
	}})
}

// localAppend is what goes with a batch of this node's own. Its functions are called with mu held.
type localAppend struct {
	judge func() error                 // before the append; nil: there is nothing to refuse
	noted func(base, end batch.Offset) // after it; nil: nobody has to know

	// staged is set by judge if it has appended to the staging log. reached are the acks that this has
	// completed.
	staged  bool
	reached []waiting
}

// tell is called without mu, also where the append to the partition log has failed.
func (a *localAppend) tell(p *Partition) {
	if a.staged {
		p.tellAppended(staging, a.reached)
	}
}

// appendLocal appends to the partition log.
func (p *Partition) appendLocal(b batch.Batch, a *localAppend) (*Ack, error) {
	p.mu.Lock()
	err := p.mu.closed
	if err == nil && a.judge != nil {
		err = a.judge()
	}
	if err != nil {
		p.mu.Unlock()
		return nil, err
	}
	base, end, err := p.log.Append(b, p.epoch)
	if err != nil {
		p.mu.Unlock()
		a.tell(p)
		return nil, p.appendError(err)
	}
	if a.noted != nil {
		a.noted(base, end)
	}
	if !b.IsControl() {
		p.traffic.appended(len(b), b.Count())
	}
	ack := newAck(AppendResult{BaseOffset: base, LogAppendTime: -1, LogStart: p.log.Start()})
	kind, w := visible, waiting{need: end, ack: ack}
	// A marker that is repeated finds nothing held, but what the first one did may not be durable yet.
	// What it has released may end records in other partitions.
	staged, untold := p.endsLocked()[staging], len(p.mu.untold) > 0
	if b.IsControl() && (untold || int64(staged) > p.hw[staging].Load()) {
		kind, w = staging, waiting{need: staged, next: end, ack: ack}
	}
	reached := p.awaitLocked(kind, w)
	reached = append(reached, p.appendedLocked(visible, len(b), end)...)
	p.mu.Unlock()

	p.tellAppended(visible, reached)
	a.tell(p)
	return ack, nil
}
