package ledger

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file lets operators inspect and control records.

// JobState is the state of an unfinished record as users see it. The texts are part of the HTTP
// API.
type JobState string

// The states.
const (
	JobReady    JobState = "ready"
	JobAcquired JobState = "acquired"
	JobWaiting  JobState = "waiting" // for the end of its retry backoff
	JobBlocked  JobState = "blocked" // behind an earlier job with the same key
	JobDead     JobState = "dead"    // its dead letter has not been written yet
)

// Jobs describes consecutive unfinished records that have the same state.
type Jobs struct {
	First, Last batch.Offset
	State       JobState
	Attempts    int16        // includes a running attempt
	NextAttempt clock.UnixMs // for JobWaiting
	// For JobAcquired, Owner holds the lock for another LockLeft.
	Owner    Owner
	LockLeft time.Duration
	// IsCancelled means that the acquired job is not retried if this attempt fails.
	IsCancelled bool
	SparedBelow batch.Offset // see share.Span
}

// Next returns the first offset that the ledger has not read. Later records are ready, unless they
// turn out to be blocked, or have been dropped below the Horizon.
func (l *Ledger) Next() batch.Offset { return l.next }

// Jobs yields the unfinished records from first up to end, and the unread offsets below the
// Horizon. The ledger must not change meanwhile.
func (l *Ledger) Jobs(first, end batch.Offset, at Moment) iter.Seq[Jobs] {
	return func(yield func(Jobs) bool) {
		for span, e := range l.unfinished(first, end) {
			j := Jobs{First: span.First, Last: span.Last, State: JobReady, Attempts: span.Count}
			j.SparedBelow = span.SparedBelow
			switch {
			case span.Phase == share.Acquired:
				j.State, j.Owner, j.IsCancelled = JobAcquired, e.owner, e.isCancelled
				j.LockLeft = l.rules.Lock
				if e.until != never {
					j.LockLeft = time.Duration(e.until) - at.Running
				}
			case span.Phase == share.Blocked:
				j.State = JobBlocked
			case span.Phase.IsDead():
				j.State = JobDead
			case span.Due > at.Now:
				j.State, j.NextAttempt = JobWaiting, span.Due
			}
			if !yield(j) {
				return
			}
		}
		for span := range l.unreadIn(first, min(end, l.Horizon())) {
			if !yield(Jobs{First: span.First, Last: span.Last, State: JobReady}) {
				return
			}
		}
	}
}

// loadJob returns the entry of a record below Next that awaits a delivery. If it returns an error,
// the ledger is unchanged.
func (l *Ledger) loadJob(offset batch.Offset, mayBeBlocked bool) (*entry, error) {
	phase := share.Done
	for span := range l.unfinished(offset, offset+1) {
		phase = span.Phase
	}
	switch {
	case phase == share.Done:
		return nil, fmt.Errorf("%w: offset %d is finished", ErrUnknownJob, offset)
	case phase == share.Acquired:
		return nil, fmt.Errorf("%w: a worker holds offset %d; try again when its attempt has ended",
			ErrJobState, offset)
	case phase.IsDead():
		return nil, fmt.Errorf("%w: offset %d has failed, and its dead letter is being written",
			ErrJobState, offset)
	case phase == share.Blocked && !mayBeBlocked:
		return nil, fmt.Errorf("%w: offset %d waits for an earlier job with the same key; retry or "+
			"drop that job", ErrJobState, offset)
	}
	l.load(l.parked.Select([]batch.Offset{offset}))
	return l.entryAt(offset), nil
}

// Retry ends the backoff of a record below Next.
func (l *Ledger) Retry(offset batch.Offset) error {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	e, err := l.loadJob(offset, false)
	if err == nil {
		l.move(e, e.phase, 0)
	}
	return err
}

// Drop finishes a record below Next without delivering it.
func (l *Ledger) Drop(offset batch.Offset, at Moment) error {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	e, err := l.loadJob(offset, true)
	if err == nil {
		l.drop(e, share.DropOperator, at)
	}
	return err
}

// Changed counts the records that RetryAll or DropAll has changed.
type Changed struct {
	Jobs int `json:"Jobs"`
	// Running records are held by a worker. They are dropped if that attempt fails.
	Running int `json:"Running"`
}

// RetryAll ends the backoffs of the records at ascending offsets. It skips all other records.
func (l *Ledger) RetryAll(offsets []batch.Offset, at Moment) (c Changed) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	parked := slices.DeleteFunc(l.parked.Select(offsets),
		func(s share.Span) bool { return !s.Phase.AwaitsRetry() || s.Due <= at.Now })
	for _, offset := range offsets {
		if e := l.entryAt(offset); e != nil && e.phase.AwaitsRetry() && e.until > int64(at.Now) {
			l.move(e, e.phase, 0)
			c.Jobs++
		}
	}
	// These stay parked until they are needed, so that a million of them take no more memory.
	var due share.Builder
	for _, span := range parked {
		span.Due, c.Jobs = at.Now, c.Jobs+int(span.Last-span.First)+1
		due.Add(span)
		l.isDirty, l.needsSnapshot = true, true
	}
	l.setParked(l.parked.With(due.State(l.next)))
	return c
}

// DropAll finishes the records at ascending offsets without delivering them. It skips the records
// that are finished or dead, and those that a worker holds unless marksRunning is set.
func (l *Ledger) DropAll(offsets []batch.Offset, marksRunning bool, at Moment) Changed {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	return l.dropAll(offsets, nil, marksRunning, share.DropOperator, at)
}

func (l *Ledger) dropAll(
	offsets []batch.Offset, states map[batch.Offset]JobState, marksRunning bool,
	why share.DropReason, at Moment,
) (c Changed) {
	l.load(slices.DeleteFunc(l.parked.Select(offsets),
		func(s share.Span) bool { return s.Phase.IsDead() }))
	for _, offset := range offsets {
		switch e := l.entryAt(offset); {
		case e == nil || e.phase.IsDead():
		case e.phase != share.Acquired:
			l.dropFrom(states[offset], e, why, at)
			c.Jobs++
		case marksRunning:
			if l.rules.IsUnique {
				l.freeID(offset)
			}
			e.isCancelled, e.isDirty, l.isDirty = true, true, true
			c.Running++
		}
	}
	return c
}

// CanReach reports whether the ledger has room for all records up to offset, and could still
// deliver new records then.
func (l *Ledger) CanReach(offset batch.Offset) bool {
	return offset-l.next < batch.Offset(l.room()-l.rules.LocksMax)
}

// Reach moves Next over the records of an offer, up to and including last, without delivering them.
// They become ready or blocked. It stops early if the offer is outdated or the index is incomplete.
func (l *Ledger) Reach(o Offer, last batch.Offset, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	if o.Inspection != l.Inspection() || o.From > l.next {
		return
	}
	var passed share.Builder
	defer func() {
		l.setParked(l.parked.With(passed.State(l.next)))
		l.isDirty = true
	}()
	l.sampleAge(at)
	tags := tagCursor(o.Tags)
	for _, run := range o.Runs {
		for l.skip(l.next, min(run.First, last+1), at); l.next <= min(run.Last, last); {
			offset, tag := l.next, tags.at(l.next)
			phase, ok := l.admit(tag, at)
			if !ok {
				return
			}
			span := share.Span{First: offset, Last: offset, Phase: phase}
			passed.Add(span)
			if phase != share.Done {
				l.enter(offset, &span, tag)
			}
		}
	}
	l.skip(l.next, min(o.End, last+1), at)
}
