package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file handles scheduled records in transactions. They are txn-staged: stored in the staging
// log (the hidden log of scheduled records) without effect until the commit releases them. A
// batch's unscheduled records, its plain part, go directly to the partition log.

// errUnreleased means that a committing transaction has staged another batch since its batches were
// released.
var errUnreleased = errors.New("a transaction has batches that were not released")

// releaseTimeout bounds how long one attempt to write a commit marker may spend releasing batches,
// so that the caller can shut down promptly. After the timeout, the attempt returns ErrReleasing
// and the coordinator retries.
const releaseTimeout = 2 * time.Second

// release makes the scheduled records of a committing transaction pending. They are stored in
// txn-staged batches, which the schedule ignores. release appends each of these to the staging log
// again, as an ordinary staged batch. An interrupted release resumes when the coordinator retries
// its marker.
func (p *Partition) release(m producers.TxnMarker) error {
	return p.releaseWhile(m.ProducerID, p.node.Clock.Elapsed(), func(batch.Batch) (bool, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return true, p.mu.producerState.CheckMarker(m)
	})
}

// releaseWhile releases a producer's txn-staged batches in order, as long as shouldRelease returns
// true.
func (p *Partition) releaseWhile(
	id batch.ProducerID, began time.Duration, shouldRelease func(stored batch.Batch) (bool, error),
) error {
	for epoch := p.LeaderEpoch(); ; {
		p.mu.Lock()
		base, released, ok := p.mu.producerState.TxnStaged.Next(id)
		err := p.checkLeader(epoch)
		p.mu.Unlock()
		if !ok || err != nil {
			return err
		}
		stored, err := readStaged(p.logOf(progress.Staging), base)
		if err != nil {
			return p.readError(err)
		}
		if ok, err := shouldRelease(stored); !ok || err != nil {
			return err
		}
		if p.node.Clock.Elapsed()-began > releaseTimeout {
			return fmt.Errorf(
				"%w: %d batches of producer %d have been released in partition %s so far; retry the marker",
				ErrReleasing, released, id, p.Name())
		}
		if err := p.releaseEarlier(stored, began); err != nil {
			return err
		}
		err = withJobCheck(p.Schedule(),
			func(check *jobCheck) error { return p.releaseBatch(id, base, released, check) })
		if err != nil && !errors.Is(err, timer.ErrFenced) {
			return err
		}
	}
}

// releaseBatch releases one batch. Here timer.ErrFenced only means that nothing was appended:
// another goroutine has already released the batch, the clock epoch or leader epoch has changed, or
// a job has appeared or ended. The caller then looks up the next unreleased batch again.
func (p *Partition) releaseBatch(
	id batch.ProducerID, base batch.Offset, released int, check *jobCheck,
) error {
	defer p.siblings().begin()()
	epoch := p.LeaderEpoch()
	now, clockEpoch := p.node.Clock.Stamp()
	commit := staging.Commit{
		Now: now, Released: released, ClockEpoch: clockEpoch, Postpone: p.node.Clock.Correction,
		KeepsTimes: p.config.Load().InputRoutes != "",
	}
	isOrderKnown := p.orderCommit(&commit)
	r, unlock, err := p.prepareRelease(base, check, commit)
	if err != nil {
		return err
	}
	defer p.sendEditsHome(context.Background(), r.running)
	defer unlock()
	if len(r.ids) > 0 {
		if err := p.awaitIDCapacity(context.Background()); err != nil {
			// awaitIDCapacity also returns when the partition closes.
			return err
		}
	}
	isNext := func() bool {
		at, _, ok := p.mu.producerState.TxnStaged.Next(id)
		// The clock may have stepped during the wait for ID locks or memory. Partition.Postpone
		// corrects only released batches that are already in the staging log, so it would miss this
		// batch. The due times must then be computed again.
		_, currentEpoch := p.node.Clock.Stamp()
		return ok && at == base && currentEpoch == clockEpoch && p.LeaderEpoch() == epoch &&
			check.holdsLocked() && !p.dropOvertakenLocked(r.running)
	}
	_, reached, err := p.appendOwn(r.batch, ownAppend{
		kind: progress.Staging, waits: true, warms: true,
		adjust: func() (_ batch.Batch, err error) {
			if !isNext() {
				return nil, timer.ErrFenced
			}
			if !isOrderKnown && r.info.DueNow > 0 {
				return nil, errRecovering
			}
			r.batch, err = p.keepDueLocked(r.batch, &r.info, r.state)
			return r.batch, err
		},
		onAppended: func(base, end batch.Offset) { p.trackReleasedLocked(&r, base, end) },
	})
	switch { // After a wait, the caller tries the same batch again.
	case errors.Is(err, errUndelivered):
		return p.withinRelease(context.Background(), true,
			func(ctx context.Context) error { return p.awaitKept(ctx, &r.state.due) })
	case errors.Is(err, errRecovering):
		return p.withinRelease(context.Background(), true, p.AwaitSchedule)
	case err == nil:
		p.notifyAppended(progress.Staging, reached)
	}
	return err
}

