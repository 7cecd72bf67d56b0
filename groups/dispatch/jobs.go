package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file serves the commands for jobs, at the partition's leader. A command opens the
// queue even if the group has no members. It returns only after the group coordinator has stored
// its change, or has confirmed that this broker's view was current.

const (
	// keptFor is how long a queue without sessions stays after a command, so that a series of commands
	// claims the partition only once.
	keptFor = time.Minute
	// commandTries bounds how often a command starts again because its queue was outdated.
	commandTries = 3
	// jobsExaminedMax bounds the spans that one call of Jobs looks at, because it holds group.mu.
	jobsExaminedMax = 200_000
)

// Job describes an unfinished record below JobPage.Undelivered.
type Job struct {
	Offset      batch.Offset    `json:"Offset"`
	State       ledger.JobState `json:"State"`
	Attempts    int16           `json:"Attempts"`    // includes a running attempt
	NextAttempt clock.UnixMs    `json:"NextAttempt"` // set for a waiting job
	// For an acquired job, Member holds the lock until LockEnd. Member is empty if the worker is gone
	// and the lock stays until it expires.
	Member  string       `json:"Member"`
	LockEnd clock.UnixMs `json:"LockEnd"`
	// Failure is the worker's reason for the last failed attempt, if it has sent one.
	Failure string `json:"Failure"`
	// FailedAt is the time of that failure, or 0 if it has left no event.
	FailedAt clock.UnixMs `json:"FailedAt,omitempty"`
	// SparedBelow is share.Span.SparedBelow. Only the leader needs it.
	SparedBelow batch.Offset `json:"-"`
}

// JobQuery selects up to Limit jobs from offset From on. Empty States selects all states.
type JobQuery struct {
	From   batch.Offset      `json:"From"`
	States []ledger.JobState `json:"States"`
	Limit  int               `json:"Limit"`
	// Only, unless it is nil, has the ascending offsets from From on that can be selected.
	Only []batch.Offset `json:"-"`
}

// JobPage is the result of Jobs.
type JobPage struct {
	Jobs []Job `json:"Jobs"`
	// Next is the offset at which to continue. It may be below Undelivered although Jobs is not full.
	Next batch.Offset `json:"Next"`
	// The group has not looked at the records from Undelivered up to End yet. They count as ready.
	Undelivered batch.Offset `json:"Undelivered"`
	End         batch.Offset `json:"End"`
	// It has not read the listed offsets from Unread on either, so some of them may not be jobs.
	Unread batch.Offset `json:"Unread"`
}

// Jobs lists the unfinished records that the group has looked at, in offset order.
func (d *Dispatcher) Jobs(
	ctx context.Context, groupID string, p share.Partition, query JobQuery,
) (page JobPage, err error) {
	var failed reasons
	err = d.command(ctx, groupID, p, func(g *group, q *queue) error {
		page, failed = g.jobsLocked(q, query), reasons{g: g, q: q}
		return nil
	})
	for i := 0; i < len(page.Jobs) && err == nil; i++ {
		if j := &page.Jobs[i]; j.State == ledger.JobAcquired {
			j.Failure, j.FailedAt = failed.of(ctx, j.Offset, j.Attempts-1)
		} else if j.State != ledger.JobBlocked {
			j.Failure, j.FailedAt = failed.of(ctx, j.Offset, j.Attempts)
		}
	}
	return page, err
}

// in yields the jobs at the selected offsets.
func (query *JobQuery) in(l *ledger.Ledger, at ledger.Moment) iter.Seq[ledger.Jobs] {
	if query.Only == nil {
		return l.Jobs(query.From, l.Horizon(), at)
	}
	return func(yield func(ledger.Jobs) bool) {
		for _, offset := range query.Only {
			for jobs := range l.Jobs(offset, offset+1, at) {
				if !yield(jobs) {
					return
				}
			}
		}
	}
}

