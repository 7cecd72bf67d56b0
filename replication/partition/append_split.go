package partition

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A batch that mixes scheduled and plain records is split in two. The staged part has the scheduled
// records, cancellations and duplicates, and goes to the staging log. The plain part goes to the
// partition log. Pausing deliveries therefore does not delay plain records. In a transaction, the
// staged part takes effect at the commit, and the plain part is an ordinary transactional batch.
//
// The staged part is committed before the plain part is appended, and it identifies the records
// that it covers. A crash therefore leaves nothing, the staged part, or both parts. The producer
// has no response in these cases, and its retry appends the missing part. A retry without a
// producer ID cannot be recognized, so waiting would gain nothing, and both parts of such a batch
// share one group commit.
//
// A record that is already due keeps its place in the plain part, unless deliveries are paused or
// the clock is untrusted. If it has options besides its due time, such as a schedule ID, the
// schedule delivers it. The plain part is then appended in pieces, which alternate with those
// deliveries. A recovering schedule does not know yet whether deliveries are paused, so a batch
// with such records waits for the recovery.
//
// A message ID takes effect when its own record is appended. The IDs of the plain part are
// therefore checked again just before that part is appended.

// splitBatch is the state of a batch between the appends of its staged part and its plain part.
type splitBatch struct {
	staged batch.Batch     // nil if an earlier request appended the staged part
	entry  producers.Entry // the producer state entry of the staged part
	dueNow bool            // the staged part has due-now records
	before producers.Gate  // the connection's gate before this batch

	// bounds has the record indexes at which the missing pieces of the plain part begin and end.
	bounds  []int
	pieces  []batch.Batch  // the missing pieces; nil until buildPlainPart has run
	barrier *timer.Barrier // holds back the record at which the next piece ends, or nil
	// dropsEnd is the end of the staging log after the last piece that had duplicates.
	dropsEnd batch.Offset

	plain batch.Batch  // the stored form of the next piece; nil until buildPlainPart has run
	ids   *dedup.Query // the message IDs to check with that piece, or nil
}

// cutPlainPartLocked cuts the plain part before each due-now record of the staged part, which was
// just appended. Without that, the plain part follows all of those records.
func (p *Partition) cutPlainPartLocked(b batch.Batch, s *splitBatch, w *written) {
	if len(w.info.Cuts) == 0 {
		return
	}
	bounds := slices.Concat([]int{0}, w.info.Cuts)
	if w.info.EndsPlain {
		bounds = append(bounds, b.Count())
	}
	s.bounds = bounds
	s.barrier = p.staging.Load().schedule.NewBarrier(w.base, bounds[1], func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wakeWaitersLocked()
	})
}

// liftBarrier lets the schedule deliver the rest of the staged part.
func (s *splitBatch) liftBarrier() {
	s.barrier.End()
	s.barrier = nil
}

// mayAppendPieceLocked reports whether all that precedes the next piece is in the partition log.
func (p *Partition) mayAppendPieceLocked(s *splitBatch, gate *producers.Gate) bool {
	marks := p.watermarksLocked()
	return gate.IsOpen(progress.PartitionLog, marks) ||
		s.barrier.IsReached() && s.before.IsOpen(progress.PartitionLog, marks)
}

// isOneCommit reports whether the staged part, which was just appended, shares its group commit
// with the plain part.
func (st *appendState) isOneCommit(b batch.Batch) bool {
	return st.split.entry.IsSplit && b.ProducerID() < 0 && !st.split.dueNow
}

// newIDs returns the new message IDs in stored. For a split batch, these are the IDs of the staged
// part only.
func (st *appendState) newIDs(stored batch.Batch) (ids []string) {
	if !stored.IsSplit() {
		return st.messageIDs.New()
	}
	err := staging.EachMessageID(stored, func(id []byte, _ clock.UnixMs) error {
		ids = append(ids, string(id))
		return nil
	})
	invariant.Check(err == nil, "the batch that was just staged cannot be read: %v", err)
	return ids
}