// trackReleasedLocked makes a released batch visible to later checks.
func (p *Partition) trackReleasedLocked(r *releasedBatch, base, end batch.Offset) {
	p.mu.producerState.TxnStaged.Add(r.batch, r.info.Pending())
	p.fenceLocked(end, &r.info)
	p.trackDueLocked(end, &r.info, r.state)
	if r.info.Recurs {
		p.staging.Load().schedule.ExpectRecurring(end)
	}
	p.mu.unapplied.Add(end, r.info.Pending())
	p.trackUntrustedLocked(&r.info)
	if len(r.ids) > 0 {
		p.trackMessageIDsLocked(r.ids, progress.Staging, base, end, clock.ToMs(p.node.Clock.Now()))
	}
	if r.info.Supersedes {
		p.queuePropagationLocked(r.batch, base, progress.QueuedAck{WaitOffset: end})
	}
}

// prepareRelease builds the staged form of a txn-staged batch. Its schedule IDs now take effect in
// the whole topic, so they stay locked until unlock is called.
func (p *Partition) prepareRelease(
	base batch.Offset, check *jobCheck, c staging.Commit,
) (r releasedBatch, unlock func(), err error) {
	r, err = buildReleased(p.logOf(progress.Staging), base, c)
	if err != nil {
		return r, nil, p.readError(err)
	}
	st := &appendState{isRelease: true, cfg: p.config.Load()}
	r.state = st
	st.voiding.isOn = p.node.Queues.areServed()
	if p.siblings().all() == nil && !r.info.Recurs && !st.voiding.isOn || len(r.info.IDHashes) == 0 {
		return r, func() {}, nil
	}
	st.scheduleIDs, err = recordid.OfStaged(r.batch, r.info.Recurs)
	if err != nil {
		return r, nil, p.readError(err)
	}
	if unlock, err = p.lockIDs(context.Background(), r.batch, st); err != nil {
		return r, nil, err
	}
	c.FindSuperseded, c.Running = recordid.RefsOf(st.scheduleIDs.Superseded), st.scheduleIDs.Running
	c.FindVoids = st.findVoids(check.mayHaveJob)
	c.IsLookedUp, c.Declarations = true, st.scheduleIDs.Declarations
	if c.FindSuperseded != nil || c.FindVoids != nil || r.info.Recurs {
		if r, err = buildReleased(p.logOf(progress.Staging), base, c); err != nil {
			unlock()
			return r, nil, p.readError(err)
		}
	}
	r.running, r.state = c.Running, st
	p.logEnded(&r.info.Effects)
	return r, unlock, nil
}

// releasedBatch is a txn-staged batch after its conversion to an ordinary staged batch.
type releasedBatch struct {
	batch batch.Batch
	info  staging.Info
	ids   []string // message IDs
	// running has the jobs that the batch continues.
	running map[string]staging.Running
	state   *appendState // set by prepareRelease
}

// buildReleased converts the txn-staged batch at offset base for a transaction that commits now.
func buildReleased(l *log.Log, base batch.Offset, c staging.Commit) (r releasedBatch, err error) {
	stored, err := readStaged(l, base)
	if err != nil {
		return r, err
	}
	r.batch, r.info, err = staging.Release(nil, stored, c)
	if err != nil {
		return r, err
	}
	err = staging.EachMessageID(r.batch, func(id []byte, _ clock.UnixMs) error {
		r.ids = append(r.ids, string(id))
		return nil
	})
	return r, err
}

// stagedReadBytes is the initial read size for a txn-staged batch. It is small because a
// transaction may have very many small batches.
const stagedReadBytes = 4 << 10

// readStaged reads the batch at offset base of the staging log.
func readStaged(l *log.Log, base batch.Offset) (batch.Batch, error) {
	p, err := l.Read(nil, log.ReadRequest{
		From: base, Bound: l.End(), MaxBytes: stagedReadBytes, MinOne: true,
	})
	if err != nil {
		return nil, err
	}
	if b := batch.Batch(p); len(b) > 0 && b.BaseOffset() == base {
		return b[:b.Length()], nil
	}
	return nil, fmt.Errorf(
		"%w: the transaction has ended, and offset %d of the staging log has been removed",
		producers.ErrInvalidTxnState, base)
}

