package partition

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// This file advances the high watermarks and completes the acks that wait for them. The staging log
// is the partition's hidden log of scheduled records. A batch with both scheduled and unscheduled
// records is split into a staged part for the staging log and a plain part for the partition log. A
// due-now record is a scheduled record that is already due when it is appended.

// watermarks returns the current watermarks. They only increase, so a stale result is conservative.
func (p *Partition) watermarks() progress.Watermarks {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.watermarksLocked()
}

func (p *Partition) watermarksLocked() progress.Watermarks {
	return progress.Watermarks{
		HighWatermarks: [2]batch.Offset{
			progress.PartitionLog: batch.Offset(p.hw[progress.PartitionLog].Load()),
			progress.Staging:      batch.Offset(p.hw[progress.Staging].Load()),
		},
		NowDone: p.mu.nowDone,
	}
}

// appendedLocked does the accounting that follows every append, before mu is released. In periodic
// fsync mode it also advances the high watermark, and returns the acks that this completes.
func (p *Partition) appendedLocked(
	kind progress.LogKind, bytes int, end batch.Offset,
) (reached []progress.QueuedAck) {
	p.countTailLocked(bytes)
	if p.isReplica() {
		p.group().NotifyAppended(p.id(), bytes)
	}
	if kind == progress.PartitionLog {
		p.mu.sizes.Push(end, bytes)
	}
	if p.node.FsyncMode == log.Periodic {
		return p.advanceLocked(kind, end)
	}
	return nil
}

// notifyAppended requests the commit of an append, and completes the acks in reached. The caller
// must not hold mu.
func (p *Partition) notifyAppended(kind progress.LogKind, reached []progress.QueuedAck) {
	p.requestCommit(kind)
	if len(reached) > 0 || p.node.FsyncMode == log.Periodic {
		p.announce(kind, reached)
	}
}

// requestCommit adds a log to the next group commit. A Raft group does that itself, so that the log
// is synced together with the Raft entry.
func (p *Partition) requestCommit(kind progress.LogKind) {
	if !p.isReplica() {
		p.participantOf(kind).Dirty()
	}
}

// queueAckLocked queues an ack until the high watermark of its log reaches it.
func (p *Partition) queueAckLocked(kind progress.LogKind, w progress.QueuedAck) {
	p.mu.acks[kind].Push(w)
}

// onFlushed is called by the group commit when a log is durable up to end.
func (p *Partition) onFlushed(kind progress.LogKind, end batch.Offset) {
	if p.isReplica() {
		p.group().Flushed()
		return
	}
	p.mu.Lock()
	reached := p.advanceLocked(kind, end)
	// In periodic fsync mode the high watermark does not move here, but a goroutine may be waiting for
	// the sync.
	p.wakeWaitersLocked()
	p.mu.Unlock()
	p.announce(kind, reached)
}

// advanceLocked advances a high watermark to end, and returns the acks that can be completed. end
// is the synced offset on a single node, and the committed offset in a Raft group.
func (p *Partition) advanceLocked(kind progress.LogKind, end batch.Offset) []progress.QueuedAck {
	before := batch.Offset(p.hw[kind].Load())
	if end <= before || !p.isReplica() && p.node.CommitHold.Defers(p) {
		return nil
	}
	if invariant.Enabled {
		defer p.checkInvariants()
	}
	p.hw[kind].Store(int64(end))
	p.wakeWaitersLocked()
	reached := p.mu.acks[kind].PopReached(end, nil)
	if kind == progress.PartitionLog {
		p.mu.dueIDs.Committed(end)
		p.mu.unstable.Advance(end)
		first := p.mu.unstable.First()
		p.firstUnstable.Store(int64(first))
		p.watchers.Count(p.mu.sizes.Pop(before, end, min(first, end)))
		return reached
	}
	if len(p.mu.unpropagated) > 0 && p.mu.unpropagated[0].ack.WaitOffset <= end {
		p.node.RequestPropagation(p)
	}
	done := reached[:0]
	for _, w := range reached {
		done = p.onStagedCommitLocked(w, done)
	}
	return p.mu.acks[progress.PartitionLog].PopReached(p.HighWatermark(), done)
}

// onStagedCommitLocked handles the ack of a batch that is now committed in the staging log. If the
// batch has due-now records or a plain part, the ack moves to another queue until those are
// committed in the partition log. Otherwise it is appended to done.
func (p *Partition) onStagedCommitLocked(
	w progress.QueuedAck, done []progress.QueuedAck,
) []progress.QueuedAck {
	switch {
	case w.DueNow && p.node.FsyncMode != log.Periodic:
		if w.WaitOffset > p.mu.nowDone {
			p.mu.nowAcks.Push(w)
		} else {
			// The records were delivered during the propagation of the batch.
			p.mu.acks[progress.PartitionLog].Push(progress.QueuedAck{WaitOffset: p.log.End(), Ack: w.Ack})
		}
	case w.ThenOffset > 0:
		p.mu.acks[progress.PartitionLog].Push(progress.QueuedAck{WaitOffset: w.ThenOffset, Ack: w.Ack})
	default:
		done = append(done, w)
	}
	return done
}

