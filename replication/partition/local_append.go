package partition

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
)

// AppendLocal appends a batch that this node made itself, such as a coordinator's records. There
// is no producer window and no control header in it.
func (p *Partition) AppendLocal(b batch.Batch) (*progress.Ack, error) {
	return p.In(p.LeaderEpoch()).AppendLocal(b)
}

// Check returns why the partition is not served in the epoch, if that is so. It asks nobody.
func (l Leadership) Check() error { return l.p.servesIn(l.epoch) }

// AppendLocal is the partition's.
func (l Leadership) AppendLocal(b batch.Batch) (*progress.Ack, error) {
	return l.appendLocal(b, &localAppend{})
}

// AppendLocalTxn is AppendLocal for records that a coordinator writes on behalf of a producer, in
// its transaction, such as the offsets that it commits: a transactional batch with the producer's
// id and epoch, and without a sequence. guard is that of AppendOptions.
//
// Errors: ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrStorage, ErrClosed, *OfflineError.
func (p *Partition) AppendLocalTxn(b batch.Batch, guard producers.TxnGuard) (*progress.Ack, error) {
	return p.In(p.LeaderEpoch()).AppendLocalTxn(b, guard)
}

// AppendLocalTxn is the partition's.
func (l Leadership) AppendLocalTxn(b batch.Batch, guard producers.TxnGuard) (*progress.Ack, error) {
	p := l.p
	judge := func() error {
		if err := p.mu.window.JudgeEpoch(b.ProducerID(), b.ProducerEpoch()); err != nil {
			return err
		}
		return p.judgeBeginLocked(b, guard, false)
	}
	return l.appendLocal(b, &localAppend{judge: judge, noted: func(base, end batch.Offset) {
		p.mu.window.AcceptLocal(b, end, clock.ToMs(p.node.Clock.Now()))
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
	reached []progress.Waiting
}

// tell is called without mu, also where the append to the partition log has failed.
func (a *localAppend) tell(p *Partition) {
	if a.staged {
		p.tellAppended(progress.Staging, a.reached)
	}
}

// appendLocal appends to the partition log.
func (l Leadership) appendLocal(b batch.Batch, a *localAppend) (*progress.Ack, error) {
	p := l.p
	p.mu.Lock()
	err := p.refusalInLocked(l.epoch)
	if err == nil && a.judge != nil {
		err = a.judge()
	}
	if err != nil {
		p.mu.Unlock()
		return nil, err
	}
	base, end, err := p.log.Append(b, p.LeaderEpoch())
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
	ack := progress.NewAck(progress.AppendResult{
		BaseOffset: base, LogAppendTime: -1, LogStart: p.LogStart(),
	})
	kind, w := progress.Visible, progress.Waiting{Need: end, Ack: ack}
	// A marker that is repeated finds nothing txn-staged, but what the first one did may not be
	// durable yet. What it has released may end records in other partitions.
	staged, untold := p.endsLocked()[progress.Staging], len(p.mu.untold) > 0
	if b.IsControl() && (untold || int64(staged) > p.hw[progress.Staging].Load()) {
		kind, w = progress.Staging, progress.Waiting{Need: staged, Next: end, Ack: ack}
	}
	reached := p.awaitLocked(kind, w)
	reached = append(reached, p.appendedLocked(progress.Visible, len(b), end)...)
	p.mu.Unlock()

	p.tellAppended(progress.Visible, reached)
	a.tell(p)
	return ack, nil
}

// sink is the schedule's way into the two logs.
type sink struct{ p *Partition }

// Deliver appends a batch of deliveries to the partition log. There is no producer window: the
// position in each record is what makes it once. The high watermark rule is the same as for every
// other batch. Staged batches are appended under the same lock: what is allowed under it was not
// cancelled before.
func (s sink) Deliver(b batch.Batch, allowed func() bool) (batch.Offset, error) {
	return s.append(progress.Visible, b, allowed, nil)
}

// Command appends a command of the schedule to the staging log.
func (s sink) Command(b batch.Batch) (batch.Offset, error) {
	return s.append(progress.Staging, b, nil, nil)
}

// append appends a batch of the server's own. allowed and noted, if not nil, are called with the
// partition's lock held, before and after it.
func (s sink) append(
	kind progress.LogKind, b batch.Batch, allowed func() bool, noted func(base, end batch.Offset),
) (batch.Offset, error) {
	p := s.p
	if p.node.Buffers != nil && !p.node.Manual {
		// Not a reservation: producers that wait at the gate may hold all of the memory that there
		// is to reserve, and it is this delivery that they wait for. What is drained frees memory
		// whoever waits, so this wait ends.
		if err := p.node.Buffers.AwaitDrain(); err != nil {
			return 0, p.appendError(err)
		}
	}
	if p.isReplica() && !p.node.Manual && kind == progress.Visible {
		_ = p.group.AwaitRoom(context.Background()) // It ends with the leadership.
	}
	p.mu.Lock()
	if err := p.refusalLocked(); err != nil {
		p.mu.Unlock()
		return 0, err
	}
	if allowed != nil && !allowed() {
		p.mu.Unlock()
		return 0, timer.ErrFenced
	}
	base, end, err := p.logOf(kind).Append(b, p.LeaderEpoch())
	if err != nil {
		p.mu.Unlock()
		return 0, p.appendError(err)
	}
	if noted != nil {
		noted(base, end)
	}
	if kind == progress.Visible {
		p.mu.lastDeliveryMs = max(p.mu.lastDeliveryMs, b.MaxTimestamp())
	}
	reached := p.appendedLocked(kind, len(b), end)
	p.mu.Unlock()
	p.tellAppended(kind, reached)
	return end, nil
}

// appendOwn appends a batch that speaks of the partition log to the staging log.
func (p *Partition) appendOwn(s *stage, b batch.Batch) (batch.Offset, error) {
	p.mu.Lock()
	if err := p.refusalLocked(); err != nil {
		p.mu.Unlock()
		return 0, err
	}
	base, end, err := s.log.Append(b, p.LeaderEpoch())
	if err != nil {
		p.mu.Unlock()
		return 0, p.appendError(err)
	}
	if b.Kind() == batch.KindMessageIDs {
		p.mu.idsFrom[progress.Staging] = min(p.mu.idsFrom[progress.Staging], base)
	}
	reached := p.appendedLocked(progress.Staging, len(b), end)
	p.mu.Unlock()
	p.dirty(progress.Staging)
	p.announce(progress.Staging, reached)
	return end, nil
}
