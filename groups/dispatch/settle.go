package dispatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file applies the results that workers report for the records of their leases.

// Settlement accepts, releases, rejects or renews one record of a lease.
type Settlement struct {
	Lease   ledger.Owner    `json:"Lease"`
	Offset  batch.Offset    `json:"Offset"`
	Type    ledger.AckType  `json:"Type"`
	Failure *ledger.Failure `json:"Failure,omitempty"`
}

// Settled is the result of a Settlement. The texts cross RPCs.
type Settled string

// Only Applied and LastAttempt mean that the settlement has changed something.
const (
	Applied Settled = "applied"
	// LastAttempt is Applied, for the renewal of a job that has been cancelled.
	LastAttempt Settled = "last attempt"
	// Repeated means that the lease has already ended this attempt in the same way. A broker forgets
	// that after settledMax other settlements, and a new leader never knew it.
	Repeated Settled = "repeated"
	// Lost means that the attempt has ended in another way. Finished means that the job needs no
	// worker, and that this broker does not know which attempt was its last.
	Finished Settled = "finished"
	Lost     Settled = "lost"
	// NoRenewal means that the group's locks cannot be renewed.
	NoRenewal Settled = "no renewal"
)

// Settle applies each settlement on its own, and returns when all are durable. It is safe to
// repeat. lock is the duration of the renewed locks.
func (d *Dispatcher) Settle(
	ctx context.Context, groupID string, p share.Partition, all []Settlement,
) (results []Settled, lock time.Duration, _ error) {
	results = make([]Settled, len(all))
	err := d.command(ctx, groupID, p, func(g *group, q *queue) error {
		at := d.now()
		for i := range all {
			results[i] = g.settleLocked(q, &all[i], at)
		}
		lock = q.settings.Lock
		g.reconcileLocked(q, at)
		return nil
	})
	return results, lock, err
}

// Holds reports for each settlement whether its lease has its record. It changes nothing, and asks
// no coordinator once the group's state is loaded.
func (d *Dispatcher) Holds(
	ctx context.Context, groupID string, p share.Partition, all []Settlement,
) (isHeld []bool, _ error) {
	isHeld = make([]bool, len(all))
	err := d.withQueue(ctx, groupID, p, func(_ *group, q *queue) error {
		at := d.now()
		for i := range all {
			_, isHeld[i] = q.jobOf(&all[i], at)
		}
		return nil
	})
	return isHeld, err
}

// lateAcceptanceMax is how long an acceptance of NoteCommits may wait for another change.
const lateAcceptanceMax = 50 * time.Millisecond

// NoteCommits follows the commits of runs. It accepts the jobs with that type, and starts the time
// limits of the others again. It waits for no write, because an acceptance that is lost only brings
// back the job of an ended turn, and a new leader counts the time afresh anyway.
func (d *Dispatcher) NoteCommits(
	ctx context.Context, groupID string, p share.Partition, all []Settlement,
) error {
	return d.withQueue(ctx, groupID, p, func(g *group, q *queue) error {
		at, wasClean := d.now(), !q.ledger.IsDirty()
		for i := range all {
			if all[i].Type == ledger.Accept {
				g.settleLocked(q, &all[i], at)
				q.wake()
			} else {
				q.ledger.RestartTimeLimit(all[i].Lease, all[i].Offset, at)
			}
		}
		// Under a limit of the group, other jobs may wait until the coordinator has the acceptance.
		if policy := d.o.Host.Policy(g.id); wasClean && q.ledger.IsDirty() && !policy.IsActive() {
			q.writeFrom = at.Running + lateAcceptanceMax
		}
		return nil
	})
}

func (q *queue) jobOf(s *Settlement, at ledger.Moment) (job ledger.Jobs, isHeld bool) {
	for job = range q.ledger.Jobs(s.Offset, s.Offset+1, at) {
	}
	return job, s.Lease.IsLease() && job.State == ledger.JobAcquired && job.Owner == s.Lease
}

func (g *group) settleLocked(q *queue, s *Settlement, at ledger.Moment) Settled {
	job, isHeld := q.jobOf(s, at)
	if !isHeld || s.Type < ledger.Accept || s.Type > ledger.Renew {
		isOver := job.State == ledger.JobDead || job.State == "" && s.Offset < q.ledger.Next()
		result := g.d.settled.explain(q.stateEpoch, s, isOver)
		if result == Lost && s.Type == ledger.Accept {
			q.ledger.CountLate(s.Offset, s.Offset)
		}
		return result
	}
	acks := []ledger.Ack{{First: s.Offset, Last: s.Offset, Types: []int8{s.Type}, Failure: s.Failure}}
	err := q.ledger.Acknowledge(s.Lease, acks, false, at, func(d time.Duration, n int) {
		if n > 0 {
			g.d.ackLatency.add(d, n)
		}
	})
	switch {
	case errors.Is(err, ledger.ErrNoRenewal):
		return NoRenewal
	case err != nil:
		return Lost
	case s.Type == ledger.Renew && job.IsCancelled:
		return LastAttempt
	case s.Type != ledger.Renew:
		g.d.settled.add(q.stateEpoch, s)
	}
	return Applied
}

// settledMax bounds the settlements that a broker remembers.
const settledMax = 128 << 10

// expiry is the type under which a broker remembers an expired lock.
const expiry ledger.AckType = -1

// settledKey names one released or expired attempt of a job or, without a lease, its last one.
type settledKey struct {
	stateEpoch share.Token
	offset     batch.Offset
	lease      ledger.Owner
}

func keyOfSettled(stateEpoch share.Token, s *Settlement) settledKey {
	if s.Type == ledger.Release || s.Type == expiry {
		return settledKey{stateEpoch, s.Offset, s.Lease}
	}
	return settledKey{stateEpoch, s.Offset, 0}
}

// settledBy says who has ended an attempt, and how.
type settledBy struct {
	lease    ledger.Owner
	ackType  ledger.AckType
	isPutOff bool
}

func (s *Settlement) by() settledBy {
	return settledBy{s.Lease, s.Type, s.Failure != nil && s.Failure.IsPutOff}
}

// settledSet remembers recent settlements, only to tell a repetition from a stale one. When it is
// full, it forgets the older half.
type settledSet struct {
	mu            lockorder.Mutex[lockorder.Leaf]
	recent, older map[settledKey]settledBy
}

func (set *settledSet) add(stateEpoch share.Token, s *Settlement) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.recent == nil || len(set.recent) == settledMax/2 {
		set.recent, set.older = map[settledKey]settledBy{}, set.recent
	}
	set.recent[keyOfSettled(stateEpoch, s)] = s.by()
}

// explain returns the result of a settlement whose lease does not hold the job. isOver means that
// the job needs no worker. The set may have an acceptance that was never stored, so it alone does
// not show that.
func (set *settledSet) explain(stateEpoch share.Token, s *Settlement, isOver bool) Settled {
	set.mu.Lock()
	defer set.mu.Unlock()
	find := func(key settledKey) settledBy { return cmp.Or(set.recent[key], set.older[key]) }
	last := find(settledKey{stateEpoch, s.Offset, 0})
	released := find(settledKey{stateEpoch, s.Offset, s.Lease})
	switch {
	case !s.Lease.IsLease():
		return Lost
	case released == s.by(), last == s.by() && isOver:
		return Repeated
	case isOver && cmp.Or(last, released) == settledBy{}:
		return Finished
	}
	return Lost
}