// completeSplitLocked appends the plain part of an idempotent producer's batch, once its staged
// part, which e describes, is committed.
func (p *Partition) completeSplitLocked(
	b batch.Batch, st *appendState, e *producers.Entry,
) attempt {
	gate := p.mu.producerState.Gate(b.ProducerID())
	if !p.mayAppendPieceLocked(&st.split, gate) {
		return p.blockedLocked()
	}
	return p.appendPlainLocked(b, st, e, gate)
}

// appendPlainPart appends the plain part of a batch without a producer ID, after the same call of
// Append has appended its staged part.
func (p *Partition) appendPlainPart(
	ctx context.Context, b batch.Batch, st *appendState, gate *producers.Gate,
) (ack *progress.Ack, err error) {
	// Request the commit of the staged part on return, even if the plain part fails.
	defer p.requestCommit(progress.Staging)
	waitsFor := &st.split.before
	if st.split.dueNow {
		waitsFor = gate
	}
	for ack == nil && err == nil {
		var a attempt
		p.mu.Lock()
		switch err := p.checkWritableInLocked(st.epoch); {
		case err != nil:
			a = attempt{err: err}
		case !p.mayAppendPieceLocked(&st.split, waitsFor):
			a = p.blockedLocked()
		default:
			a = p.appendPlainLocked(b, st, &st.split.entry, gate)
		}
		p.mu.Unlock()
		ack, err = p.finishAttempt(ctx, b, st, &a)
	}
	return ack, err
}

// appendPlainLocked appends the next piece of a split batch's plain part. e describes the staged
// part. The result has an ack after the last piece.
func (p *Partition) appendPlainLocked(
	b batch.Batch, st *appendState, e *producers.Entry, gate *producers.Gate,
) attempt {
	s := &st.split
	if s.bounds == nil || s.bounds[0] != int(e.PlainFrom) { // An earlier request may still append.
		s.bounds, s.pieces, s.plain = []int{int(e.PlainFrom), b.Count()}, nil, nil
	}
	if s.plain == nil {
		return attempt{next: stepBuildPlainPart, stagedBase: e.Base}
	}
	part := appendState{
		kind: progress.PartitionLog, options: st.options, cfg: st.cfg, messageIDs: st.split.ids,
		limits: validator.LimitsOfAccepted(st.limits),
	}
	stored := s.plain
	if part.messageIDs != nil {
		if a, ok := p.deduplicateLocked(b.ProducerID(), &part); !ok {
			return a
		}
		if part.kind == progress.Staging {
			// The record of the duplicates must not survive a crash that loses an earlier piece.
			if e.PlainFrom > 0 && !gate.IsOpen(progress.Staging, p.watermarksLocked()) {
				return p.blockedLocked()
			}
			var err error
			if stored, err = p.dropDuplicatesLocked(stored, &part); err != nil {
				return attempt{err: err}
			}
			s.dropsEnd = p.logOf(progress.Staging).End() // The originals may be in the staging log.
		}
	}
	now := clock.ToMs(p.node.Clock.Now())
	if part.kind == progress.PartitionLog && st.cfg.LogAppendTime {
		stored.SetLogAppendTime(now)
	}
	base, end, err := p.logOf(part.kind).Append(stored, p.LeaderEpoch())
	if err != nil {
		return attempt{next: stepHandleWriteError, err: err}
	}
	if part.messageIDs != nil {
		p.trackMessageIDsLocked(part.messageIDs.New(), part.kind, base, end, part.checkedAt)
	}
	if all := st.options.Receipts; all != nil {
		receipts(all[s.bounds[0]:s.bounds[1]]).settle(part.fates)
		receipts(all[s.bounds[0]:s.bounds[1]]).place(base)
	}
	gate.Track(part.kind, end, false)
	if b.IsTransactional() {
		p.beginTxnLocked(b.ProducerID(), base)
	}
	a := attempt{next: stepAnnounce, kind: part.kind}
	if len(s.pieces) > 1 {
		s.bounds, s.pieces, s.plain = s.bounds[1:], s.pieces[1:], nil
		e.PlainFrom = int32(s.bounds[0])
		s.barrier.Move(s.bounds[1])
	} else {
		a.ack = p.finishSplitLocked(st, e, part.kind, stored, end)
	}
	a.reached = p.appendedLocked(part.kind, len(stored), end)
	return a
}

