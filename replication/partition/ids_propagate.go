package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A record can replace or cancel a pending record in another partition of its topic. That effect is
// propagated in three steps:
//
//  1. The new record is committed to this staging log, with references to the affected partitions.
//  2. A command that removes the old record is committed in each of those partitions.
//  3. The producer gets its response.
//
// After a crash between steps 1 and 2, recovery performs step 2 before any record is delivered. In
// the opposite order, a crash could lose both the old record and the new one. A partition that goes
// offline before step 2 gets its commands at its return, and step 3 waits for that.

// unpropagated is a staged batch whose cancellations and replacements have not reached the other
// partitions yet. An entry without propagations only keeps an ack behind the earlier entries.
type unpropagated struct {
	base         batch.Offset
	propagations []staging.Propagation
	ack          progress.QueuedAck // the batch's ack; after a restart, no producer waits for it
	producer     batch.ProducerID   // of the batch, if there are propagations
	cancelsJobs  []uint64           // the hashes of the IDs whose jobs the propagations cancel
}

// addUnpropagatedLocked queues the propagations of a batch.
func (p *Partition) addUnpropagatedLocked(u unpropagated) {
	for i := range u.propagations {
		if c := &u.propagations[i].Command; c.Op == staging.OpCancelJobs {
			u.cancelsJobs = append(u.cancelsJobs, staging.HashID(c.ID))
			p.propagatesCutoffs.Store(true)
		}
	}
	u.cancelsJobs = slices.Compact(u.cancelsJobs)
	p.mu.unpropagated = append(p.mu.unpropagated, u)
}

// isPropagatingLocked reports whether an idempotent producer has an unpropagated batch.
func (p *Partition) isPropagatingLocked(id batch.ProducerID) bool {
	for i := 0; i < len(p.mu.unpropagated) && id >= 0; i++ {
		if u := &p.mu.unpropagated[i]; u.producer == id && len(u.propagations) > 0 {
			return true
		}
	}
	return false
}

// queueBehindPropagationLocked queues an ack for either log behind the unpropagated batches, of
// which there must be some.
func (p *Partition) queueBehindPropagationLocked(kind progress.LogKind, w progress.QueuedAck) {
	if kind == progress.PartitionLog {
		last := &p.mu.unpropagated[len(p.mu.unpropagated)-1]
		w.WaitOffset, w.ThenOffset = last.ack.WaitOffset, w.WaitOffset
	}
	p.queueAfterPropagationLocked(progress.Staging, w)
}

// resumeOffsetLocked returns the staging offset from which a restart or the next leader must resume
// the propagation. A closed partition stops propagating, but still reports its first unpropagated
// batch.
func (p *Partition) resumeOffsetLocked() batch.Offset {
	if p.mu.firstAbandoned != nil {
		return p.mu.firstAbandoned.base
	}
	return p.firstUnpropagatedLocked()
}

// firstUnpropagatedLocked returns the offset of the first batch in the queue. If the queue is
// empty, it returns staging.MaxOffset, which is greater than every real offset.
func (p *Partition) firstUnpropagatedLocked() batch.Offset {
	if len(p.mu.unpropagated) == 0 {
		return staging.MaxOffset
	}
	return p.mu.unpropagated[0].base
}

// queuePropagationLocked queues a staged batch for propagation, and holds its ack until that is
// done.
func (p *Partition) queuePropagationLocked(
	stored batch.Batch, base batch.Offset, w progress.QueuedAck,
) {
	propagations, err := staging.PropagationsOf(slices.Clone(stored))
	invariant.Check(err == nil, "cannot decode the batch that was just staged: %v", err)
	if w.Ack == nil {
		// No producer waits for this append. A split batch is acknowledged when its unscheduled records
		// are in the partition log, and a transaction's batch with the commit marker. Every queue entry
		// needs an ack, so use a placeholder.
		w = progress.QueuedAck{WaitOffset: w.WaitOffset, Ack: progress.NewAck(progress.AppendResult{})}
	}
	p.addUnpropagatedLocked(unpropagated{
		base: base, propagations: propagations, ack: w, producer: stored.ProducerID(),
	})
}

