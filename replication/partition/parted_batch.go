package partition

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/invariant"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A batch of which some records are scheduled has two parts. What is for later, or cancels, or came
// before, goes to the staging log; the plain records go to the partition log, as any others do. So
// a pause holds back what was scheduled, and nothing else. In a transaction the first part is held
// until it commits, and the second belongs to it.
//
// The staged part comes first, and is durable before the other is appended: it says which records
// it has, and so what is still to come. A crash leaves none of the batch, all of it, or the staged
// part, and the producer, which has no answer, sends it again and gets the rest. Without a producer
// id nobody would know what comes again, so there is nothing to wait for: one commit has both
// parts.
//
// Records that are due at once go with the plain ones, in their place, unless deliveries are held
// back. Those that have more than a time, as a name, are delivered by the schedule, and the plain
// part waits for that.
//
// A message id is where its record is. So an id of the plain part counts from when that is
// appended, and is judged again then.

// rest is the plain part of a batch whose staged part was appended.
type rest struct {
	staged batch.Batch     // the staged part, if this call has appended it
	entry  producers.Entry // of that
	dueNow bool            // it has records that were due at once
	before producers.Gate  // of the connection, without this batch

	plain batch.Batch     // nil until it is made
	ids   *dedup.Question // its message ids; nil: it has none that count from the partition log
}

// isOneCommit says whether the staged part of a batch, which was just appended, waits for the plain
// one to become durable with it.
func (how *produced) isOneCommit(b batch.Batch) bool {
	return how.rest.entry.Parted && b.ProducerID() < 0 && !how.rest.dueNow
}

// newIDs returns the new message ids of what was appended: of a staged part its own.
func (how *produced) newIDs(stored batch.Batch) (ids []string) {
	if !stored.IsParted() {
		return how.ids.New()
	}
	err := staging.EachMessageID(stored, func(id []byte, _ clock.UnixMs) error {
		ids = append(ids, string(id))
		return nil
	})
	invariant.Check(err == nil, "the batch that was just staged cannot be read: %v", err)
	return ids
}

// completeLocked appends the plain part of an idempotent producer's batch, once its staged part,
// which e describes, is committed.
func (p *Partition) completeLocked(b batch.Batch, how *produced, e *producers.Entry) attempt {
	gate := p.mu.window.Gate(b.ProducerID())
	if !gate.IsOpen(progress.Visible, p.marksLocked()) {
		return p.blockedLocked()
	}
	return p.appendPlainLocked(b, how, e, gate)
}

// appendRest appends the plain part of a batch without a producer id, whose staged part this call
// has appended.
func (p *Partition) appendRest(
	ctx context.Context, b batch.Batch, how *produced, gate *producers.Gate,
) (ack *progress.Ack, err error) {
	// The commit of both begins at the end, or that of what there is.
	defer p.dirty(progress.Staging)
	waitsFor := &how.rest.before
	if how.rest.dueNow {
		waitsFor = gate
	}
	for ack == nil && err == nil {
		var a attempt
		p.mu.Lock()
		switch err := p.refusalInLocked(how.epoch); {
		case err != nil:
			a = attempt{err: err}
		case !waitsFor.IsOpen(progress.Visible, p.marksLocked()):
			a = p.blockedLocked()
		default:
			a = p.appendPlainLocked(b, how, &how.rest.entry, gate)
		}
		p.mu.Unlock()
		ack, err = p.finishAttempt(ctx, b, how, &a)
	}
	return ack, err
}