// finishSplitLocked completes a split batch whose last piece ends at the given offset of a log, and
// queues its ack.
func (p *Partition) finishSplitLocked(
	st *appendState, e *producers.Entry, kind progress.LogKind, stored batch.Batch, end batch.Offset,
) *progress.Ack {
	w := progress.QueuedAck{WaitOffset: end, DueNow: st.split.barrier != nil && e.End > p.mu.nowDone}
	if kind == progress.Staging {
		e.IsSplit = false
	} else {
		w.WaitOffset, w.ThenOffset = max(e.End, st.split.dropsEnd), end
		e.CompleteSplit(stored)
	}
	result := st.result(e, p.LogStart())
	result.HidesOffsets = kind == progress.PartitionLog && result.BaseOffset < 0
	e.Ack = progress.NewAck(result)
	w.Ack = e.Ack
	if kind == progress.Staging || int64(w.WaitOffset) > p.hw[progress.Staging].Load() ||
		len(p.mu.unpropagated) > 0 {
		p.queueAfterPropagationLocked(progress.Staging, w)
	} else {
		p.onStagedCommitLocked(w, nil) // It queues the ack, which has a ThenOffset.
	}
	return e.Ack
}

// dropDuplicatesLocked removes from the plain part the records whose message IDs have arrived since
// the first check. If no record remains, it returns a batch that records the duplicates in the
// staging log, so that recovery can tell that the split batch is complete.
func (p *Partition) dropDuplicatesLocked(
	plain batch.Batch, part *appendState,
) (batch.Batch, error) {
	dropped, info, err := p.stageLocked(plain, part, clock.ToMs(p.node.Clock.Now()))
	if err != nil {
		return nil, err
	}
	p.traffic.duplicates.Add(int64(info.Duplicates))
	if !dropped.IsSplit() {
		return dropped, nil
	}
	part.kind = progress.PartitionLog
	defer p.node.Validator.Inflate(plain, part.limits)()
	return staging.Plain(plain, dropped, validator.StoredBytesMax)
}

// buildPlainPart builds the next piece of a batch whose staged part is at offset base of the
// staging log.
func (p *Partition) buildPlainPart(
	ctx context.Context, b batch.Batch, st *appendState, base batch.Offset,
) (err error) {
	if st.split.pieces == nil {
		st.split.pieces, err = p.piecesOf(b, st, base)
		if err != nil {
			return p.readError(err)
		}
	}
	plain := st.split.pieces[0]
	// The batch was accepted with its staged part, so the size limits must not reject it now.
	part := appendState{
		kind: progress.PartitionLog, cfg: st.cfg, limits: validator.LimitsOfAccepted(st.limits),
	}
	if st.messageIDs != nil && !b.IsTransactional() {
		_, part.messageIDs, err = p.scanRecords(plain, &part)
		if err != nil {
			return err
		}
	}
	if part.messageIDs != nil {
		// Append still holds the ID locks of the whole batch.
		if err := p.lookUpInSiblings(ctx, b.ProducerID(), &part, p.siblings().all()); err != nil {
			return err
		}
		found, err := p.lookUpRemote(ctx, b, &part, recordid.IgnoreLocks)
		if err != nil {
			return err
		}
		part.mergeLookupResults(found)
		if err := p.lookUpMessageIDs(ctx, part.messageIDs); err != nil {
			return err
		}
	}
	st.split.ids = part.messageIDs
	hasIDs := part.messageIDs != nil || b.IsTransactional() && st.messageIDs != nil
	st.split.plain, err = p.node.Validator.Convert(nil, plain, st.cfg, hasIDs, &part.limits)
	return err
}

// piecesOf returns the missing records of b that are not in its staged part.
func (p *Partition) piecesOf(
	b batch.Batch, st *appendState, base batch.Offset,
) (_ []batch.Batch, err error) {
	staged := st.split.staged
	if staged == nil {
		if staged, err = readStaged(p.logOf(progress.Staging), base); err != nil {
			return nil, err
		}
	}
	defer p.node.Validator.Inflate(b, st.limits)()
	return staging.PlainPieces(b, staged, st.split.bounds, validator.InflatedBytesMax)
}
