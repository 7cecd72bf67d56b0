package partition

import (
	"cmp"
	"context"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// AppendOptions go with one produced batch.
type AppendOptions struct {
	// Origin is the connection that the batch came from; it orders producers without an id.
	Origin *Origin
	// AllReplicas says that the batch is to be refused if fewer replicas than min.insync.replicas
	// would get it (acks=all). As in Kafka, no more are asked for than the partition has.
	AllReplicas bool
	// Transactional says that the request names a transactional id. A transactional batch needs one;
	// other batches may come with one, as in Kafka.
	Transactional bool
	// Guard is from before the coordinator was asked whether the transaction has this partition, if
	// it was asked.
	Guard producers.TxnGuard
	// EpochPerTxn says that the producer gets a new epoch with each transaction (transaction.version
	// 2): so it begins every one at sequence 0, also where it is not known any more.
	EpochPerTxn bool
	// BeforeStaging is called, without locks, before the partition stages its first batch of a
	// transaction. It reports that to the coordinator, and its error refuses the batch. It may be nil.
	BeforeStaging func(batch.ProducerID, batch.ProducerEpoch) error
}

// Append takes one batch from a producer: it is checked by the topic's rules, judged by the
// producer window, and appended to the partition log. Records that carry a control header, or have
// a message id that came before, go to the staging log: see parted_batch.go. The Ack is done once
// the batch is durable and, for records due at once, delivered.
//
// It blocks at the gate, for a producer that changes logs, and while more comes in than the disk
// takes, until ctx ends. raw is stamped in place and may be used again once Append has returned.
//
// Errors: those of batch.CheckFromClient, staging.Stage and the packages validator and producers,
// ErrNotEnoughReplicas, ErrNoTransactionalID, ErrStorage, ErrNotLeader, ErrClosed, *OfflineError,
// ctx's.
func (p *Partition) Append(
	ctx context.Context, raw batch.Batch, o AppendOptions,
) (*progress.Ack, error) {
	// Check it by the topic's rules, and find out which log it is for.
	how := produced{kind: progress.Visible, epoch: p.LeaderEpoch(), options: &o, cfg: p.config.Load()}
	if err := p.leadsIn(how.epoch); err != nil {
		return nil, err
	}
	if err := p.checkHeader(raw, &how); err != nil {
		return nil, err
	}
	defer p.node.Validator.Charge(ctx, &how.limits, p.ended) // after everything has been released
	if how.readsRecords() {
		defer p.siblings.begin()()
	}
	if err := p.checkRecords(raw, &how); err != nil {
		return nil, err
	}
	if how.kind == progress.Staging {
		if err := p.node.Validator.AwaitStaging(ctx, &how.limits); err != nil {
			return nil, err
		}
	}
	if err := p.reportStaging(raw, &how); err != nil {
		return nil, err
	}
	b, err := p.prepare(raw, &how)
	if err != nil {
		return nil, err
	}

	// Look up what it names, in the whole topic. This may read the disk, so no lock of the partition
	// is held, and no memory: who has some must not wait for names.
	release, err := p.lockNames(ctx, b, &how)
	if err != nil {
		return nil, err
	}
	defer release()
	if how.ids != nil {
		if err := p.askIDs(ctx, how.ids); err != nil {
			return nil, err
		}
	}

	// Wait for memory, still without the lock, which those need that free some.
	size := len(b)
	if how.kind == progress.Staging {
		size = max(size, how.limits.Holds) // The staging log stores records uncompressed.
	}
	done, err := p.reserve(ctx, size)
	if err != nil {
		return nil, err
	}
	defer done()

	return p.judgeAndAppend(ctx, b, &how)
}

// reserve waits until memory is free for an append of n bytes; done gives back what the append has
// not used. In periodic mode nothing is kept in memory. A group has a bound of its own.
func (p *Partition) reserve(ctx context.Context, n int) (done func(), err error) {
	if p.isReplica() {
		if err := p.group.AwaitRoom(ctx); err != nil {
			return nil, err
		}
	}
	if p.node.Buffers == nil {
		return func() {}, nil
	}
	if p.node.Manual && !p.node.Buffers.Fits(n) {
		// Nobody drains but the next commit. What then has no room goes without a reservation: there is
		// nobody who would wait for its memory either.
		if _, err := p.node.Committer.CommitOnce(); err != nil || !p.node.Buffers.Fits(n) {
			return func() {}, err
		}
	}
	done, err = p.node.Buffers.Reserve(ctx, n)
	if err != nil && ctx.Err() == nil {
		err = p.appendError(err)
	}
	return done, err
}

// judgeAndAppend is the part of Append that takes mu. It repeats attempts until the batch is
// appended or rejected, or ctx ends. Between two attempts the producer's retry on another
// connection may get ahead, so each attempt checks the batch from the start.
func (p *Partition) judgeAndAppend(
	ctx context.Context, b batch.Batch, how *produced,
) (*progress.Ack, error) {
	// The connection's gate is looked up before the lock: tidying it looks at other partitions.
	gate := &producers.Gate{}
	if b.ProducerID() < 0 && how.options.Origin != nil {
		gate = how.options.Origin.gate(p, how.epoch)
	}
	for {
		p.mu.Lock()
		a := p.tryAppendLocked(b, how, gate)
		p.mu.Unlock()
		if ack, err := p.finishAttempt(ctx, b, how, &a); ack != nil || err != nil {
			return ack, err
		}
		if b.ProducerID() < 0 && how.rest.entry.Parted {
			return p.appendRest(ctx, b, how, gate)
		}
	}
}

// tryAppendLocked checks the sequence number and the message IDs of a batch, and appends the batch
// if it is new. A duplicate gets the ack of its original. If only the staged part of the batch is
// stored, the plain part is appended. gate applies if the producer state has none for the batch.
func (p *Partition) tryAppendLocked(b batch.Batch, how *produced, gate *producers.Gate) attempt {
	known, err := p.judgeSequenceLocked(b, how)
	switch {
	case err != nil:
		return attempt{err: err}
	case known != nil && known.Parted:
		return p.completeLocked(b, how, known)
	case known != nil:
		return attempt{ack: p.answerKnownLocked(known)}
	case how.ids != nil:
		if a, ok := p.judgeIDsLocked(b.ProducerID(), how); !ok {
			return a
		}
	}
	return p.passGateLocked(b, how, cmp.Or(p.mu.window.Gate(b.ProducerID()), gate))
}

// judgeSequenceLocked returns the entry of a batch that came before, nil for a new one.
func (p *Partition) judgeSequenceLocked(b batch.Batch, how *produced) (*producers.Entry, error) {
	if err := p.refusalInLocked(how.epoch); err != nil || b.ProducerID() < 0 {
		return nil, err
	}
	known, err := p.mu.window.Judge(b)
	if known != nil || err != nil || !b.IsTransactional() {
		return known, err
	}
	return nil, p.judgeBeginLocked(b, how.options.Guard, how.options.EpochPerTxn)
}

// passGateLocked appends a new batch if its producer's gate is open.
func (p *Partition) passGateLocked(b batch.Batch, how *produced, gate *producers.Gate) attempt {
	isOpen := gate.IsOpen(how.kind, p.marksLocked()) || mutant.On(mutant.NoGate)
	if how.mixed && b.ProducerID() < 0 {
		isOpen = isOpen && gate.IsOpen(progress.Visible, p.marksLocked()) // One commit has both parts.
	}
	switch {
	case !isOpen:
		return p.blockedLocked()
	case how.txnStaged:
		return p.appendTxnStagedLocked(b, how)
	default:
		return p.appendNewLocked(b, how, gate)
	}
}

// written is what the append of a new batch has come to.
type written struct {
	stored    batch.Batch  // the batch, or its staged part
	info      staging.Info // of that part
	waits     int64        // how many of its records will wait
	base, end batch.Offset // in its log
	now       clock.UnixMs
}

// appendNewLocked appends a batch that is not a duplicate. The result has no ack if the batch was
// split and its plain part has yet to be appended.
func (p *Partition) appendNewLocked(b batch.Batch, how *produced, gate *producers.Gate) attempt {
	var w written
	if err := p.stampLocked(b, how, &w); err != nil {
		return p.refuse(err, &w.info, how)
	}
	var err error
	if w.base, w.end, err = p.logOf(how.kind).Append(w.stored, p.LeaderEpoch()); err != nil {
		return attempt{next: stepHandleWriteError, err: err}
	}
	p.noteRecordsLocked(how, &w)
	ack := p.noteProducerLocked(b, how, &w, gate)
	p.traffic.appended(len(b), b.Count())
	reached := p.queueAnswerLocked(ack, how.kind, &w)
	reached = append(reached, p.appendedLocked(how.kind, len(w.stored), w.end)...)
	if len(reached) == 0 && how.isOneCommit(b) {
		return attempt{} // appendRest requests one group commit for both parts.
	}
	return attempt{ack: ack, next: stepAnnounce, kind: how.kind, reached: reached}
}

// stampLocked reads the clock, and makes what is stored of a batch. It does so under the lock, so
// that append times rise with offsets.
func (p *Partition) stampLocked(b batch.Batch, how *produced, w *written) (err error) {
	w.now, how.line = p.node.Clock.Stamp()
	if how.kind == progress.Visible {
		if how.cfg.LogAppendTime {
			b.SetLogAppendTime(w.now)
		}
		w.stored = b
		return nil
	}
	if w.stored, w.info, err = p.stageLocked(b, how, w.now); err == nil {
		w.waits, err = p.admitLocked(&w.info, how)
	}
	return err
}

// noteRecordsLocked makes the names, the waiting records and the message ids of a batch count.
func (p *Partition) noteRecordsLocked(how *produced, w *written) {
	if len(w.info.IDs) > 0 {
		p.stage.Load().schedule.Fence(w.end, w.info.IDs)
	}
	if w.waits > 0 {
		p.mu.arriving.Add(w.end, w.waits)
	}
	if how.ids != nil {
		p.noteIDsLocked(how.newIDs(w.stored), how.kind, w.base, w.end, how.judged)
		p.traffic.duplicates.Add(int64(w.info.Duplicates))
	}
}

// noteProducerLocked remembers a batch in its producer's gate, window and transaction. It returns
// the ack that a retry will share, nil if the plain part is still to come.
func (p *Partition) noteProducerLocked(
	b batch.Batch, how *produced, w *written, gate *producers.Gate,
) *progress.Ack {
	e := producers.Entry{
		First: b.BaseSequence(), Last: b.LastSequence(),
		Kind: how.kind, Base: w.base, End: w.end, AppendMs: -1, Parted: w.stored.IsParted(),
	}
	if how.kind == progress.Visible && how.cfg.LogAppendTime {
		e.AppendMs = w.stored.MaxTimestamp()
	}
	dueNow := w.info.DueNow > 0
	if e.Parted {
		how.rest = rest{staged: w.stored, entry: e, dueNow: dueNow, before: *gate}
	} else {
		e.Ack = progress.NewAck(how.result(&e, p.LogStart()))
	}
	gate.Note(how.kind, w.end, dueNow)
	if b.ProducerID() >= 0 {
		p.mu.window.Accept(b, e, dueNow, w.now)
		if b.IsTransactional() {
			p.beginLocked(b.ProducerID(), w.base)
		}
	}
	return e.Ack
}

// queueAnswerLocked makes an ack wait: for its high watermark, and for other partitions where they
// have to hear of something first. It returns the acks that wait for nothing.
func (p *Partition) queueAnswerLocked(
	ack *progress.Ack, kind progress.LogKind, w *written,
) (reached []progress.Waiting) {
	waiting := progress.Waiting{Need: w.end, DueNow: w.info.DueNow > 0, Ack: ack}
	switch {
	case w.info.Elsewhere:
		p.tellLaterLocked(w.stored, w.base, waiting)
		return nil
	case ack == nil: // The plain part has the answer.
		return nil
	case w.info.Duplicates > 0: // Their originals may still be untold.
		return p.awaitLocked(kind, waiting)
	}
	return p.queueLocked(kind, waiting)
}

// stageLocked decides on each record of a batch, once and for good.
func (p *Partition) stageLocked(
	b batch.Batch, how *produced, now clock.UnixMs,
) (batch.Batch, staging.Info, error) {
	defer p.node.Validator.Inflate(b, how.limits)()
	cfg := how.cfg
	plan := staging.Plan{
		Now:           now,
		Line:          how.line,
		MaxDelay:      max(delay(cfg.ScheduleMaxDelayMs), 1), // To package timer, 0 is no limit.
		InflateLimit:  validator.StoredBytesMax,
		LogAppendTime: cfg.LogAppendTime,
		Names:         validator.ControlNames(cfg),
		WantNames:     cfg.ScheduleMaxPending < math.MaxInt64,
		QuotedIDs:     p.stage.Load().schedule.HasQuotedIDs(),
		Transactional: how.txnStaged,
		Elsewhere:     names.PlacesOf(how.names.Elsewhere),
		Running:       how.names.Running,
		Parted:        true,
		ShowDue:       how.showDue && !p.stage.Load().schedule.IsPaused(),
	}
	if how.txnStaged {
		plan.Elsewhere = names.PlacesOf(how.names.InTxn) // What waits is looked for at the commit.
	}
	if how.ids != nil {
		plan.IsDuplicate = how.ids.IsDuplicate
	}
	staged, info, err := staging.Stage(nil, b, plan)
	p.noteDoubtedLocked(&info)
	return staged, info, err
}

// answerKnownLocked gives a duplicate the answer of its original, and not before the original's: a
// duplicate that is answered early tells a producer that a batch is durable which is not.
func (p *Partition) answerKnownLocked(e *producers.Entry) *progress.Ack {
	if e.Ack == nil && e.Kind == progress.Staging && e.Replayed {
		e.Ack = p.awaitReplayedLocked(e)
	}
	if e.Ack != nil && !mutant.On(mutant.DuplicateBeforeDurable) {
		return e.Ack
	}
	ack := progress.NewAck(e.Result(p.LogStart()))
	ack.Complete(nil)
	return ack
}

// awaitReplayedLocked makes the ack of a staged batch that an earlier life of this process
// accepted. A crash may have come before its due-now records were delivered, and a replay does not
// know whether it had any: it waits until NowDone has passed the batch and what that delivered is
// durable. It is nil if that is so already.
func (p *Partition) awaitReplayedLocked(e *producers.Entry) *progress.Ack {
	if p.node.FsyncMode == log.Periodic {
		return nil
	}
	ack := progress.NewAck(e.Result(p.LogStart()))
	switch end := p.log.End(); {
	case len(p.mu.untold) > 0: // A full disk has kept the start from telling other partitions of it.
		p.awaitLocked(progress.Staging, progress.Waiting{Need: e.End, DueNow: true, Ack: ack})
	case e.End > p.mu.nowDone:
		p.mu.nowAcks.Push(progress.Waiting{Need: e.End, Ack: ack})
	case end > p.HighWatermark(): // Its delivery may be on its way to the disk.
		p.mu.acks[progress.Visible].Push(progress.Waiting{Need: end, Ack: ack})
	default:
		return nil
	}
	return ack
}
