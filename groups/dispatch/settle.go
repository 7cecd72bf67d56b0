package dispatch

import (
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
	// Finished means that the job needs no worker, and Lost that it waits for another or has one.
	Finished Settled = "finished"
	Lost     Settled = "lost"
	// NoRenewal means that the group's locks cannot be renewed.
	NoRenewal Settled = "no renewal"
)

// Settle applies each settlement on its own, and returns when all are durable. It is safe to repeat.
// lock is the duration of the renewed locks.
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

func (g *group) settleLocked(q *queue, s *Settlement, at ledger.Moment) Settled {
	key, job := settledKey{q.stateEpoch, s.Offset, s.Lease, s.Type}, ledger.Jobs{}
	for job = range q.ledger.Jobs(s.Offset, s.Offset+1, at) {
	}
	isHeld := s.Lease.IsLease() && job.State == ledger.JobAcquired && job.Owner == s.Lease
	switch {
	case isHeld && s.Type >= ledger.Accept && s.Type <= ledger.Renew:
	case g.d.settled.has(key):
		return Repeated
	case job.State == ledger.JobDead, job.State == "" && s.Offset < q.ledger.Next():
		return Finished
	default:
		return Lost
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
		g.d.failures.record(q, acks, at)
		g.d.settled.add(key)
	}
	return Applied
}

// settledMax bounds the settlements that a broker remembers.
const settledMax = 128 << 10

type settledKey struct {
	stateEpoch share.Token
	offset     batch.Offset
	lease      ledger.Owner
	ackType    ledger.AckType
}

// settledSet remembers recent settlements, only to tell a repetition from a stale one. When it is
// full, it forgets the older half.
type settledSet struct {
	mu            lockorder.Mutex[lockorder.Leaf]
	recent, older map[settledKey]bool
}

func (s *settledSet) add(key settledKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recent == nil || len(s.recent) == settledMax/2 {
		s.recent, s.older = map[settledKey]bool{}, s.recent
	}
	s.recent[key] = true
}

func (s *settledSet) has(key settledKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recent[key] || s.older[key]
}