// appendPlainLocked appends the plain part of a split batch. e describes the staged part.
func (p *Partition) appendPlainLocked(
	b batch.Batch, how *produced, e *producers.Entry, gate *producers.Gate,
) attempt {
	if how.rest.plain == nil {
		return attempt{next: stepBuildPlainPart, stagedBase: e.Base}
	}
	part := produced{
		kind: progress.Visible, options: how.options, cfg: how.cfg, ids: how.rest.ids,
		limits: validator.LimitsOfAccepted(how.limits),
	}
	stored, staged := how.rest.plain, e.End
	if part.ids != nil {
		if a, ok := p.judgeIDsLocked(b.ProducerID(), &part); !ok {
			return a
		}
		if part.kind == progress.Staging {
			var err error
			if stored, err = p.dropKnownLocked(stored, &part); err != nil {
				return attempt{err: err}
			}
			staged = p.logOf(progress.Staging).End() // The originals may be there.
		}
	}
	now := clock.ToMs(p.node.Clock.Now())
	if part.kind == progress.Visible && how.cfg.LogAppendTime {
		stored.SetLogAppendTime(now)
	}
	base, end, err := p.logOf(part.kind).Append(stored, p.LeaderEpoch())
	if err != nil {
		return attempt{next: stepHandleWriteError, err: err}
	}
	if part.ids != nil {
		p.noteIDsLocked(part.ids.New(), part.kind, base, end, part.judged)
	}
	w := progress.Waiting{Need: end}
	if part.kind == progress.Staging {
		e.Parted = false
	} else {
		e.Unite(stored)
		if int64(staged) > p.hw[progress.Staging].Load() || len(p.mu.untold) > 0 {
			w = progress.Waiting{Need: staged, Next: end}
		}
	}
	e.Ack = progress.NewAck(how.result(e, p.LogStart()))
	w.Ack = e.Ack
	gate.Note(part.kind, end, false)
	if b.IsTransactional() {
		p.beginLocked(b.ProducerID(), base)
	}
	queue := part.kind
	if w.Next > 0 {
		queue = progress.Staging
	}
	reached := p.awaitLocked(queue, w)
	reached = append(reached, p.appendedLocked(part.kind, len(stored), end)...)
	return attempt{ack: w.Ack, next: stepAnnounce, kind: part.kind, reached: reached}
}

// dropKnownLocked leaves out of a plain part the records whose message ids have come since its
// batch was judged first. If that is all of them, they are dropped in the staging log: so a start
// knows, too, that the batch is whole.
func (p *Partition) dropKnownLocked(plain batch.Batch, part *produced) (batch.Batch, error) {
	dropped, info, err := p.stageLocked(plain, part, clock.ToMs(p.node.Clock.Now()))
	if err != nil {
		return nil, err
	}
	p.traffic.duplicates.Add(int64(info.Duplicates))
	if !dropped.IsParted() {
		return dropped, nil
	}
	part.kind = progress.Visible
	defer p.node.Validator.Inflate(plain, part.limits)()
	return staging.Plain(plain, dropped, validator.StoredBytesMax)
}

// makePlain makes the plain part of a batch whose staged part is in the staging log, at base.
func (p *Partition) makePlain(
	ctx context.Context, b batch.Batch, how *produced, base batch.Offset,
) (err error) {
	staged := how.rest.staged
	if staged == nil {
		if staged, err = readStaged(p.logOf(progress.Staging), base); err != nil {
			return p.readError(err)
		}
	}
	plain, err := p.plainOf(b, staged, how.limits)
	if err != nil {
		return err
	}
	// What was accepted with the staged part is not refused for its size any more.
	part := produced{
		kind: progress.Visible, cfg: how.cfg, limits: validator.LimitsOfAccepted(how.limits),
	}
	if how.ids != nil && !b.IsTransactional() {
		if _, part.ids, err = p.walk(plain, &part); err != nil {
			return err
		}
	}
	if part.ids != nil {
		// The names of the whole batch are locked.
		if err := p.askOthers(ctx, b.ProducerID(), &part, p.siblings.all()); err != nil {
			return err
		}
		found, err := p.lookAbroad(ctx, b, &part, names.Unlocked)
		if err != nil {
			return err
		}
		part.takeFound(found)
		if err := p.askIDs(ctx, part.ids); err != nil {
			return err
		}
	}
	how.rest.ids = part.ids
	hasIDs := part.ids != nil || b.IsTransactional() && how.ids != nil
	how.rest.plain, err = p.node.Validator.Convert(plain, how.cfg, hasIDs, &part.limits)
	return err
}

// plainOf returns the records of b that are not in its staged part.
func (p *Partition) plainOf(b, staged batch.Batch, limits validator.Limits) (batch.Batch, error) {
	defer p.node.Validator.Inflate(b, limits)()
	plain, err := staging.Plain(b, staged, validator.InflatedBytesMax)
	if err != nil {
		return nil, p.readError(err)
	}
	return plain, nil
}