// announce completes acks, and notifies the schedule and the waiting fetches that a watermark has
// moved. The caller must not hold mu.
func (p *Partition) announce(kind progress.LogKind, reached []progress.QueuedAck) {
	for _, w := range reached {
		w.Ack.Complete(nil)
	}
	if s := p.staging.Load(); s != nil {
		p.advanceSchedule(s)
	}
	if kind == progress.PartitionLog {
		p.watchers.Advance(p.readable)
	}
}

// advanceSchedule tells the schedule up to which offsets it may apply the two logs.
func (p *Partition) advanceSchedule(s *stagingState) {
	if p.isReplica() {
		// A follower needs both offsets from the same Raft entry. Its logs are durable up to them.
		ends := p.highWatermarks()
		s.schedule.Advance(ends[progress.Staging], ends[progress.PartitionLog])
		return
	}
	staged := p.durableEnd(progress.Staging, s.log)
	s.schedule.Advance(staged, p.durableEnd(progress.PartitionLog, p.log))
}

// durableEnd returns the offset up to which a log is both committed and synced. It equals the high
// watermark except in periodic fsync mode. The schedule must not act on later batches.
func (p *Partition) durableEnd(kind progress.LogKind, l *log.Log) batch.Offset {
	return min(batch.Offset(p.hw[kind].Load()), l.FlushedEnd())
}

// durableEnds returns durableEnd for both logs.
func (p *Partition) durableEnds() (ends dedup.Ends) {
	ends[progress.PartitionLog] = p.durableEnd(progress.PartitionLog, p.log)
	if s := p.staging.Load(); s != nil {
		ends[progress.Staging] = p.durableEnd(progress.Staging, s.log)
	}
	return ends
}

// onNowDone is called by the schedule when it has delivered all due-now records below the staging
// offset done. end is the end of the partition log after those deliveries.
func (p *Partition) onNowDone(done, end batch.Offset) {
	p.mu.Lock()
	if done <= p.mu.nowDone {
		p.mu.Unlock()
		return
	}
	p.mu.nowDone = done
	p.mu.dueIDs.Delivered(done, end)
	p.mu.dueIDs.Committed(p.HighWatermark())
	p.wakeWaitersLocked()
	for _, w := range p.mu.nowAcks.PopReached(done, nil) {
		w = progress.QueuedAck{WaitOffset: max(end, w.ThenOffset), Ack: w.Ack}
		p.mu.acks[progress.PartitionLog].Push(w)
	}
	reached := p.mu.acks[progress.PartitionLog].PopReached(p.HighWatermark(), nil)
	if invariant.Enabled && p.isLeader.Load() { // A follower does not use nowDone, and may be blank.
		p.checkInvariants()
	}
	p.mu.Unlock()
	for _, w := range reached {
		w.Ack.Complete(nil)
	}
}

// wakeWaitersLocked wakes the goroutines that wait for a watermark to move.
func (p *Partition) wakeWaitersLocked() {
	if p.mu.moved != nil {
		close(p.mu.moved)
		p.mu.moved = nil
	}
}

// awaitStaging waits until the staging log is durable up to end.
func (p *Partition) awaitStaging(
	s *stagingState, end batch.Offset, quit <-chan struct{},
) (bool, error) {
	return p.awaitDurable(progress.Staging, s.log, end, quit)
}

// awaitDurable waits until a log is both committed and synced up to end.
func (p *Partition) awaitDurable(
	kind progress.LogKind, l *log.Log, end batch.Offset, quit <-chan struct{},
) (bool, error) {
	if kind == progress.Staging {
		p.commitNotes() // They may be all that is uncommitted below end.
	}
	return p.await(quit, func() bool {
		return l.FlushedEnd() >= end && p.hw[kind].Load() >= int64(end)
	})
}

// await blocks until isReached returns true. It calls isReached with mu held, after each change of
// a watermark. It returns false if quit is closed, the partition closes or the leadership ends.
func (p *Partition) await(quit <-chan struct{}, isReached func() bool) (bool, error) {
	epoch := p.LeaderEpoch()
	if p.node.Manual {
		if err := p.node.CommitOnce(); err != nil {
			return false, err
		}
	}
	p.mu.Lock()
	for {
		// Check the leadership first. In a later epoch the same offsets may hold different batches.
		isDeposed := p.checkLeader(epoch) != nil
		if !isDeposed && isReached() {
			p.mu.Unlock()
			return true, nil
		}
		if isDeposed || p.mu.closed != nil || p.node.Manual && p.isReplica() {
			p.mu.Unlock()
			return false, nil
		}
		if p.mu.moved == nil {
			p.mu.moved = make(chan struct{})
		}
		moved := p.mu.moved
		p.mu.Unlock()
		select {
		case <-moved:
		case <-quit:
			return false, nil
		}
		p.mu.Lock()
	}
}

// flushLogs syncs both logs, and notifies the waiters as a group commit would.
func (p *Partition) flushLogs() error {
	s := p.staging.Load()
	if _, err := p.log.Flush(); err != nil {
		return err
	}
	p.onFlushed(progress.PartitionLog, p.log.FlushedEnd())
	if s == nil {
		return nil
	}
	if _, err := s.log.Flush(); err != nil {
		return err
	}
	p.onFlushed(progress.Staging, s.log.FlushedEnd())
	return nil
}
