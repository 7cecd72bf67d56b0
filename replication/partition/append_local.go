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

// ownAppend has the differences between the appends of the server's own batches.
type ownAppend struct {
	kind progress.LogKind
	// waits makes the append wait for write-back and, in the partition log, for Raft's flow control.
	// Coordinators append under their locks, and bookkeeping frees disk space, so neither waits.
	waits bool
	// warms reads the log's last block before mu is locked.
	warms bool
	// These run with mu held, and may be nil. An error of before rejects the append. adjust follows
	// it, and returns the batch to append.
	before     func() error
	adjust     func() (batch.Batch, error)
	onAppended func(base, end batch.Offset)
}

// appendOwn appends a batch that the server created. The caller requests its commit, and completes
// the acks in reached; see notifyAppended.
func (p *Partition) appendOwn(
	b batch.Batch, a ownAppend,
) (end batch.Offset, reached []progress.QueuedAck, err error) {
	if a.waits && p.node.Buffers != nil && !p.node.Manual {
		// Reserving memory here could deadlock: producers blocked at the gate may hold all reservations
		// while they wait for this delivery. Waiting for write-back is safe, because write-back does not
		// depend on producers.
		if err := p.node.Buffers.AwaitWriteBack(); err != nil {
			return 0, nil, p.appendError(err)
		}
	}
	if a.waits && a.kind == progress.PartitionLog {
		sink{p}.awaitGroup()
	}
	if l := p.logs()[a.kind]; a.warms && l != nil {
		l.WarmLastBlock()
	}
	p.mu.Lock()
	if err = p.checkWritableLocked(); err == nil && a.before != nil {
		err = a.before()
	}
	if err == nil && a.adjust != nil {
		b, err = a.adjust()
	}
	if err != nil {
		p.mu.Unlock()
		return 0, nil, err
	}
	base, end, err := p.logOf(a.kind).Append(b, p.LeaderEpoch())
	if err != nil {
		p.mu.Unlock()
		return 0, nil, p.appendError(err)
	}
	if a.onAppended != nil {
		a.onAppended(base, end)
	}
	reached = p.appendedLocked(a.kind, len(b), end)
	p.mu.Unlock()
	return end, reached, nil
}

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

// localAppend holds the optional hooks of a coordinator's append. They run with mu held.
type localAppend struct {
	before     func() error                 // runs before the append, and may reject it
	onAppended func(base, end batch.Offset) // runs after the append

	// The before hook sets staged if it has appended to the staging log. reached then has the acks
	// that this append completed.
	staged  bool
	reached []progress.QueuedAck
}

// appendLocal appends to the partition log.
func (l Leadership) appendLocal(b batch.Batch, a *localAppend) (ack *progress.Ack, _ error) {
	p := l.p
	_, reached, err := p.appendOwn(b, ownAppend{
		kind: progress.PartitionLog, warms: true,
		before: func() error {
			err := cmp.Or(p.checkLeader(l.epoch), p.checkRoom(upkeepRefusedFrom))
			if err == nil && a.before != nil {
				err = a.before()
			}
			return err
		},
		onAppended: func(base, end batch.Offset) {
			if a.onAppended != nil {
				a.onAppended(base, end)
			}
			if !b.IsControl() {
				p.traffic.appended(len(b), b.Count())
			}
			ack = p.queueLocalAckLocked(b, base, end)
		},
	})
	if err == nil {
		p.notifyAppended(progress.PartitionLog, reached)
	}
	if a.staged { // That append needs its commit even if this one has failed.
		p.notifyAppended(progress.Staging, a.reached)
	}
	return ack, err
}

func (p *Partition) queueLocalAckLocked(b batch.Batch, base, end batch.Offset) *progress.Ack {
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
	return ack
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
	return s.append(progress.PartitionLog, b, allowed, func(_, _ batch.Offset) {
		s.p.mu.lastDeliveryMs = max(s.p.mu.lastDeliveryMs, b.MaxTimestamp())
	})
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

// CommandIf is Command with the condition of Deliver.
func (s sink) CommandIf(b batch.Batch, allowed func() bool) (batch.Offset, error) {
	return s.append(progress.Staging, b, allowed, nil)
}

// append appends a batch that the server created. allowed runs before the append and onAppended
// after it, both with mu held. Either may be nil.
func (s sink) append(
	kind progress.LogKind, b batch.Batch, allowed func() bool, onAppended func(base, end batch.Offset),
) (batch.Offset, error) {
	end, reached, err := s.p.appendOwn(b, ownAppend{
		kind: kind, waits: true, warms: true, onAppended: onAppended,
		before: func() error {
			if allowed != nil && !allowed() {
				return timer.ErrFenced
			}
			return nil
		},
	})
	if err == nil {
		s.p.notifyAppended(kind, reached)
	}
	return end, err
}

// appendBookkeeping appends to the staging log a batch that preserves information before its
// source is removed: a settlement of deliveries, the record states and rows that replace commands,
// or the message IDs of deleted records. It returns the new log end offset.
func (p *Partition) appendBookkeeping(b batch.Batch) (batch.Offset, error) {
	a := ownAppend{kind: progress.Staging}
	if b.Kind() == batch.KindMessageIDs {
		a.before = func() error { return p.checkRoom(upkeepRefusedFrom) }
		a.onAppended = func(base, _ batch.Offset) {
			p.mu.idsFrom[progress.Staging] = min(p.mu.idsFrom[progress.Staging], base)
		}
	}
	end, reached, err := p.appendOwn(b, a)
	if err != nil {
		return 0, err
	}
	p.requestCommit(progress.Staging)
	p.announce(progress.Staging, reached)
	return end, nil
}