func (g *group) jobsLocked(q *queue, query JobQuery) JobPage {
	page := JobPage{
		Undelivered: q.ledger.Horizon(), End: q.log.End(q.settings.ReadsCommitted),
		Unread: q.ledger.Next(),
	}
	members, at, examined := map[ledger.Owner]string{}, g.d.now(), 0
	for p := range q.sessions {
		members[p.session.owner] = p.session.member
	}
	for jobs := range query.in(q.ledger, at) {
		examined, page.Next = examined+1, jobs.First
		if examined > jobsExaminedMax {
			return page
		}
		if len(query.States) > 0 && !slices.Contains(query.States, jobs.State) {
			continue
		}
		j := Job{State: jobs.State, Attempts: jobs.Attempts, NextAttempt: jobs.NextAttempt}
		j.SparedBelow = jobs.SparedBelow
		if jobs.State == ledger.JobAcquired {
			j.Member, j.LockEnd = members[jobs.Owner], at.Now+clock.UnixMs(jobs.LockLeft.Milliseconds())
		}
		for ; page.Next <= jobs.Last; page.Next++ {
			if len(page.Jobs) >= query.Limit {
				return page
			}
			j.Offset = page.Next
			page.Jobs = append(page.Jobs, j)
		}
	}
	page.Next = max(query.From, page.Undelivered)
	return page
}

// RetryJob makes a job that waits for its retry ready now. It does nothing to a ready job. Its
// errors include ledger.ErrUnknownJob and ledger.ErrJobState.
func (d *Dispatcher) RetryJob(
	ctx context.Context, groupID string, p share.Partition, offset batch.Offset,
) error {
	return d.command(ctx, groupID, p, func(g *group, q *queue) error {
		if q.ledger.IsUnread(offset) {
			return q.checkReadable(offset)
		}
		return q.ledger.Retry(offset)
	})
}

// DropJob finishes a ready, waiting or blocked job without delivering it. Its errors include
// ledger.ErrUnknownJob and ledger.ErrJobState.
func (d *Dispatcher) DropJob(
	ctx context.Context, groupID string, p share.Partition, offset batch.Offset,
) error {
	return d.command(ctx, groupID, p, func(g *group, q *queue) error {
		if err := g.reachLocked(ctx, q, offset); err != nil {
			return err
		}
		return q.ledger.Drop(offset, d.now())
	})
}

// RetryJobs ends the backoffs of the jobs at ascending offsets. It skips the other jobs.
func (d *Dispatcher) RetryJobs(
	ctx context.Context, groupID string, p share.Partition, offsets []batch.Offset,
) (c ledger.Changed, err error) {
	err = d.command(ctx, groupID, p, func(_ *group, q *queue) error {
		c = q.ledger.RetryAll(offsets, d.now())
		return nil
	})
	return c, err
}

// DropJobs drops the jobs at ascending offsets, as ledger.DropAll does. It is safe to repeat. Its
// errors include ledger.ErrJobState, after which some of the jobs may have been dropped.
func (d *Dispatcher) DropJobs(
	ctx context.Context, groupID string, p share.Partition, offsets []batch.Offset, marksRunning bool,
) (c ledger.Changed, err error) {
	err = d.command(ctx, groupID, p, func(g *group, q *queue) (err error) {
		// The tracked jobs go first, which makes room for the others in a full ledger.
		tracked, _ := slices.BinarySearch(offsets, q.ledger.Next())
		c = q.ledger.DropAll(offsets[:tracked], marksRunning, d.now())
		for rest := offsets[tracked:]; len(rest) > 0 && err == nil; {
			// A small ledger has no room for all of them at once.
			n := max(1, sort.Search(len(rest), func(i int) bool { return !q.ledger.CanReach(rest[i]) }))
			if err = g.reachLocked(ctx, q, rest[n-1]); err == nil {
				more := q.ledger.DropAll(rest[:n], marksRunning, d.now())
				c.Jobs, c.Running, rest = c.Jobs+more.Jobs, c.Running+more.Running, rest[n:]
			}
		}
		return err
	})
	return c, err
}

func (q *queue) checkReadable(offset batch.Offset) error {
	if end := q.log.End(q.settings.ReadsCommitted); offset >= end {
		return fmt.Errorf("%w: the partition's jobs end before offset %d", ledger.ErrUnknownJob, end)
	}
	return nil
}