// endTxnStagedLocked appends a marker to the staging log, if the producer's transaction has batches
// there.
func (p *Partition) endTxnStagedLocked(marker batch.Batch, a *localAppend) error {
	id := marker.ProducerID()
	if p.mu.producerState.TxnStaged.Batches(id) == 0 {
		return nil
	}
	b := append(batch.Batch(nil), marker...)
	b.SetAttributes(b.Attributes() | batch.KindTransaction.Attributes())
	b.SealCRC()
	_, end, err := p.logOf(progress.Staging).Append(b, p.LeaderEpoch())
	if err != nil {
		return p.appendError(err)
	}
	p.mu.producerState.EndStaged(b, end)
	p.ids.EndClaims(id)
	a.staged, a.reached = true, p.appendedLocked(progress.Staging, len(b), end)
	return nil
}

// recoverTxnStaged finds the open transactions that have batches in the staging log. None of them
// begins before from.
func (p *Partition) recoverTxnStaged(l *log.Log, from batch.Offset) error {
	if l == nil {
		return nil
	}
	if err := p.replayTxnStaged(l, from, l.End()); err != nil {
		return err
	}
	return p.recoverUnreleased(l)
}

// replayTxnStaged replays the batch headers in a range of the staging log, to track the txn-staged
// batches.
func (p *Partition) replayTxnStaged(l *log.Log, from, to batch.Offset) error {
	if from >= to {
		return nil
	}
	err := l.Headers(max(from, l.Start()), to, func(b batch.Batch, _ int) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.producerState.TxnStaged.Add(b, 0)
		return nil
	})
	if err != nil {
		return fmt.Errorf("replay transactions in the staging log of partition %s: %w", p.Name(), err)
	}
	return nil
}

// recoverUnreleased reads the txn-staged batches of open transactions, to recover their IDs and
// pending counts, which the headers lack. It must not run concurrently with appends.
func (p *Partition) recoverUnreleased(l *log.Log) error {
	txns := &p.mu.producerState.TxnStaged
	for id, base := range txns.Unreleased() {
		r, err := buildReleased(l, base, staging.Commit{})
		if err != nil {
			return fmt.Errorf("read a transaction in partition %s: %w", p.Name(), err)
		}
		p.mu.Lock()
		txns.AddPending(id, r.info.Pending())
		txns.AddIDs(id, r.info.IDHashes)
		txns.AddDue(id, r.info.HasDue)
		p.mu.Unlock()
		p.ids.Claim(id, r.ids)
	}
	return nil
}

// A transaction may use one schedule ID in several partitions. For example, it cancels a reminder
// and sets it again, and the producer's partitioner sends the two records to different partitions
// because they have no key. The partitions receive their markers in any order. Each txn-staged
// record therefore lists the partitions in which its transaction used the ID earlier. Those earlier
// batches are released first, and the later record's release waits until the released copies are
// durable. Otherwise the earlier batches could be released last after a crash, and would override
// the later record.

// findIDsInTxn sets n.InTxn to the partitions in which the batch's transaction has already used the
// batch's schedule IDs.
func (p *Partition) findIDsInTxn(b batch.Batch, n *recordid.Batch) {
	parts := p.siblings().all()
	if parts == nil {
		parts = []*Partition{p}
	}
	findInTxn(b, n, parts, p)
}

// findInTxn searches parts on behalf of p. p is nil if the request comes from another Raft group.
func findInTxn(b batch.Batch, n *recordid.Batch, parts []*Partition, p *Partition) {
	ids := n.All()
	if len(ids) == 0 {
		return
	}
	hashes := recordid.Hashes(ids)
	n.InTxn = map[string][]staging.SupersededRef{}
	for _, q := range parts {
		if q == nil {
			continue
		}
		found, before := q.idsInTxn(b, hashes)
		for _, i := range found {
			refs := n.InTxn[ids[i]]
			if q != p {
				refs = recordid.AppendRef(refs, staging.SupersededRef{Partition: q.index, Before: before})
			}
			n.InTxn[ids[i]] = refs
		}
	}
}

// idsInTxn returns the indexes of the ID hashes that the batch's transaction may have staged in
// this partition, and a position after all of its batches here.
func (p *Partition) idsInTxn(
	b batch.Batch, hashes []uint64,
) (found []int, before entry.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, end, ok := p.mu.producerState.TxnStaged.Find(b, hashes)
	if !ok {
		return nil, before
	}
	return found, entry.Position{Epoch: p.LeaderEpoch(), Offset: end}
}

