package dispatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file writes failed records to the dead-letter topic. A queue is the state of one partition
// for one share group, and its ledger is the in-memory table of unfinished records.

const (
	// lettersMax and letterBytesMax limit one batch of dead letters. The last record of the batch may
	// exceed the byte limit.
	lettersMax     = 500
	letterBytesMax = 256 << 10
)

var letterBackoff = task.NewBackoff(100*time.Millisecond, 10*time.Second)

// These header values explain why a dead letter does not contain the original record.
const (
	omittedByConfig = "errors.deadletterqueue.copy.record.enable is false"
	omittedPrivate  = "the worker's user may not read the dead-letter topic"
	omittedDeleted  = "it was deleted from its topic"
	omittedRejected = "the dead-letter topic has refused it"
)

// errUnknownWorker keeps a new leader from writing a pointer for a worker that would get a copy.
var errUnknownWorker = errors.New("start a worker of the group, whose permissions decide whether " +
	"a dead letter has the job's content")

// deadLetterTask is a set of records that are durably marked as dead and need dead letters.
type deadLetterTask struct {
	g        *group
	q        *queue
	settings Settings
	dead     []ledger.Dead
	worker   string // see queue.worker
	reasons  reasons
	// spared has the replacement that each spared job has outlived. Its dead letter ignores that too.
	spared map[batch.Offset]entry.Position
	pinned map[string]entry.Cutoffs // as pin has read them
}

// deadLetterLoop writes dead letters for the queue's dead records, which were rejected or have
// reached the delivery limit. It runs on its own goroutine. A record stays in the ledger and in the
// stored state until its dead letter is durable, so a missing or misconfigured dead-letter topic
// loses no records.
func (g *group) deadLetterLoop(q *queue) {
	for pause := letterBackoff.Min; ; {
		task := g.nextAllowedTask(q)
		if task == nil {
			return
		}
		written, err := len(task.dead), error(nil)
		if task.settings.StallsRuns {
			written, err = task.stall()
		} else if task.settings.WritesDeadLetters && written > 0 {
			if written, err = 0, task.pin(); err == nil {
				written, err = task.write()
				task.tidyAgain()
			}
		}
		if isDownloading(err) && g.d.ctx.Err() == nil {
			continue // copyRecords has waited.
		}
		g.mu.Lock()
		q.deadLettersStalled = err != nil && pause == letterBackoff.Max
		task.finishLocked(task.dead[:written])
		q.wake()
		g.reconcileLocked(q, g.d.now())
		g.unlock()
		if err == nil {
			pause = letterBackoff.Min
			continue
		}
		if pause > time.Second && g.d.ctx.Err() == nil {
			// Short failures are not logged, because every leader election causes one.
			g.d.o.Logger.Warn("cannot write dead letters to the dead-letter topic; will retry",
				zap.String("group", g.id), zap.String("topic", q.log.Topic()),
				zap.Int32("partition", q.partition.Index),
				zap.String("dead_letter_topic", task.settings.DeadLetterTopic), zap.Error(causeOf(err)))
		}
		if !g.d.sleep(pause) {
			return
		}
		pause = letterBackoff.Next(pause)
	}
}

func (t *deadLetterTask) finishLocked(dead []ledger.Dead) {
	if s := &t.settings; s.StallsRuns {
		t.q.ledger.Retire(dead)
	} else {
		t.q.ledger.Archive(dead, s.WritesDeadLetters, s.DeadLetterTopic, t.g.d.now())
	}
}

// quotaCheckEvery is how often dead letters that wait for a quota look at it again.
const quotaCheckEvery = 5 * time.Second

// nextAllowedTask is like nextDeadLetterTask, but first waits for the worker's quota. It waits only
// once, so that the worker's producers cannot hold dead letters back forever.
func (g *group) nextAllowedTask(q *queue) *deadLetterTask {
	task := g.nextDeadLetterTask(q)
	if task == nil || !task.settings.WritesDeadLetters {
		return task
	}
	wait := g.d.chargeLetters(task.worker, 0)
	// The quota may be raised in the meantime, or another user's worker may take over.
	for ; wait > 0; wait = min(wait-quotaCheckEvery, g.d.chargeLetters(task.worker, 0)) {
		if !g.d.sleep(min(wait, quotaCheckEvery)) {
			return nil
		}
		if task = g.nextDeadLetterTask(q); task == nil { // Another broker may lead the partition by now.
			return nil
		}
	}
	return task
}

// nextDeadLetterTask returns the next records to dead-letter, or nil if the goroutine should exit.
// It waits until the coordinator has stored the records as dead, because a crash could otherwise
// redeliver a record that already has a dead letter. If that wait fails, the task is empty.
func (g *group) nextDeadLetterTask(q *queue) *deadLetterTask {
	g.mu.Lock()
	defer g.unlock()
	at := g.d.now()
	if g.refreshLocked(q, at) != nil || !q.ledger.HasDead() ||
		len(q.sessions) == 0 && q.deadLettersStalled {
		q.isDeadLettering = false
		g.reconcileLocked(q, at)
		return nil
	}
	task := &deadLetterTask{g: g, q: q, settings: q.settings, dead: q.ledger.Dead(lettersMax)}
	task.worker, task.reasons = q.worker, reasons{g: g, q: q}
	change := changeRef{q, q.targetSerial()}
	g.reconcileLocked(q, at)
	g.awaitLocked(g.d.ctx, func() bool {
		return !change.isPending()
	})
	if q.durableSerial < change.serial {
		task.dead = nil
	}
	return task
}