// reachLocked makes the ledger track all records up to offset. It releases group.mu while it reads.
func (g *group) reachLocked(ctx context.Context, q *queue, offset batch.Offset) error {
	var buffer []byte
	for l := q.ledger; offset >= l.Next(); {
		if err := cmp.Or(q.checkReadable(offset), g.awaitIndexLocked(ctx, q)); err != nil {
			return err
		}
		if !l.CanReach(offset) || g.d.atMemoryLimit() {
			return fmt.Errorf("%w: %d undelivered records come before offset %d, which is too many to "+
				"keep track of; try again when the group is closer",
				ledger.ErrJobState, offset-l.Next(), offset)
		}
		r := readPlan{from: l.Next(), inspection: l.Inspection()}
		r.readsCommitted, r.end = q.settings.ReadsCommitted, q.log.End(q.settings.ReadsCommitted)
		g.unlock()
		o, err := g.awaitOffer(ctx, q, r, &buffer)
		g.mu.Lock()
		at := g.d.now()
		if err = cmp.Or(g.refreshLocked(q, at), err, ctx.Err()); err != nil {
			return err
		}
		l.Reach(o, offset, at)
	}
	return nil
}

// awaitIndexLocked waits until the ledger needs no scan. It releases group.mu meanwhile.
func (g *group) awaitIndexLocked(ctx context.Context, q *queue) error {
	for q.ledger.NeedsScan() && q.dropErr == nil && ctx.Err() == nil {
		g.reconcileLocked(q, g.d.now())
		g.awaitLocked(ctx, func() bool { return !q.ledger.NeedsScan() || q.dropErr != nil })
	}
	return cmp.Or(q.dropErr, ctx.Err())
}

// command runs f under group.mu with the loaded queue of a partition, and then waits for the
// coordinator. If another claim or a reset has outdated the queue, it starts again with a new one.
// After ErrNotStored, the change may still take effect.
func (d *Dispatcher) command(
	ctx context.Context, groupID string, p share.Partition, f func(*group, *queue) error,
) (err error) {
	for range commandTries {
		if err = d.tryCommand(ctx, groupID, p, f); !errors.Is(err, ErrFenced) {
			break
		}
	}
	return err
}

func (d *Dispatcher) tryCommand(
	ctx context.Context, groupID string, p share.Partition, f func(*group, *queue) error,
) error {
	return d.withQueue(ctx, groupID, p, func(g *group, q *queue) error {
		result := f(g, q)
		if q.dropErr != nil {
			return q.dropErr
		}
		q.wake()
		q.needsCheck = true
		g.scheduleWriteLocked(q)
		sent, serial := q.requests, q.targetSerial()
		return cmp.Or(g.awaitQueueLocked(ctx, q, func() bool {
			return q.confirmed > sent && q.durableSerial >= serial
		}), result)
	})
}

// withQueue runs f under group.mu with the loaded queue of a partition.
func (d *Dispatcher) withQueue(
	ctx context.Context, groupID string, p share.Partition, f func(*group, *queue) error,
) error {
	g := d.lock(groupID)
	if g == nil {
		return ErrFenced
	}
	defer g.unlock()
	q, err := g.queueLocked(p, d.now())
	if err != nil {
		return err
	}
	q.commands++
	defer func() {
		at := d.now()
		q.commands, q.keptUntil = q.commands-1, max(q.keptUntil, at.Running+keptFor)
		g.reconcileLocked(q, at)
	}()
	g.checkTokenLocked(q, d.now())
	if err := g.awaitQueueLocked(ctx, q, func() bool { return q.ledger != nil }); err != nil {
		return err
	}
	if err := g.refreshLocked(q, d.now()); err != nil {
		return err
	}
	return f(g, q)
}

// awaitQueueLocked waits for the coordinator to make cond true. It releases group.mu meanwhile.
func (g *group) awaitQueueLocked(ctx context.Context, q *queue, cond func() bool) error {
	g.awaitLocked(ctx, func() bool { return cond() || q.dropErr != nil })
	if cond() {
		return nil
	}
	return cmp.Or(q.dropErr, ctx.Err(), fmt.Errorf("%w after %v", ErrNotStored, storeWaitMax))
}
