package partition

import (
	"context"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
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
}

// Append takes one batch from a producer: it is checked by the topic's rules, judged by the
// producer window, and appended to the partition log. Records that carry a control header, or have
// a message id that came before, go to the staging log: see parted.go. The Ack is done once the
// batch is durable and, for records due at once, delivered.
//
// It blocks at the gate, for a producer that changes logs, and while more comes in than the disk
// takes, until ctx ends. raw is stamped in place and may be used again once Append has returned.
//
// Errors: those of batch.CheckFromClient and timer.Stage, ErrInvalidTimestamp, *KeylessError,
// ErrNotEnoughReplicas, ErrOutOfOrderSequence, ErrInvalidProducerEpoch, ErrNoTransactionalID,
// ErrInvalidTxnState, ErrStorage, ErrClosed, *OfflineError, ctx's.
func (p *Partition) Append(
	ctx context.Context, raw batch.Batch, o AppendOptions,
) (*progress.Ack, error) {
	cfg := p.config.Load()
	if o.AllReplicas && min(cfg.MinInsyncReplicas, assignedReplicas) > insyncReplicas {
		return nil, p.tooFewReplicas(cfg)
	}
	limits := validator.LimitsOf(raw, cfg)
	if err := batch.CheckFromClient(raw, limits.Bytes); err != nil {
		return nil, err
	}
	if raw.IsTransactional() && !o.Transactional {
		return nil, fmt.Errorf("%w: set transactional.id", ErrNoTransactionalID)
	}
	now := clock.ToMs(p.node.Clock.Now())
	how := produced{kind: progress.Visible, options: &o, cfg: cfg, limits: limits}
	from, to := raw.BaseTimestamp(), raw.MaxTimestamp()
	if cfg.ScheduleEnable || cfg.DedupEnable || cfg.CleanupCompact || cfg.LimitsRecords() {
		defer p.siblings.begin()()
		summary, ids, err := p.walk(raw, &how)
		if err != nil {
			return nil, err
		}
		if err := p.node.Validator.CheckRecords(raw, cfg, summary, p.Name); err != nil {
			return nil, err
		}
		from, to = summary.MinTimestamp, summary.MaxTimestamp
		if to != raw.MaxTimestamp() {
			// Retention and look-ups by time go by it: the records say it, not the producer.
			raw.SetMaxTimestamp(to)
			raw.SealCRC()
		}
		how.ids, how.doubtful = ids, summary.Doubtful
		how.schedules = summary.Schedules > 0
		how.txnStaged = raw.IsTransactional() && summary.Control > 0
		how.mixed = how.schedules && summary.Schedules < summary.Records
		how.showDue = how.mixed && !how.txnStaged && p.node.Clock.Trusts()
		if how.schedules || how.txnStaged {
			how.kind = progress.Staging
		}
	}
	if err := validator.CheckTimestamps(p.node.Clock, [2]clock.UnixMs{from, to},
		cfg, now); err != nil {
		return nil, err
	}
	if how.kind == progress.Visible {
		var err error
		if raw, err = p.node.Validator.Convert(raw, cfg, how.ids != nil, how.limits); err != nil {
			return nil, err
		}
	} else if _, err := p.stageOf(); err != nil {
		return nil, err
	}
	// Before the wait for memory: who has some must not wait for names.
	release, err := p.lockNames(ctx, raw, &how)
	if err != nil {
		return nil, err
	}
	defer release()
	if how.ids != nil {
		if err := p.askIDs(ctx, how.ids); err != nil {
			return nil, err
		}
	}
	// Before the lock: who waits for memory must not hold up those that free some.
	done, err := p.reserve(ctx, len(raw))
	if err != nil {
		return nil, err
	}
	defer done()
	return p.appendProduced(ctx, raw, how)
}

// tooFewReplicas is Kafka's sentence for a partition with too few of its replicas in sync.
func (p *Partition) tooFewReplicas(cfg *metadata.TopicConfig) error {
	return fmt.Errorf("%w: The size of the current ISR : %d is insufficient to satisfy the "+
		"min.isr requirement of %d for partition %s", ErrNotEnoughReplicas, insyncReplicas,
		cfg.MinInsyncReplicas, p.Name())
}

