package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file says what has happened to a job. The coordinator's state shows whether the job is
// finished, and the events in its partition show how.

// Fate is the state or the outcome of a job. The texts cross RPCs, and are part of the HTTP API.
type Fate string

// The fates.
const (
	FateReady     Fate = "ready"
	FateRunning   Fate = "running"
	FateRetrying  Fate = "retrying"
	FateBlocked   Fate = "blocked"
	FateDead      Fate = "dead"
	FateCompleted Fate = "completed"
	FateDropped   Fate = "dropped"
	// FateNotRead means that the group started after the job.
	FateNotRead Fate = "not_read"
	// FateUnknown means that the group is past the job, and that no outcome is stored. The group was
	// reset, a crash has lost the event, or the event is too old.
	FateUnknown Fate = "unknown"
)

// FailuresMax bounds JobHistory.Failures.
const FailuresMax = 32

// JobHistory is what one share group has done with one record.
type JobHistory struct {
	Offset batch.Offset `json:"Offset"`
	State  Fate         `json:"State"`
	// Why is the share.DropReason of a dropped or dead job.
	Why string       `json:"Why"`
	At  clock.UnixMs `json:"At"` // of the outcome, or 0
	// Attempts includes a running or successful attempt.
	Attempts    int16        `json:"Attempts"`
	NextAttempt clock.UnixMs `json:"NextAttempt"` // set for FateRetrying
	// IsCancelled means that the running job is not retried.
	IsCancelled bool `json:"IsCancelled"`
	// CancelledAs is the state in which a cancellation found the job that it has dropped.
	CancelledAs Fate `json:"CancelledAs,omitempty"`
	// MayLackEvents means that a limit has cost events of this job or of its neighbours.
	MayLackEvents bool `json:"MayLackEvents,omitempty"`
	// IsBeforeReset means that the group's offsets were reset after the outcome.
	IsBeforeReset bool `json:"IsBeforeReset"`
	// DeadLetterTopic is set once the dead letter is written.
	DeadLetterTopic string `json:"DeadLetterTopic"`
	// RedrivenAt is set if the dead job was sent again. RedrivenTo is then the offset of the copy, or
	// 0 if that is unknown.
	RedrivenAt clock.UnixMs `json:"RedrivenAt"`
	RedrivenTo batch.Offset `json:"RedrivenTo"`
	// Failures lists the latest failed attempts, oldest first. OmittedFailures counts earlier ones.
	Failures        []FailedAttempt `json:"Failures"`
	OmittedFailures int             `json:"OmittedFailures"`
}

// FailedAttempt describes one failure of a job.
type FailedAttempt struct {
	Attempt int16        `json:"Attempt"`
	At      clock.UnixMs `json:"At"`
	// Cause is released, rejected, lock_expired or worker_lost. A dead letter may leave it unknown.
	Cause  string `json:"Cause"`
	Reason string `json:"Reason"` // the worker's text, if it has sent one
}

// causes has the texts of FailedAttempt.Cause, which are part of the HTTP API.
var causes = map[ledger.EventKind]string{
	ledger.EventReleased: "released", ledger.EventRejected: "rejected",
	ledger.EventLockExpired: "lock_expired", ledger.EventWorkerLost: "worker_lost",
}

