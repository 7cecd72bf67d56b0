package partition

import (
	"cmp"
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
)

// This file appends the batches that the server itself creates. The staging log is the partition's
// hidden log of scheduled records. The schedule (package timer) delivers those records to the
// partition log when they are due. Propagation sends a batch's cancellations and replacements to
// the topic's other partitions.

// AppendLocal appends a batch that this node created, such as a coordinator's records. It does not
// check sequence numbers or interpret control headers.
func (p *Partition) AppendLocal(b batch.Batch) (*progress.Ack, error) {
	return p.InEpoch(p.LeaderEpoch()).AppendLocal(b)
}

// Check returns an error unless the partition is open and is the leader in this epoch. Unlike
// Confirm, it uses local state only.
func (l Leadership) Check() error { return l.p.checkServing(l.epoch) }

// AppendLocal is like Partition.AppendLocal, but fails after the epoch has ended.
func (l Leadership) AppendLocal(b batch.Batch) (*progress.Ack, error) {
	return l.appendLocal(b, &localAppend{})
}

// AppendLocalTxn appends records that a coordinator writes within a producer's transaction, such as
// committed offsets. The batch is transactional and has the producer's ID and epoch, but no
// sequence number. See AppendOptions.Guard for guard.
//
// The error is ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrStorage, ErrClosed or *OfflineError.
func (p *Partition) AppendLocalTxn(b batch.Batch, guard producers.TxnGuard) (*progress.Ack, error) {
	return p.InEpoch(p.LeaderEpoch()).AppendLocalTxn(b, guard)
}

// AppendLocalTxn is like Partition.AppendLocalTxn, but fails after the epoch has ended.
func (l Leadership) AppendLocalTxn(b batch.Batch, guard producers.TxnGuard) (*progress.Ack, error) {
	p := l.p
	before := func() error {
		if err := p.mu.producerState.CheckEpoch(b.ProducerID(), b.ProducerEpoch()); err != nil {
			return err
		}
		return p.checkTxnBeginLocked(b, guard, false)
	}
	return l.appendLocal(b, &localAppend{before: before, onAppended: func(base, end batch.Offset) {
		p.mu.producerState.AcceptLocal(b, end, clock.ToMs(p.node.Clock.Now()))
		p.beginTxnLocked(b.ProducerID(), base)
	}})
}

// localAppend holds the optional hooks of an append that this node initiates. They run with mu
// held.
type localAppend struct {
	before     func() error                 // runs before the append, and may reject it
	onAppended func(base, end batch.Offset) // runs after the append

	// The before hook sets staged if it has appended to the staging log. reached then has the acks
	// that this append completed.
	staged  bool
	reached []progress.QueuedAck
}

// notify requests the commit of the hook's append to the staging log. It is called without mu, even
// if the append to the partition log has failed.
func (a *localAppend) notify(p *Partition) {
	if a.staged {
		p.notifyAppended(progress.Staging, a.reached)
	}
}

// appendLocal appends to the partition log.
func (l Leadership) appendLocal(b batch.Batch, a *localAppend) (*progress.Ack, error) {
	p := l.p
	p.log.WarmLastBlock()
	p.mu.Lock()
	err := cmp.Or(p.checkWritableInLocked(l.epoch), p.checkRoom(upkeepRefusedFrom))
	if err == nil && a.before != nil {
		err = a.before()
	}
	if err != nil {
		p.mu.Unlock()
		return nil, err
	}
	base, end, err := p.log.Append(b, p.LeaderEpoch())
	if err != nil {
		p.mu.Unlock()
		a.notify(p)
		return nil, p.appendError(err)
	}
	if a.onAppended != nil {
		a.onAppended(base, end)
	}
	if !b.IsControl() {
		p.traffic.appended(len(b), b.Count())
	}
	ack := progress.NewAck(progress.AppendResult{
		BaseOffset: base, LogAppendTime: -1, LogStart: p.LogStart(),
	})
	kind, w := progress.PartitionLog, progress.QueuedAck{WaitOffset: end, Ack: ack}
	// A transaction marker also waits for the staging log and for propagation, because the released
	// records may replace records in other partitions. That includes a retried marker, which releases
	// nothing itself: the writes of the first attempt may still be uncommitted.
	staged, unpropagated := p.endsLocked()[progress.Staging], len(p.mu.unpropagated) > 0
	if b.IsControl() && (unpropagated || int64(staged) > p.hw[progress.Staging].Load()) {
		kind, w = progress.Staging, progress.QueuedAck{WaitOffset: staged, ThenOffset: end, Ack: ack}
	}
	p.queueAfterPropagationLocked(kind, w)
	reached := p.appendedLocked(progress.PartitionLog, len(b), end)
	p.mu.Unlock()

	p.notifyAppended(progress.PartitionLog, reached)
	a.notify(p)
	return ack, nil
}