// reserve waits until memory is free for an append of n bytes; done gives back what the append has
// not used. In periodic mode nothing is kept in memory.
func (p *Partition) reserve(ctx context.Context, n int) (done func(), err error) {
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

// A partition of a single node has one replica, which is always in sync.
const assignedReplicas, insyncReplicas = 1, 1

// produced is a checked batch on its way to a log.
type produced struct {
	kind      progress.LogKind
	options   *AppendOptions
	cfg       *metadata.TopicConfig
	limits    validator.Limits
	schedules bool            // it has control headers beside message ids
	txnStaged bool            // it has control headers, and belongs to a transaction
	mixed     bool            // it has schedules, and plain records too
	showDue   bool            // what is due now may go with its plain records
	rest      rest            // its plain part, if something else of it is staged
	ids       *dedup.Question // nil: no record has a message id
	names     names.Batch
	// replaces is how many records wait under the ids that it takes, if asked is set; asks are these
	// ids once somebody wants to know.
	replaces int64
	asked    bool
	asks     map[string]struct{}
	doubtful batch.NameGuess // a plain header that was perhaps meant to be a control header
	judged   clock.UnixMs    // when the ids were judged last
	line     uint8           // of the time of its append: see clock.Line
}

// walk looks at every record once, and once more at those of a batch that has message ids.
func (p *Partition) walk(
	b batch.Batch, how *produced,
) (sum batch.ControlSummary, ids *dedup.Question, err error) {
	var r batch.Reader
	sum, release, err := p.node.Validator.Walk(&r, b, how.cfg, &how.limits)
	defer release()
	defer r.Close()
	if err != nil {
		return sum, nil, err
	}
	if sum.Cancels > 0 || sum.Named > 0 && p.siblings.all() != nil {
		again := r
		how.names, err = names.OfRecords(&again, how.cfg)
	}
	if err == nil && sum.MessageIDs > 0 {
		ids, err = validator.MessageIDs(&r, sum.MessageIDs)
	}
	if err != nil {
		p.node.refused.count(err)
	}
	return sum, ids, err
}

// appendProduced judges a batch, waits at the gate and appends it.
func (p *Partition) appendProduced(
	ctx context.Context, b batch.Batch, how produced,
) (*progress.Ack, error) {
	// The connection's gate is looked up before the lock: tidying it looks at other partitions.
	gate := &producers.Gate{}
	if b.ProducerID() < 0 && how.options.Origin != nil {
		gate = how.options.Origin.gate(p)
	}
	p.mu.Lock()
	for {
		if p.mu.closed != nil {
			err := p.mu.closed
			p.mu.Unlock()
			return nil, err
		}
		known, err := p.judgeLocked(b, how.options)
		if known != nil && known.Parted {
			ack, err := p.completeLocked(ctx, b, &how, known)
			if ack != nil || err != nil {
				return ack, err
			}
			continue
		}
		if known != nil || err != nil {
			ack := p.answerKnownLocked(known)
			p.mu.Unlock()
			return ack, err
		}
		if how.ids != nil {
			again, err := p.judgeIDsLocked(ctx, b.ProducerID(), &how)
			if err != nil {
				return nil, err
			}
			if again {
				continue
			}
		}
		if own := p.mu.window.Gate(b.ProducerID()); own != nil {
			gate = own
		}
		isOpen := gate.IsOpen(how.kind, p.marksLocked()) || mutant.On(mutant.NoGate)
		if how.mixed && b.ProducerID() < 0 {
			isOpen = isOpen && gate.IsOpen(progress.Visible, p.marksLocked()) // One commit has both parts.
		}
		switch {
		case isOpen && !how.txnStaged:
			ack, err := p.appendJudgedLocked(b, &how, gate)
			if err = p.askReplaced(err, &how); ack != nil || err != nil {
				return ack, err
			}
			if b.ProducerID() < 0 && how.rest.entry.Parted {
				return p.appendRest(ctx, b, &how, gate)
			}
			p.mu.Lock() // Its plain part follows, or it is judged again.
		case isOpen:
			ack, err := p.appendTxnStagedLocked(b, &how)
			if err = p.askReplaced(err, &how); ack != nil || err != nil {
				return ack, err
			}
			p.mu.Lock() // The same.
		default:
			if err := p.awaitMove(ctx); err != nil {
				return nil, err
			}
		}
	}
}

func (p *Partition) judgeLocked(b batch.Batch, o *AppendOptions) (*producers.Entry, error) {
	if b.ProducerID() < 0 {
		return nil, nil
	}
	known, err := p.mu.window.Judge(b)
	if known != nil || err != nil || !b.IsTransactional() {
		return known, err
	}
	return nil, p.mu.window.JudgeBegin(b, o.Guard, o.EpochPerTxn)
}

// answerKnownLocked gives a duplicate the answer of its original, and not before the original's: a
// duplicate that is answered early tells a producer that a batch is durable which is not.
func (p *Partition) answerKnownLocked(e *producers.Entry) *progress.Ack {
	if e == nil {
		return nil
	}
	if e.Ack == nil && e.Kind == progress.Staging && e.Replayed {
		e.Ack = p.awaitReplayedLocked(e)
	}
	if e.Ack != nil && !mutant.On(mutant.DuplicateBeforeDurable) {
		return e.Ack
	}
	ack := progress.NewAck(e.Result(p.log.Start()))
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
	ack := progress.NewAck(e.Result(p.log.Start()))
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

// result is that of an entry, with the notes about the batch.
func (how *produced) result(e *producers.Entry, logStart batch.Offset) progress.AppendResult {
	r := e.Result(logStart)
	r.Notes = how.notes()
	return r
}

// appendJudgedLocked appends a batch that is neither known nor refused, and releases mu. The ack is
// nil if its plain part is still to come.
func (p *Partition) appendJudgedLocked(
	b batch.Batch, how *produced, gate *producers.Gate,
) (*progress.Ack, error) {
	now, line := p.node.Clock.Stamp()
	how.line = line
	stored, waits := b, int64(0)
	var info timer.StageInfo
	if how.kind == progress.Staging {
		var err error
		if stored, info, err = p.stageLocked(b, how, now); err == nil {
			waits, err = p.admitLocked(&info, how)
		}
		if err != nil {
			p.mu.Unlock()
			return nil, p.refuse(err, &info, how)
		}
	} else if how.cfg.LogAppendTime {
		b.SetLogAppendTime(now) // Under the lock, so that append times rise with offsets.
	}
	base, end, err := p.logOf(how.kind).Append(stored, p.epoch)
	if err != nil {
		p.mu.Unlock()
		return nil, p.appendError(err)
	}
	if len(info.IDs) > 0 {
		p.stage.Load().schedule.Fence(end, info.IDs)
	}
	if waits > 0 {
		p.mu.arriving.Add(end, waits)
	}
	if how.ids != nil {
		p.noteIDsLocked(how.newIDs(stored), how.kind, base, end, how.judged)
		p.traffic.duplicates.Add(int64(info.Duplicates))
	}
	entry := producers.Entry{
		First: b.BaseSequence(), Last: b.LastSequence(),
		Kind: how.kind, Base: base, End: end, AppendMs: -1,
	}
	if how.kind == progress.Visible && how.cfg.LogAppendTime {
		entry.AppendMs = stored.MaxTimestamp()
	}
	dueNow := info.DueNow > 0
	if entry.Parted = stored.IsParted(); entry.Parted {
		how.rest = rest{staged: stored, entry: entry, dueNow: dueNow, before: *gate}
	} else {
		entry.Ack = progress.NewAck(how.result(&entry, p.log.Start()))
	}
	gate.Note(how.kind, end, dueNow)
	if b.ProducerID() >= 0 {
		p.mu.window.Accept(b, entry, dueNow, now)
		if b.IsTransactional() {
			p.beginLocked(b.ProducerID(), base)
		}
	}
	p.traffic.appended(len(b), b.Count())
	var reached []progress.Waiting
	switch w := (progress.Waiting{Need: end, DueNow: dueNow, Ack: entry.Ack}); {
	case info.Elsewhere:
		p.tellLaterLocked(stored, base, w)
	case !entry.Parted && info.Duplicates > 0: // Their originals may still be untold.
		reached = p.awaitLocked(how.kind, w)
	case !entry.Parted:
		reached = p.queueLocked(how.kind, w)
	}
	reached = append(reached, p.appendedLocked(how.kind, len(stored), end)...)
	p.mu.Unlock()
	if len(reached) > 0 || !how.isOneCommit(b) {
		p.tellAppended(how.kind, reached)
	}
	return entry.Ack, nil
}

// stageLocked decides on each record of a batch, once and for good.
func (p *Partition) stageLocked(
	b batch.Batch, how *produced, now clock.UnixMs,
) (batch.Batch, timer.StageInfo, error) {
	defer p.node.Validator.Inflate(b, how.limits.Holds)()
	cfg := how.cfg
	plan := timer.StagePlan{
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
		Parted:        true,
		ShowDue:       how.showDue && !p.stage.Load().schedule.IsPaused(),
	}
	if how.txnStaged {
		plan.Elsewhere = names.PlacesOf(how.names.InTxn) // What waits is looked for at the commit.
	}
	if how.ids != nil {
		plan.IsDuplicate = how.ids.IsDuplicate
	}
	staged, info, err := timer.Stage(nil, b, plan)
	p.noteDoubtedLocked(&info)
	return staged, info, err
}

// notesMax bounds the notes of one batch.
const notesMax = 8

// notes say what was accepted and does not do what its producer may have wanted.
func (how *produced) notes() (notes []string) {
	if guess := how.doubtful; guess.Name != "" {
		notes = append(notes, guess.Sentence())
	}
	if unasked := how.names.Unasked; len(unasked) > 0 {
		return append(notes, fmt.Sprintf("partition %d of the topic is offline: what waits there is not"+
			" replaced or cancelled, and its message ids are not known; when it is back, look at: chronos"+
			" schedule list", unasked[0]))
	}
	effect := "has done nothing"
	if how.txnStaged {
		effect = "does nothing, unless something comes before the commit"
	}
	for _, id := range how.names.Idle {
		if len(notes) == notesMax {
			break
		}
		notes = append(notes, fmt.Sprintf("%s: nothing waits under %q in the topic, so the order %s",
			batch.HeaderScheduleCancel, id, effect))
	}
	return notes
}