// StoredJob is what a group's coordinator knows of a job.
type StoredJob struct {
	Group      []byte      `json:"Group"`
	StateEpoch share.Token `json:"StateEpoch"`
	Job        JobHistory  `json:"Job"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
}

// StoredJobOf looks a job up in a stored state. A finished job has FateUnknown.
func StoredJobOf(group string, p *share.Progress, offset batch.Offset, now clock.UnixMs) StoredJob {
	j, t := JobHistory{Offset: offset, State: FateUnknown}, &p.Totals
	// The state and the totals account for each offset since the group's start. After a reset to an
	// earlier offset they count some twice, which only makes the start seem earlier.
	passed := t.Accepted + t.DeadLettered + t.Dropped + t.Skipped + p.State.Len()
	if offset >= p.State.Next {
		j.State = FateReady
	} else if passed >= 0 && offset < p.State.Next-batch.Offset(passed) {
		j.State = FateNotRead
	}
	for span := range p.State.Between(offset, offset+1) {
		j.State, j.Attempts = FateReady, span.Count
		switch {
		case span.Phase == share.Acquired:
			j.State, j.IsCancelled = FateRunning, span.Due&share.FlagCancelled != 0
		case span.IsUnread():
		case span.Phase == share.Blocked:
			j.State = FateBlocked
		case span.Phase.IsDead():
			j.State, j.Why = FateDead, ledger.ReasonOf(span.Phase).String()
		case span.Due > now:
			j.State, j.NextAttempt = FateRetrying, span.Due
		}
	}
	return StoredJob{[]byte(group), p.StateEpoch, j, p.Baseline}
}

func (s *StoredJob) isPassed() bool {
	return s.Job.State == FateUnknown || s.Job.State == FateNotRead
}

// with returns the job's history, given its events in this group.
func (s *StoredJob) with(events []event) JobHistory {
	j, hasRunAgain, spansReset := s.Job, false, false
	var outcome, redrive, attempt *event
	for i := range events {
		switch e := &events[i]; {
		case e.Kind == ledger.EventRedriven:
			if redrive == nil || e.Copy != 0 {
				redrive = e
			}
		case e.Kind.IsOfAttempt():
			spansReset = spansReset || attempt != nil && attempt.stateEpoch != e.stateEpoch
			attempt, hasRunAgain = e, hasRunAgain || e.stateEpoch == s.StateEpoch
			j.addFailure(e)
		case outcome == nil || e.stateEpoch == s.StateEpoch ||
			outcome.stateEpoch != s.StateEpoch && e.At >= outcome.At:
			outcome = e
		}
	}
	if s.isPassed() && outcome != nil && (outcome.stateEpoch == s.StateEpoch || !hasRunAgain) {
		j.setOutcome(&outcome.Event)
		j.IsBeforeReset = outcome.stateEpoch != s.StateEpoch
	}
	// A crash may have lost the event of the dead letter, but a redrive shows that there was one.
	// If the job ran on both sides of a reset, that letter may be from the earlier run.
	if j.State == FateUnknown && outcome == nil && redrive != nil && !spansReset &&
		(attempt == nil || attempt.At <= redrive.At) {
		j.State, j.IsBeforeReset = FateDead, attempt != nil && !hasRunAgain
	}
	if n := len(j.Failures); n > 0 && s.isPassed() {
		j.Attempts = cmp.Or(j.Attempts, j.Failures[n-1].Attempt)
	}
	if j.State == FateDead && redrive != nil {
		j.RedrivenAt, j.RedrivenTo = redrive.At, redrive.Copy
	}
	j.OmittedFailures = max(len(j.Failures)-FailuresMax, 0)
	j.Failures = j.Failures[j.OmittedFailures:]
	return j
}

func (j *JobHistory) addFailure(e *event) {
	f := FailedAttempt{e.Attempt, e.At, causes[e.Kind], e.Text}
	if f.Cause != "" && !slices.ContainsFunc(j.Failures, func(old FailedAttempt) bool {
		return old.Attempt == f.Attempt && old.At == f.At
	}) {
		j.Failures = append(j.Failures, f)
	}
}

func (j *JobHistory) setOutcome(e *ledger.Event) {
	j.At, j.Attempts = e.At, e.Attempt
	switch e.Kind {
	case ledger.EventAccepted:
		j.State = FateCompleted
	case ledger.EventDeadLettered:
		j.State, j.Why, j.DeadLetterTopic = FateDead, e.Why.String(), e.Text
	default:
		j.State, j.Why, j.CancelledAs = FateDropped, e.Why.String(), Fate(e.Text)
	}
}

// JobHistories completes what the coordinators know of some jobs of a partition that this broker
// leads. It opens no queue and stores nothing. It reads least if the jobs are in offset order.
func (d *Dispatcher) JobHistories(
	ctx context.Context, p share.Partition, jobs []StoredJob,
) ([]JobHistory, error) {
	log, err := d.o.Host.Open(p)
	if err != nil {
		return nil, err
	}
	for i := range jobs {
		if jobs[i].isPassed() {
			d.awaitEvent(ctx, string(jobs[i].Group), p, jobs[i].Job.Offset)
		}
	}
	d.journal.hurry(p) // A crash should not take back what a user has seen.
	var block []event
	isCut := false
	all := make([]JobHistory, len(jobs))
	for i := range jobs {
		offset, group := jobs[i].Job.Offset, digestOf(string(jobs[i].Group))
		if i == 0 || outcomesKey(offset) != outcomesKey(jobs[i-1].Job.Offset) {
			if block, isCut, err = d.blockEvents(ctx, p, log, offset); err != nil {
				return nil, err
			}
		}
		var own []event
		for _, e := range block {
			if e.group == group && e.covers(offset) && !isTruncated(log, e.leaderEpoch, offset) {
				own = append(own, e)
			}
		}
		all[i] = jobs[i].with(own)
		if j := &all[i]; j.RedrivenAt != 0 && j.DeadLetterTopic == "" { // Its ACLs guard the reasons.
			j.DeadLetterTopic = log.Settings(string(jobs[i].Group)).DeadLetterTopic
		}
		all[i].MayLackEvents = isCut || d.journal.mayHaveLost(p, offset)
	}
	return all, log.Check()
}

// blockEvents returns the events of all keys that an offset has. If isCut is set, the oldest are
// left out.
func (d *Dispatcher) blockEvents(
	ctx context.Context, p share.Partition, log Log, offset batch.Offset,
) (all []event, isCut bool, _ error) {
	for _, key := range [...]int64{attemptsKey(offset), outcomesKey(offset), retentionKey(offset)} {
		events, isKeyCut, err := d.events(ctx, p, log, key)
		if err != nil {
			return nil, false, fmt.Errorf("read the events of offset %d of %s-%d: %w", offset,
				log.Topic(), p.Index, err)
		}
		all, isCut = append(all, events...), isCut || isKeyCut
	}
	return all, isCut, nil
}

// isTruncated reports whether the log has lost the record that an offset had in a leader epoch. The
// events of that epoch are then about another record.
func isTruncated(log Log, epoch batch.LeaderEpoch, offset batch.Offset) bool {
	return epoch < log.LeaderEpoch() && offset >= max(log.EpochEnd(epoch), log.Start())
}

// awaitEvent waits for the response to a change that the coordinator may have stored already.
func (d *Dispatcher) awaitEvent(
	ctx context.Context, groupID string, p share.Partition, offset batch.Offset,
) {
	g := d.lock(groupID)
	if g == nil {
		return
	}
	defer g.unlock()
	if q := g.mu.queues[p]; q != nil && q.ledger != nil {
		g.awaitLocked(ctx, func() bool { return q.dropErr != nil || !q.ledger.HasEventInFlight(offset) })
	}
}

// RecordRedrives adds events of the kind ledger.EventRedriven to the history of a partition that
// this broker leads. It does not block.
func (d *Dispatcher) RecordRedrives(groupID string, p share.Partition, events []ledger.Event) {
	if log, err := d.o.Host.Open(p); err == nil {
		by := author{group: digestOf(groupID), leaderEpoch: log.LeaderEpoch()}
		d.record(groupID, p, log, by, events)
	}
}

// reasons reads why the attempts of a queue's jobs have failed. It reads least if the offsets
// ascend.
type reasons struct {
	g *group
	q *queue

	key    int64 // of events; no key of attempts is 0
	events []event
	err    error // after a failed read, which may have taken long, only the memory is searched
}

// of returns the worker's reason for a failed attempt and its time, or zero values. It blocks on
// the disk. Reasons are diagnostics, so a failed read stops neither a list nor a dead letter.
func (r *reasons) of(
	ctx context.Context, offset batch.Offset, attempt int16,
) (reason string, at clock.UnixMs) {
	switch key := attemptsKey(offset); {
	case key == r.key:
	case r.err != nil:
		r.key, r.events = key, r.g.d.journal.unwritten(r.q.partition, key)
	default:
		r.key = key
		r.events, _, r.err = r.g.d.events(ctx, r.q.partition, r.q.log, key)
		if r.err != nil && ctx.Err() == nil && r.q.log.Check() == nil {
			r.g.logger(r.q).Warn("cannot read why jobs have failed", zap.Error(r.err))
		}
	}
	for i := len(r.events) - 1; i >= 0; i-- {
		e := &r.events[i]
		if e.covers(offset) && e.stateEpoch == r.q.stateEpoch && e.Attempt == attempt {
			return e.Text, e.At
		}
	}
	return "", 0
}