// sink lets the schedule append to the two logs.
type sink struct{ p *Partition }

// Deliver appends a batch of due records to the partition log, where it is committed like any other
// batch. It needs no producer state: each record carries its staging position, which prevents a
// second delivery. allowed runs under mu. Cancellations are appended under mu too, so allowed sees
// every earlier cancellation.
func (s sink) Deliver(b batch.Batch, allowed func() bool) (batch.Offset, error) {
	if err := s.p.checkRoom(recordsRefusedFrom); err != nil {
		return 0, err
	}
	return s.append(progress.PartitionLog, b, allowed, nil)
}

// awaitGroup waits for the flow control of a Raft group, at most until the leadership ends.
func (s sink) awaitGroup() {
	if s.p.isReplica() && !s.p.node.Manual {
		_ = s.p.group().AwaitRoom(context.Background())
	}
}

// Command appends a command of the schedule to the staging log.
func (s sink) Command(b batch.Batch) (batch.Offset, error) {
	return s.append(progress.Staging, b, nil, nil)
}

// append appends a batch that the server created. allowed runs before the append and onAppended
// after it, both with mu held. Either may be nil.
func (s sink) append(
	kind progress.LogKind, b batch.Batch, allowed func() bool, onAppended func(base, end batch.Offset),
) (batch.Offset, error) {
	end, reached, err := s.appendQuietly(kind, b, allowed, onAppended)
	if err == nil {
		s.p.notifyAppended(kind, reached)
	}
	return end, err
}

// appendQuietly is append without the call of notifyAppended, whose argument it returns.
func (s sink) appendQuietly(
	kind progress.LogKind, b batch.Batch, allowed func() bool, onAppended func(base, end batch.Offset),
) (batch.Offset, []progress.QueuedAck, error) {
	p := s.p
	if p.node.Buffers != nil && !p.node.Manual {
		// Reserving memory here could deadlock: producers blocked at the gate may hold all reservations
		// while they wait for this delivery. Waiting for write-back is safe, because write-back does not
		// depend on producers.
		if err := p.node.Buffers.AwaitWriteBack(); err != nil {
			return 0, nil, p.appendError(err)
		}
	}
	if kind == progress.PartitionLog {
		s.awaitGroup()
	}
	if l := p.logs()[kind]; l != nil {
		l.WarmLastBlock()
	}
	p.mu.Lock()
	if err := p.checkWritableLocked(); err != nil {
		p.mu.Unlock()
		return 0, nil, err
	}
	if allowed != nil && !allowed() {
		p.mu.Unlock()
		return 0, nil, timer.ErrFenced
	}
	base, end, err := p.logOf(kind).Append(b, p.LeaderEpoch())
	if err != nil {
		p.mu.Unlock()
		return 0, nil, p.appendError(err)
	}
	if onAppended != nil {
		onAppended(base, end)
	}
	if kind == progress.PartitionLog {
		p.mu.lastDeliveryMs = max(p.mu.lastDeliveryMs, b.MaxTimestamp())
	}
	reached := p.appendedLocked(kind, len(b), end)
	p.mu.Unlock()
	return end, reached, nil
}

// appendBookkeeping appends to the staging log a batch that preserves information before its
// source is removed: a settlement of deliveries, the record states that replace commands, or the
// message IDs of deleted records. It returns the new log end offset.
func (p *Partition) appendBookkeeping(s *stagingState, b batch.Batch) (batch.Offset, error) {
	p.mu.Lock()
	err := p.checkWritableLocked()
	if err == nil && b.Kind() != batch.KindSettlement {
		err = p.checkRoom(upkeepRefusedFrom)
	}
	if err != nil {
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
	p.requestCommit(progress.Staging)
	p.announce(progress.Staging, reached)
	return end, nil
}