// releaseEarlier releases the batches in other partitions that must precede stored, and waits until
// the released copies are durable. A batch depends only on batches that were accepted earlier, so
// there is no cycle.
func (p *Partition) releaseEarlier(stored batch.Batch, began time.Duration) error {
	earlier, err := staging.EarlierInTxn(stored)
	if err != nil {
		return p.readError(err)
	}
	n := p.siblings()
	others := n.all()
	for _, e := range earlier {
		if n.isRemote(e.Partition) {
			if err := p.releaseRemote(stored.ProducerID(), e); err != nil {
				return err
			}
			continue
		}
		if int(e.Partition) >= len(others) {
			continue // --accept-loss has given up the partition.
		}
		q := others[e.Partition]
		if q == nil {
			return siblingOfflineError(e.Partition)
		}
		err := q.releaseBefore(stored.ProducerID(), e.Before, began, p.ended)
		if q.closed.Load() {
			return siblingOfflineError(e.Partition)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// releaseBefore releases the batches that a producer's transaction has staged before a position,
// and waits until the released copies are durable (on a replica, below the staging log's high
// watermark).
func (p *Partition) releaseBefore(
	id batch.ProducerID, before entry.Position, began time.Duration, quit <-chan struct{},
) error {
	err := p.releaseWhile(id, began, func(b batch.Batch) (bool, error) {
		at := entry.Position{Epoch: b.LeaderEpoch(), Offset: b.BaseOffset()}
		return at.Compare(before) < 0, nil
	})
	if s := p.staging.Load(); err == nil && s != nil {
		err = p.awaitStagingDurable(s.log.End(), quit)
	}
	return err
}

// reportStaging notifies the coordinator before a transaction stages its first batch in this
// partition. The coordinator then delays the commit response until this partition has written its
// marker.
func (p *Partition) reportStaging(b batch.Batch, st *appendState) error {
	if !st.txnStaged || st.options.BeforeStaging == nil {
		return nil
	}
	p.mu.Lock()
	_, _, isReported := p.mu.producerState.TxnStaged.Find(b, nil)
	p.mu.Unlock()
	if isReported {
		return nil
	}
	return st.options.BeforeStaging(b.ProducerID(), b.ProducerEpoch())
}

// appendTxnStagedLocked appends the txn-staged part of a new batch. The result has no ack if the
// plain part has yet to be appended.
func (p *Partition) appendTxnStagedLocked(b batch.Batch, st *appendState) attempt {
	now, clockEpoch := p.node.Clock.Stamp()
	st.clockEpoch = clockEpoch
	stored, info, err := p.stageLocked(b, st, now)
	if err == nil {
		err = p.admitTxnStagedLocked(b, &info, st)
	}
	if err != nil {
		return p.reject(err, &info, st)
	}
	base, end, err := p.logOf(progress.Staging).Append(stored, p.LeaderEpoch())
	if err != nil {
		return attempt{next: stepHandleWriteError, err: err}
	}
	p.mu.producerState.TxnStaged.Add(stored, info.Pending())
	p.mu.producerState.TxnStaged.AddIDs(b.ProducerID(), info.IDHashes)
	p.mu.producerState.TxnStaged.AddDue(b.ProducerID(), info.HasDue)
	if st.messageIDs != nil {
		p.ids.Claim(b.ProducerID(), st.messageIDs.New())
		p.traffic.duplicates.Add(int64(info.Duplicates))
	}
	entry := producers.Entry{
		First: b.BaseSequence(), Last: b.LastSequence(),
		Kind: progress.Staging, Base: base, End: end, AppendMs: -1, IsSplit: stored.IsSplit(),
	}
	st.stagedIDs = info.IDHashes
	if !entry.IsSplit {
		entry.Ack = progress.NewAck(st.result(&entry, p.LogStart()))
		p.queueAckLocked(progress.Staging, progress.QueuedAck{WaitOffset: end, Ack: entry.Ack})
	}
	p.mu.producerState.Accept(b, entry, false, now)
	p.countProduced(b, info.Pending())
	reached := p.appendedLocked(progress.Staging, len(stored), end)
	return attempt{ack: entry.Ack, next: stepAnnounce, kind: progress.Staging, reached: reached}
}

// admitTxnStagedLocked rejects a batch that would exceed a limit when its transaction commits. The
// check must happen now, because a commit cannot be rejected.
func (p *Partition) admitTxnStagedLocked(
	b batch.Batch, info *staging.Info, st *appendState,
) error {
	if n := p.mu.producerState.TxnStaged.Batches(b.ProducerID()); n >= producers.TxnBatchesMax {
		return fmt.Errorf("%w: the transaction has %d batches with scheduled records in partition %s: "+
			"commit more often", ErrTooManyPending, n, p.Name())
	}
	if st.messageIDs != nil && p.ids.Claimed()+len(st.messageIDs.New()) > dedup.ClaimedMax {
		return fmt.Errorf("%w: open transactions have %d message ids in partition %s: commit more often",
			ErrTooManyPending, p.ids.Claimed(), p.Name())
	}
	_, err := p.admitLocked(info, st)
	return err
}

// txnStagedFrom returns the first offset of the staging log that belongs to an open transaction.
func (p *Partition) txnStagedFrom() batch.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.producerState.TxnStaged.From()
}