// Propagate sends this partition's queued cancellations and replacements to the other partitions,
// and then completes the acks that waited for them. It waits while a partition is being reopened,
// and returns early if quit is closed.
func (p *Partition) Propagate(quit <-chan struct{}) error {
	p.propagating.Lock()
	defer p.propagating.Unlock()
	return p.propagateReady(quit)
}

// PropagateAtStart is like Propagate, for partitions that were just opened. It flushes the
// siblings' logs itself, and must not run concurrently with Propagate.
func (p *Partition) PropagateAtStart() error {
	p.mu.Lock()
	unpropagated := len(p.mu.unpropagated) > 0
	p.mu.Unlock()
	if !unpropagated {
		return nil
	}
	if p.config.Load().HoldsRuns { // The homes of its requests have not recovered yet.
		p.node.RequestPropagation(p)
		return nil
	}
	return p.propagateReady(nil)
}

// TryBlockPropagation keeps Propagate from running until release is called. ok is false if
// Propagate is running.
func (p *Partition) TryBlockPropagation() (release func(), ok bool) {
	if !p.propagating.TryLock() {
		return nil, false
	}
	return p.propagating.Unlock, true
}

// propagateReady propagates all committed batches in the queue, and completes their acks. Only one
// goroutine may call it at a time. quit is nil at startup, when the group commit is not running
// yet.
func (p *Partition) propagateReady(quit <-chan struct{}) error {
	for {
		if p.staging.Load() != nil && p.node.FsyncMode == log.Periodic {
			// The high watermark is ahead of the disk, and the next fsync may be a long time away.
			if err := p.flushLogs(); err != nil {
				return err
			}
		}
		ready := p.readyToPropagate()
		if len(ready) == 0 {
			return nil
		}
		var propagations []staging.Propagation
		for i := range ready {
			propagations = append(propagations, ready[i].propagations...)
		}
		offline, err := p.propagate(propagations, quit)
		if err != nil {
			return err
		}
		if len(offline) > 0 {
			p.keepOnlyFor(offline, len(ready))
			return siblingOfflineError(slices.Min(offline))
		}
		// A replica never propagates at startup. Its quit is nil if a request's context never ends.
		atStartup := quit == nil && !p.isReplica()
		for _, w := range p.finishPropagation(ready, atStartup) {
			w.Ack.Complete(nil)
		}
	}
}

// queueAfterPropagationLocked queues an ack until the high watermark reaches it. An ack for the
// staging log also waits until all earlier batches are propagated.
func (p *Partition) queueAfterPropagationLocked(kind progress.LogKind, w progress.QueuedAck) {
	if kind == progress.Staging && len(p.mu.unpropagated) > 0 {
		p.mu.unpropagated = append(p.mu.unpropagated, unpropagated{base: w.WaitOffset, ack: w})
		return
	}
	p.queueAckLocked(kind, w)
}