// write writes dead letters for a prefix of the task's records and returns their number. If the
// topic rejects a batch for its headers, write halves the batch until it has isolated the offending
// record. That dead letter only points to the original record, so that it does not block the later
// ones.
func (t *deadLetterTask) write() (written int, err error) {
	omitted := ""
	if len(t.dead) == 0 {
		return 0, nil
	}
	if !t.settings.CopiesRecord {
		omitted = omittedByConfig
	}
	// Nobody has vouched for the readers of an automatic topic, which may belong to another team.
	if may := t.g.d.o.MayRead; t.settings.IsAutomatic && may != nil &&
		!may(t.worker, t.settings.DeadLetterTopic) {
		if t.worker == "" && omitted == "" {
			return 0, errUnknownWorker
		}
		omitted = omittedPrivate
	}
	for n := len(t.dead); n > 0; n = written / 2 {
		if written, err = t.writeBatch(t.dead[:n], omitted); err == nil {
			return written, nil
		} else if !errors.Is(err, ErrLetterRejected) {
			return 0, err
		}
	}
	rejection := err
	if _, err = t.writeBatch(t.dead[:1], cmp.Or(omitted, omittedRejected)); err != nil {
		return 0, err
	}
	t.g.d.o.Logger.Warn("the dead-letter topic rejected the record; wrote a dead letter without the "+
		"original record", zap.String("group", t.g.id),
		zap.String("topic", t.q.log.Topic()), zap.Int32("partition", t.q.partition.Index),
		zap.Int64("offset", int64(t.dead[0].Offset)), zap.Error(rejection))
	return 1, nil
}

// writeBatch writes one batch of dead letters and returns how many it contained, even if the append
// fails. If omitted is not empty, it gives the reason for leaving out the original records.
func (t *deadLetterTask) writeBatch(dead []ledger.Dead, omitted string) (tried int, err error) {
	now := t.g.d.now().Now
	w := letterBuilder{
		deadLetterTask: t, dead: dead, now: now,
		builder: batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer()),
	}
	for w.canAdd() {
		if omitted != "" {
			w.add(deadletter.Job{}, omitted)
		} else if err := w.copyRecords(); asRemote(err) != nil && w.builder.Count() > 0 {
			break // The next batch continues here.
		} else if err != nil {
			return 0, err
		}
	}
	built, err := deadletter.Pack(w.builder)
	if err = errors.Join(w.err, err); err != nil {
		return 0, err
	}
	d := t.g.d
	err = d.o.Host.WriteDeadLetters(d.ctx, &t.settings, t.worker, t.q.partition, built)
	if err == nil {
		d.chargeLetters(t.worker, len(built))
	}
	return w.builder.Count(), err
}

// letterBuilder builds one batch of dead letters.
type letterBuilder struct {
	*deadLetterTask
	dead    []ledger.Dead // records not yet added to the batch
	now     batch.UnixMs
	builder *batch.Builder
	buffer  []byte
	err     error
}

func (w *letterBuilder) canAdd() bool {
	return len(w.dead) > 0 && w.builder.Len() < letterBytesMax && w.err == nil
}

// copyRecords reads the log batch that contains the next dead record, and adds dead letters for the
// dead records in that batch.
func (w *letterBuilder) copyRecords() (err error) {
	first, left := w.dead[0].Offset, len(w.dead)
	// A limit of one byte reads exactly one batch.
	err = w.g.d.AwaitRead(w.g.d.ctx, func() (err error) {
		w.buffer, _, err = w.q.log.Read(w.buffer[:0], first, 1, false)
		return err
	})
	if err != nil && first >= w.q.log.Start() {
		return err
	}
	for b := range Batches(w.buffer) {
		if err := EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if w.canAdd() && w.dead[0].Offset == offset {
				w.add(deadletter.JobOf(b, r), "")
			}
		}); err != nil {
			return err
		}
	}
	if len(w.dead) == left {
		w.add(deadletter.Job{}, omittedDeleted)
	}
	return nil
}

func (w *letterBuilder) add(j deadletter.Job, omitted string) {
	d, p := w.dead[0], w.q.partition
	l := deadletter.Letter{
		Group: w.g.id, Topic: w.q.log.Topic(), Partition: p.Index, Offset: d.Offset, Count: d.Count,
		Message: deadletter.Exhausted, Omitted: omitted, TopicID: deadletter.TopicID(p.Topic),
		Baseline: entry.Later(w.q.baseline, w.spared[d.Offset]),
	}
	if omitted != omittedPrivate { // A reason often quotes its job.
		l.Reason, _ = w.reasons.of(w.g.d.ctx, d.Offset, d.Count)
	}
	if d.Phase == share.Rejected {
		l.Message = deadletter.Rejected
	}
	id := deadletter.ID(w.q.stateEpoch, d.Offset)
	w.err = w.builder.Append(l.Fields(&j, id, w.now))
	w.dead = w.dead[1:]
}

// CountDeadAsDropped counts dead jobs that can no longer be redriven as dropped.
func (d *Dispatcher) CountDeadAsDropped(
	ctx context.Context, groupID string, p share.Partition, offsets []batch.Offset,
	why share.DropReason,
) error {
	isCounted := false // The command may be repeated after the count was stored.
	return d.command(ctx, groupID, p, func(_ *group, q *queue) error {
		if !isCounted {
			q.ledger.CountDeadAsDropped(offsets, why, d.now())
		}
		isCounted = true
		return nil
	})
}
