package replication

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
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
	Guard TxnGuard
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
func (p *Partition) Append(ctx context.Context, raw batch.Batch, o AppendOptions) (*Ack, error) {
	cfg := p.config.Load()
	if o.AllReplicas && min(cfg.MinInsyncReplicas, assignedReplicas) > insyncReplicas {
		return nil, p.tooFewReplicas(cfg)
	}
	limits := limitsOf(raw, cfg)
	if err := batch.CheckFromClient(raw, limits.bytes); err != nil {
		return nil, err
	}
	if raw.IsTransactional() && !o.Transactional {
		return nil, fmt.Errorf("%w: set transactional.id", ErrNoTransactionalID)
	}
	now := clock.ToMs(p.node.Clock.Now())
	how := produced{kind: visible, options: &o, cfg: cfg, limits: limits}
	from, to := raw.BaseTimestamp(), raw.MaxTimestamp()
	if cfg.ScheduleEnable || cfg.DedupEnable || cfg.CleanupCompact || cfg.LimitsRecords() {
		defer p.names.begin()()
		summary, ids, err := p.walk(raw, &how)
		if err != nil {
			return nil, err
		}
		if err := p.node.Validator.checkRecords(raw, cfg, summary, p.Name); err != nil {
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
		how.held = raw.IsTransactional() && summary.Control > 0
		how.mixed = how.schedules && summary.Schedules < summary.Records
		how.showDue = how.mixed && !how.held && p.node.Clock.Trusts()
		if how.schedules || how.held {
			how.kind = staging
		}
	}
	if err := checkTimestampsBy(p.node.Clock, [2]clock.UnixMs{from, to}, cfg, now); err != nil {
		return nil, err
	}
	if how.kind == visible {
		var err error
		if raw, err = p.node.Validator.toBeShown(raw, cfg, how.ids != nil, how.limits); err != nil {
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
	kind      logKind
	options   *AppendOptions
	cfg       *metadata.TopicConfig
	limits    batchLimits
	schedules bool            // it has control headers beside message ids
	held      bool            // it has control headers, and belongs to a transaction
	mixed     bool            // it has schedules, and plain records too
	showDue   bool            // what is due now may go with its plain records
	rest      rest            // its plain part, if something else of it is staged
	ids       *dedup.Question // nil: no record has a message id
	names     batchNames
	// replaces is how many records wait under the ids that it takes, if asked is set; asks are these
	// ids once somebody wants to know.
	replaces int64
	asked    bool
	asks     map[string]struct{}
	doubtful batch.NameGuess // a plain header that was perhaps meant to be a control header
	judged   clock.UnixMs    // when the ids were judged last
	line     uint8           // of the time of its append: see clock.Line
}

// checkTimestamps applies Kafka's message.timestamp.{before,after}.max.ms to the earliest and
// latest timestamp of a batch. It does not apply under LogAppendTime, where the producer's
// timestamps are replaced (LogValidator.validateTimestamp).
func checkTimestamps(bounds [2]clock.UnixMs, cfg *metadata.TopicConfig, now clock.UnixMs) error {
	if cfg.LogAppendTime {
		return nil
	}
	for _, ts := range bounds {
		if ts < 0 {
			continue // "No timestamp", which Kafka accepts.
		}
		if ahead := int64(ts - now); ahead > cfg.TimestampAfterMaxMs {
			return fmt.Errorf("%w: %d is %d ms in the future, %s is %d", ErrInvalidTimestamp,
				ts, ahead, metadata.ConfigTimestampAfterMax, cfg.TimestampAfterMaxMs)
		}
		if behind := int64(now - ts); behind > cfg.TimestampBeforeMaxMs {
			return fmt.Errorf("%w: %d is %d ms in the past, %s is %d", ErrInvalidTimestamp,
				ts, behind, metadata.ConfigTimestampBeforeMax, cfg.TimestampBeforeMaxMs)
		}
	}
	return nil
}

// walk looks at every record once, and once more at those of a batch that has message ids.
func (p *Partition) walk(
	b batch.Batch, how *produced,
) (sum batch.ControlSummary, ids *dedup.Question, err error) {
	var r batch.Reader
	sum, release, err := p.node.Validator.walk(&r, b, how.cfg, &how.limits)
	defer release()
	defer r.Close()
	if err != nil {
		return sum, nil, err
	}
	if sum.Cancels > 0 || sum.Named > 0 && p.names.others() != nil {
		again := r
		how.names, err = scheduleNames(&again, how.cfg)
	}
	if err == nil && sum.MessageIDs > 0 {
		ids, err = messageIDs(&r, sum.MessageIDs)
	}
	if err != nil {
		p.node.refused.count(err)
	}
	return sum, ids, err
}

// checkRecords applies those rules of the topic that are about single records. to names the
// partition in a *KeylessError.
func (v *Validator) checkRecords(
	b batch.Batch, cfg *metadata.TopicConfig, sum batch.ControlSummary, to func() string,
) error {
	if b.Codec() != batch.None && int64(sum.Largest) > cfg.MaxDecompressedBytes {
		return &batch.RecordError{Index: sum.LargestAt, Err: fmt.Errorf(
			"%w: it has %d bytes, the topic's %s is %d", batch.ErrInvalid, sum.Largest,
			metadata.ConfigMaxDecompressedBytes, cfg.MaxDecompressedBytes)}
	}
	if sum.NullKeys > 0 && cfg.CleanupCompact {
		return v.keyless(b, sum, to())
	}
	return nil
}

// keyless finds the records without a key, for the answer.
func (v *Validator) keyless(b batch.Batch, sum batch.ControlSummary, to string) error {
	e := &KeylessError{Partition: to, Count: sum.NullKeys}
	defer v.inflate(b, sum.Bytes)()
	r, err := batch.NewReader(b, inflatedBatchBytesMax)
	if err != nil {
		return err
	}
	defer r.Close()
	for len(e.Records) < min(sum.NullKeys, keylessRecordsMax) {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return errors.Join(e, err)
		}
		if rec.Key == nil {
			e.Records = append(e.Records, r.Index())
		}
	}
	return e
}

// appendProduced judges a batch, waits at the gate and appends it.
func (p *Partition) appendProduced(ctx context.Context, b batch.Batch, how produced) (*Ack, error) {
	// The connection's gate is looked up before the lock: tidying it looks at other partitions.
	gate := &gateState{}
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
		if known != nil && known.parted {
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
		if own := p.mu.window.gateOf(b.ProducerID()); own != nil {
			gate = own
		}
		isOpen := gate.open(how.kind, p.marksLocked()) || mutant.On(mutant.NoGate)
		if how.mixed && b.ProducerID() < 0 {
			isOpen = isOpen && gate.open(visible, p.marksLocked()) // One commit has both parts.
		}
		switch {
		case isOpen && !how.held:
			ack, err := p.appendJudgedLocked(b, &how, gate)
			if err = p.askReplaced(err, &how); ack != nil || err != nil {
				return ack, err
			}
			if b.ProducerID() < 0 && how.rest.entry.parted {
				return p.appendRest(ctx, b, &how, gate)
			}
			p.mu.Lock() // Its plain part follows, or it is judged again.
		case isOpen:
			ack, err := p.appendHeldLocked(b, &how)
			if err = p.askReplaced(err, &how); ack != nil || err != nil {
				return ack, err
			}
			p.mu.Lock() // The same.
		default:
			if err := p.waitProgress(ctx); err != nil {
				return nil, err
			}
		}
	}
}

// waitProgress is called with mu held. It releases it until a mark moves, and returns with it
// held, or with an error and released.
func (p *Partition) waitProgress(ctx context.Context) error {
	if p.mu.progress == nil {
		p.mu.progress = make(chan struct{})
	}
	progress := p.mu.progress
	p.mu.Unlock()
	select {
	case <-progress:
		p.mu.Lock()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Partition) judgeLocked(b batch.Batch, o *AppendOptions) (*windowEntry, error) {
	if b.ProducerID() < 0 {
		return nil, nil
	}
	known, err := p.mu.window.judge(b)
	if known != nil || err != nil || !b.IsTransactional() {
		return known, err
	}
	return nil, p.mu.window.judgeBegin(b, o.Guard, o.EpochPerTxn)
}

// answerKnownLocked gives a duplicate the answer of its original, and not before the original's: a
// duplicate that is answered early tells a producer that a batch is durable which is not.
func (p *Partition) answerKnownLocked(e *windowEntry) *Ack {
	if e == nil {
		return nil
	}
	if e.ack == nil && e.kind == staging && e.replayed {
		e.ack = p.awaitReplayedLocked(e)
	}
	if e.ack != nil && !mutant.On(mutant.DuplicateBeforeDurable) {
		return e.ack
	}
	ack := newAck(e.result(p.log.Start()))
	ack.complete(nil)
	return ack
}

// awaitReplayedLocked makes the ack of a staged batch that an earlier life of this process
// accepted. A crash may have come before its due-now records were delivered, and a replay does not
// know whether it had any: it waits until NowDone has passed the batch and what that delivered is
// durable. It is nil if that is so already.
func (p *Partition) awaitReplayedLocked(e *windowEntry) *Ack {
	if p.node.FsyncMode == log.Periodic {
		return nil
	}
	ack := newAck(e.result(p.log.Start()))
	switch end := p.log.End(); {
	case len(p.mu.untold) > 0: // A full disk has kept the start from telling other partitions of it.
		p.awaitLocked(staging, waiting{need: e.end, dueNow: true, ack: ack})
	case e.end > p.mu.nowDone:
		p.mu.nowAcks.push(waiting{need: e.end, ack: ack})
	case end > p.HighWatermark(): // Its delivery may be on its way to the disk.
		p.mu.acks[visible].push(waiting{need: end, ack: ack})
	default:
		return nil
	}
	return ack
}

// result is the answer that a batch gets, the first time and every time after.
func (e *windowEntry) result(logStart batch.Offset) AppendResult {
	r := AppendResult{BaseOffset: e.base, LogAppendTime: e.appendMs, LogStart: logStart}
	if e.kind == staging {
		r.BaseOffset = -1
	}
	return r
}

// result is that of an entry, with the notes about the batch.
func (how *produced) result(e *windowEntry, logStart batch.Offset) AppendResult {
	r := e.result(logStart)
	r.Notes = how.notes()
	return r
}

// appendJudgedLocked appends a batch that is neither known nor refused, and releases mu. The ack is
// nil if its plain part is still to come.
func (p *Partition) appendJudgedLocked(
	b batch.Batch, how *produced, gate *gateState,
) (*Ack, error) {
	now, line := p.node.Clock.Stamp()
	how.line = line
	stored, waits := b, int64(0)
	var info timer.StageInfo
	if how.kind == staging {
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
		p.mu.arriving.add(end, waits)
	}
	if how.ids != nil {
		p.noteIDsLocked(how.newIDs(stored), how.kind, base, end, how.judged)
		p.traffic.duplicates.Add(int64(info.Duplicates))
	}
	entry := windowEntry{
		first: b.BaseSequence(), last: b.LastSequence(),
		kind: how.kind, base: base, end: end, appendMs: -1,
	}
	if how.kind == visible && how.cfg.LogAppendTime {
		entry.appendMs = stored.MaxTimestamp()
	}
	dueNow := info.DueNow > 0
	if entry.parted = stored.IsParted(); entry.parted {
		how.rest = rest{staged: stored, entry: entry, dueNow: dueNow, before: *gate}
	} else {
		entry.ack = newAck(how.result(&entry, p.log.Start()))
	}
	gate.note(how.kind, end, dueNow)
	if b.ProducerID() >= 0 {
		p.mu.window.accept(b, entry, dueNow, now)
		if b.IsTransactional() {
			p.beginLocked(b.ProducerID(), base)
		}
	}
	p.traffic.appended(len(b), b.Count())
	var reached []waiting
	switch w := (waiting{need: end, dueNow: dueNow, ack: entry.ack}); {
	case info.Elsewhere:
		p.tellLaterLocked(stored, base, w)
	case !entry.parted && info.Duplicates > 0: // Their originals may still be untold.
		reached = p.awaitLocked(how.kind, w)
	case !entry.parted:
		reached = p.queueLocked(how.kind, w)
	}
	reached = append(reached, p.appendedLocked(how.kind, len(stored), end)...)
	p.mu.Unlock()
	if len(reached) > 0 || !how.isOneCommit(b) {
		p.tellAppended(how.kind, reached)
	}
	return entry.ack, nil
}

// tellAppended is called after an append to a log, without mu.
func (p *Partition) tellAppended(kind logKind, reached []waiting) {
	p.memberOf(kind).Dirty()
	if len(reached) > 0 || p.node.FsyncMode == log.Periodic {
		p.announce(kind, reached)
	}
}

// queueLocked makes an ack wait for its high watermark.
func (p *Partition) queueLocked(kind logKind, w waiting) []waiting {
	if mutant.On(mutant.AckBeforeFsync) {
		return []waiting{w}
	}
	p.mu.acks[kind].push(w)
	return nil
}

// stageLocked decides on each record of a batch, once and for good.
func (p *Partition) stageLocked(
	b batch.Batch, how *produced, now clock.UnixMs,
) (batch.Batch, timer.StageInfo, error) {
	defer p.node.Validator.inflate(b, how.limits.holds)()
	cfg := how.cfg
	plan := timer.StagePlan{
		Now:           now,
		Line:          how.line,
		MaxDelay:      max(delay(cfg.ScheduleMaxDelayMs), 1), // To package timer, 0 is no limit.
		InflateLimit:  shownBatchBytesMax,
		LogAppendTime: cfg.LogAppendTime,
		Names:         controlNames(cfg),
		WantNames:     cfg.ScheduleMaxPending < math.MaxInt64,
		QuotedIDs:     p.stage.Load().schedule.HasQuotedIDs(),
		Transactional: how.held,
		Elsewhere:     placesOf(how.names.elsewhere),
		Parted:        true,
		ShowDue:       how.showDue && !p.stage.Load().schedule.IsPaused(),
	}
	if how.held {
		plan.Elsewhere = placesOf(how.names.held) // What waits is looked for at the commit.
	}
	if how.ids != nil {
		plan.IsDuplicate = how.ids.IsDuplicate
	}
	staged, info, err := timer.Stage(nil, b, plan)
	p.noteDoubtedLocked(&info)
	return staged, info, err
}

// appendError sorts a log's write error: a full disk passes, a partition that is being closed is
// no fault at all, bytes of the log that cannot be read take the partition offline, and anything
// else ends the process.
func (p *Partition) appendError(err error) error {
	switch {
	case p.closed.Load():
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	case passes(err):
		return fmt.Errorf("%w: partition %s: %w", ErrStorage, p.Name(), err)
	case !errors.Is(err, log.ErrFailed) &&
		(errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrUnreadable)):
		// A segment's last block is read before it is carried on; nothing was written.
		return p.readError(err)
	}
	p.node.OnFailure(err)
	return fmt.Errorf("append to partition %s: %w", p.Name(), err)
}

// passes reports whether an error may go away by itself, as one of the log's or of this package's.
func passes(err error) bool {
	return log.IsTransient(err) || errors.Is(err, ErrStorage) && !errors.Is(err, log.ErrFailed)
}

// delay turns a config in milliseconds into a duration, at most the longest there is.
func delay(ms int64) (d time.Duration) {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