// awaitPropagated waits until all staged batches below end are propagated.
func (p *Partition) awaitPropagated(ctx context.Context, end batch.Offset) error {
	if end == 0 {
		return nil
	}
	p.mu.Lock()
	if p.firstUnpropagatedLocked() >= end {
		p.mu.Unlock()
		return nil
	}
	ack := progress.NewAck(progress.AppendResult{})
	p.queueAfterPropagationLocked(progress.Staging, progress.QueuedAck{WaitOffset: end, Ack: ack})
	p.mu.Unlock()
	if p.node.Manual {
		// Manual mode (deterministic tests) has no background propagator.
		if !p.propagating.TryLock() {
			return p.uncommittedError()
		}
		defer p.propagating.Unlock()
		return p.propagateReady(ctx.Done())
	}
	select {
	case <-ack.Done():
		_, err := ack.Result()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// readyToPropagate returns the queued batches that are committed and synced. The sync is required
// in periodic fsync mode too: a power failure that loses the new record must keep the old one.
func (p *Partition) readyToPropagate() []unpropagated {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.unpropagated) == 0 {
		return nil
	}
	durable, n := p.durableEnd(progress.Staging, p.logOf(progress.Staging)), 0
	for n < len(p.mu.unpropagated) && p.mu.unpropagated[n].ack.WaitOffset <= durable {
		n++
	}
	return slices.Clone(p.mu.unpropagated[:n])
}

// finishPropagation removes propagated batches from the queue, and returns the acks that can now be
// completed.
func (p *Partition) finishPropagation(
	ready []unpropagated, atStartup bool,
) (done []progress.QueuedAck) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.unpropagated) < len(ready) {
		return nil // The partition has failed concurrently, which failed all acks.
	}
	p.mu.unpropagated = slices.Delete(p.mu.unpropagated, 0, len(ready))
	if len(p.mu.unpropagated) == 0 {
		p.propagatesCutoffs.Store(false)
	}
	p.publishBoundsLocked()
	if atStartup {
		// Force a new producer snapshot, because the current one still marks these batches as
		// unpropagated.
		p.mu.checkpointedEnds = [2]batch.Offset{}
	}
	for i := range ready {
		done = p.onStagedCommitLocked(ready[i].ack, done)
	}
	return p.mu.acks[progress.PartitionLog].PopReached(p.HighWatermark(), done)
}

// keepOnlyFor removes the commands for all other partitions from the first queued batches, so that
// the retries of a long outage append nothing to those.
func (p *Partition) keepOnlyFor(partitions []int32, batches int) {
	isDone := func(one staging.Propagation) bool { return !slices.Contains(partitions, one.Partition) }
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range min(batches, len(p.mu.unpropagated)) {
		u := &p.mu.unpropagated[i]
		u.propagations = slices.DeleteFunc(slices.Clone(u.propagations), isDone)
	}
}

// propagate appends commands to the staging logs of other partitions, and waits until they are
// committed in all but the offline ones.
func (p *Partition) propagate(
	propagations []staging.Propagation, quit <-chan struct{},
) (offline []int32, err error) {
	if p.config.Load().HoldsRuns {
		return nil, p.forward(propagations, quit)
	}
	n := p.siblings()
	ends, offline, sendErr := p.appendToSiblings(n, propagations)
	sendErr = cmp.Or(sendErr, p.propagateRemote(propagations))
	others := p.recipients(n)
	for i, end := range ends {
		err := others[i].awaitStagingDurable(end, quit)
		switch {
		case err != nil && others[i].closed.Load():
			offline = append(offline, i) // Its error must not fail this partition.
		case err != nil:
			return nil, err
		}
	}
	return offline, sendErr
}

// recipients returns the local partitions by their indexes. A partition can propagate to itself,
// even if it is the only one; see staging.KeepDue.
func (p *Partition) recipients(n *Siblings) []*Partition {
	if all := n.all(); all != nil || p.index != 0 {
		return all
	}
	return []*Partition{p}
}

// appendToSiblings appends the commands for local partitions, and returns the end offset of the
// commands in each. An offline partition does not stop it, because another may be about to deliver.
// After an error the caller retries all commands, which is safe because they are idempotent.
func (p *Partition) appendToSiblings(
	n *Siblings, propagations []staging.Propagation,
) (ends map[int32]batch.Offset, offline []int32, err error) {
	byPartition := map[int32][]staging.Command{}
	for _, prop := range propagations {
		if prop.Request == nil && !n.isRemote(prop.Partition) {
			byPartition[prop.Partition] = append(byPartition[prop.Partition], prop.Command)
		}
	}
	others := p.recipients(n)
	ends = map[int32]batch.Offset{}
	for i, commands := range byPartition {
		switch {
		case int(i) >= len(others): // --accept-loss has given up the partition.
		case others[i] == nil || others[i].closed.Load():
			offline = append(offline, i)
		case others[i].staging.Load() == nil: // The record has been truncated or given up.
		default:
			end, err := others[i].appendPropagated(commands)
			switch {
			case err == nil:
				ends[i] = end
			case IsTransient(err), errors.Is(err, ErrNotLeader):
				return nil, nil, err
			default:
				offline = append(offline, i)
			}
		}
	}
	return ends, offline, nil
}

