package partition

import (
	"cmp"
	"context"
	"math/bits"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/run"
)

// Runs makes all changes of the runs whose home is one partition of a workflow queue, and reads
// them. Package run has the rules. It is safe for concurrent use.
type Runs struct {
	p *Partition
	// readyIn is 1 plus the leader epoch in which the index is known to have the earlier epochs.
	readyIn atomic.Int64
	// Turns counts the wake-ups, LostCommits the refused commits, Repairs the turns that the sweep has
	// begun, and LateSignals the forwarded signals for runs that had ended.
	Turns, LostCommits, Repairs, LateSignals atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.Runs]
		facts  unappliedFacts
		recent run.Recent
		// waiters is by run. The limits on polls and on RPCs bound it.
		waiters map[string][]task.Signal
	}
}

// Runs returns the runs of a partition of a workflow queue.
func (p *Partition) Runs() *Runs {
	if p.runs.Load() == nil {
		p.runs.CompareAndSwap(nil, &Runs{p: p})
	}
	return p.runs.Load()
}

// enter returns the leadership in which the index and mu.facts together have all facts.
func (r *Runs) enter(ctx context.Context) (Leadership, error) {
	p := r.p
	l := p.InEpoch(p.LeaderEpoch())
	if err := l.Check(); err != nil || r.readyIn.Load() == 1+int64(l.epoch) {
		return l, err
	}
	s, err := p.ensureStaging()
	if err == nil {
		err = p.AwaitSchedule(ctx)
	}
	if err == nil {
		err = r.awaitIndexed(ctx, l, s.log.End())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err = cmp.Or(err, l.Check()); err == nil && r.readyIn.Load() != 1+int64(l.epoch) {
		r.mu.facts, r.mu.recent = unappliedFacts{index: s.schedule}, run.Recent{}
		r.readyIn.Store(1 + int64(l.epoch))
	}
	return l, err
}

// awaitCommitted waits until the staging log is committed up to end.
func (r *Runs) awaitCommitted(ctx context.Context, l Leadership, end batch.Offset) error {
	p := r.p
	isCommitted := func() bool { return p.hw[progress.Staging].Load() >= int64(end) }
	if !isCommitted() {
		p.commitNotes() // They may be all that is uncommitted below end.
		if ok, err := p.await(ctx.Done(), isCommitted); !ok {
			return cmp.Or(err, p.interruptedError(ctx))
		}
	}
	return l.Check()
}

// awaitIndexed waits until the index has the staging log up to end.
func (r *Runs) awaitIndexed(ctx context.Context, l Leadership, end batch.Offset) error {
	isApplied := func() bool { _, applied := r.p.Schedule().Progress(); return applied >= end }
	if isApplied() {
		return nil
	}
	err := r.awaitCommitted(ctx, l, end)
	if err == nil {
		err = r.p.UpdateIndex(ctx, "")
	}
	if err == nil && !isApplied() { // The schedule does not lead yet, or no longer.
		err = r.p.notLeader()
	}
	return err
}

// Do applies requests in their order. It returns when they are committed, and the wake-ups that are
// due at once are delivered, unless the runs stand still. After an error they may still take
// effect.
func (r *Runs) Do(ctx context.Context, requests []run.Request) (all []run.Result, _ error) {
	for len(all) < len(requests) { // Each batch applies a request, or forgets values.
		results, err := r.doSome(ctx, requests[len(all):])
		if err != nil {
			return nil, err
		}
		all = append(all, results...)
	}
	return all, nil
}

// doSome applies the first requests as one batch.
func (r *Runs) doSome(ctx context.Context, requests []run.Request) ([]run.Result, error) {
	p := r.p
	l, err := r.enter(ctx)
	if err == nil {
		err = r.admit(ctx)
	}
	if err != nil {
		return nil, err
	}
	d, err := r.decide(l, requests)
	if err != nil {
		return nil, err
	}
	r.count(requests, d.results)
	if d.isAppended {
		p.notifyAppended(progress.Staging, d.reached)
	}
	if d.ack == nil { // The results may rest on uncommitted batches, or on a successor's absence.
		return d.results, cmp.Or(r.awaitCommitted(ctx, l, d.end), l.Confirm(ctx))
	}
	select {
	case <-d.ack.Done():
		_, err = d.ack.Result()
	case <-ctx.Done():
		err = ctx.Err()
	}
	return d.results, err
}

// admit applies the limits of a produced batch.
func (r *Runs) admit(ctx context.Context) error {
	p := r.p
	if err := p.node.Committer.Admit(); err != nil {
		return p.appendError(err)
	}
	if p.isReplica() {
		if err := cmp.Or(p.checkInSync(p.config.Load()), p.group().AwaitRoom(ctx)); err != nil {
			return err
		}
	}
	if s := p.Schedule(); s.IsIndexBehind() {
		return s.AwaitIndex(ctx)
	}
	return nil
}

// decided is the result of decide. Without an ack, it rests on the log up to end.
type decided struct {
	results    []run.Result
	isAppended bool
	ack        *progress.Ack
	reached    []progress.QueuedAck
	end        batch.Offset
}

func (r *Runs) decide(l Leadership, requests []run.Request) (d decided, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, cfg, facts := r.p, r.p.config.Load(), &r.mu.facts
	now, clockEpoch := p.node.Clock.Stamp()
	if clockEpoch != 0 || p.checkRunTime(true) != nil { // Even a result depends on the time.
		return d, errDistrusted
	}
	var heldAt clock.UnixMs
	if p.isHeld() {
		heldAt = p.nowFor(cfg.RunRetentionMs)
	}
	// Each change moves the log's end, and a lost one is followed by a new epoch. No stamp is zero.
	stamp := p.nextPosition()
	stamp.Offset++
	facts.trim()
	results, change, err := run.Decide(facts, requests, run.Context{
		Now: now, Stamp: run.Stamp(stamp), Partition: p.index, RetentionMs: cfg.RunRetentionMs,
		MaxDelayMs: cfg.ScheduleMaxDelayMs, Room: cfg.ScheduleMaxPending - facts.index.Pending(),
		HeldAt: heldAt, Recent: &r.mu.recent,
	})
	if err != nil {
		return d, cmp.Or(l.Check(), p.readError(err))
	}
	d.results, d.end = results, facts.end()
	if change.IsEmpty() {
		return d, nil
	}
	if err := p.checkRunChange(run.AreStops(requests)); err != nil {
		return d, err
	}
	if err := r.appendLocked(l, &change, now, &d); err != nil {
		return d, err
	}
	facts.add(d.end, change.Facts)
	r.mu.recent.Note(&change, d.end)
	r.wakeLocked(change.Ended)
	r.Turns.Add(int64(len(change.WakeUps)))
	r.Repairs.Add(int64(change.Repairs))
	return d, nil
}

func (r *Runs) appendLocked(l Leadership, c *run.Change, now clock.UnixMs, d *decided) error {
	p := r.p
	b, info, err := c.Build(now)
	if err != nil {
		return err
	}
	if p.hasRoom() { // Otherwise an ack would wait for space, because deliveries do.
		d.ack = progress.NewAck(progress.AppendResult{})
	}
	d.end, d.reached, err = p.appendOwn(b, ownAppend{
		kind: progress.Staging, waits: true, warms: true,
		before: func() error { return p.checkLeader(l.epoch) },
		onAppended: func(_, end batch.Offset) {
			p.fenceLocked(end, &info)
			p.trackDueLocked(end, &info, &appendState{})
			if d.ack != nil {
				p.queueAckLocked(progress.Staging,
					progress.QueuedAck{WaitOffset: end, DueNow: info.DueNow > 0, Ack: d.ack})
			}
		},
	})
	d.isAppended = err == nil
	return err
}

// count also reports the forwarded signals without an effect, of which no producer is told.
func (r *Runs) count(requests []run.Request, results []run.Result) {
	late := 0
	for i, result := range results {
		switch q := &requests[i]; {
		case q.Op == run.OpCommit && result.Outcome == run.Lost:
			r.LostCommits.Add(1)
		case q.Op == run.OpSignal && q.Source != nil &&
			(result.Outcome == run.Ended || result.Outcome == run.Unknown):
			late++
		case q.Source != nil && result.Outcome == run.Invalid:
			r.p.Logger().Error("an acknowledged request has no effect", zap.String("cause", result.Detail))
		}
	}
	total := uint64(r.LateSignals.Add(int64(late)))
	if hasDoubled := bits.Len64(total) > bits.Len64(total-uint64(late)); hasDoubled {
		r.p.Logger().Warn("signals have come after the end of their runs, and have no effect",
			zap.Uint64("signals", total))
	}
}