// awaitStagingDurable returns when the staging log is committed and synced up to end.
func (p *Partition) awaitStagingDurable(end batch.Offset, quit <-chan struct{}) error {
	if quit == nil && !p.isReplica() || p.node.FsyncMode == log.Periodic {
		// In periodic fsync mode, waiting would cost one sync interval for each propagating partition.
		return p.flushLogs()
	}
	durable, err := p.awaitStaging(p.staging.Load(), end, quit)
	if err == nil && !durable && p.isReplica() {
		return p.uncommittedError()
	}
	if err == nil && !durable {
		err = fmt.Errorf("%w: %s", ErrClosed, p.Name()) // The next start repeats the propagation.
	}
	return err
}

// propagatedBatchMax bounds the number of commands in one batch.
const propagatedBatchMax = 16_384

// appendPropagated appends commands from another partition. It also adds their IDs to the
// schedule's fence, which blocks the delivery of the affected records until the schedule has
// applied the commands.
func (p *Partition) appendPropagated(commands []staging.Command) (end batch.Offset, err error) {
	s := p.staging.Load()
	// Older versions stored some IDs in JSON quotes. ForQuotedIDs adds commands for that form.
	for part := range slices.Chunk(s.schedule.ForQuotedIDs(commands), propagatedBatchMax) {
		err = withJobCheck(s.schedule, func(check *jobCheck) error {
			kept, info := p.neededCommands(part, check)
			b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), kept)
			end, err = sink{p}.append(progress.Staging, b, check.holdsLocked, func(_, at batch.Offset) {
				s.schedule.ExpectPropagation(at, kept)
				p.fenceScheduleLocked(at, &info)
			})
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return end, nil
}

// neededCommands leaves out the cutoffs that can void no job. Most are for a record that is still
// pending, and which the other command removes.
func (p *Partition) neededCommands(
	all []staging.Command, check *jobCheck,
) (kept []staging.Command, info staging.Info) {
	kept, info.IDHashes = make([]staging.Command, 0, len(all)), make([]uint64, 0, len(all))
	for _, c := range all {
		hash := staging.HashID(c.ID)
		if c.Op.VoidsByID() {
			if !check.mayHaveJob(c.ID) && !p.mayHaveMissedMark(check.s, c.Key.Position) {
				continue
			}
			info.Voids = staging.VoidsHere
		}
		kept, info.IDHashes = append(kept, c), append(info.IDHashes, hash)
	}
	return kept, info
}

// recoverUnpropagated scans the staging log, starting at from, for batches that may not have been
// propagated before a crash or a leader change.
func (p *Partition) recoverUnpropagated(l *log.Log, from batch.Offset) error {
	if l == nil || from >= l.End() {
		return nil
	}
	var buf []byte
	err := l.Headers(max(from, l.Start()), l.End(), func(b batch.Batch, _ int) error {
		if !b.Supersedes() || b.Count() == 0 {
			return nil
		}
		var err error
		if buf, err = readFullBatch(l, nil, b); err != nil {
			return err
		}
		propagations, err := staging.PropagationsOf(buf)
		if err != nil || len(propagations) == 0 {
			return err
		}
		w := progress.QueuedAck{
			WaitOffset: b.LastOffset() + 1, Ack: progress.NewAck(progress.AppendResult{}),
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.addUnpropagatedLocked(unpropagated{
			base: b.BaseOffset(), propagations: propagations, ack: w, producer: b.ProducerID(),
		})
		return nil
	})
	if err != nil {
		return fmt.Errorf("find unpropagated IDs in the staging log of partition %s: %w", p.Name(), err)
	}
	return nil
}
