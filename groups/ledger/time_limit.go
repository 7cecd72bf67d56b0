package ledger

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A lock says that a worker lives, and the time limit bounds its attempt. The limit only stops
// renewals. It never shortens a lock, because the worker counts on that time to stop its job.

// TimeLimitGrace is how long after the time limit a worker may still renew a lock. A worker that
// stops its job at the limit thus keeps the lock until the job has ended.
const TimeLimitGrace = time.Minute

// reasonTimeLimit is the reason of an attempt whose worker has outlasted the limit.
const reasonTimeLimit = "time limit"

// checkRenewal refuses to renew a lock after the time limit and its grace, and notes that as the
// reason for its expiry.
func (l *Ledger) checkRenewal(e *entry, at Moment) error {
	if !l.isPastGrace(e, at) {
		return nil
	}
	e.ending = endOverdue
	return fmt.Errorf("%w at offset %d: the attempt has passed the queue's time limit of %v; "+
		"raise it with chronos queue config --timeout", ErrNotHeld, e.offset, l.rules.TimeLimit)
}

func (l *Ledger) isPastGrace(e *entry, at Moment) bool {
	return l.rules.TimeLimit > 0 && at.Running-e.sentAt >= l.rules.TimeLimit+TimeLimitGrace
}

// RestartTimeLimit counts a record as delivered now, if h holds it. Its lock does not change.
func (l *Ledger) RestartTimeLimit(h Owner, offset batch.Offset, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	rest := l.from(offset)
	if len(rest) == 0 || rest[0].offset != offset || !rest[0].isHeldBy(h) {
		return
	}
	e := &rest[0]
	e.sentAt = at.Running
	if e.ending == endOverdue {
		e.ending = endOrphaned
	}
}

// sparesOthers reports whether some acknowledgements apply although h has lost another record of
// the request. A time limit takes single jobs from a Kafka client, which goes on naming them beside
// its other jobs and repeats nothing. A worker with a lease needs all or none, and then sends each
// record alone.
func (l *Ledger) sparesOthers(h Owner, acks []Ack, at Moment) bool {
	if l.rules.TimeLimit == 0 || !l.rules.CanRenew || h.IsLease() {
		return false
	}
	for i := range acks {
		a := &acks[i]
		for rest := l.from(a.First); len(rest) > 0 && rest[0].offset <= a.Last; rest = rest[1:] {
			if e := &rest[0]; e.isHeldBy(h) && (a.TypeOf(e.offset) != Renew || !l.isPastGrace(e, at)) {
				return true
			}
		}
	}
	return false
}

// Keep renews the locks of a member that is alive, but not beyond the time limit.
func (l *Ledger) Keep(h Owner, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for i := 0; i < len(l.entries) && l.rules.CanRenew; i++ {
		e := &l.entries[i]
		if !e.isHeldBy(h) || e.ending == endForgotten {
			continue
		}
		until := at.Running + l.rules.Lock
		e.ending = endOrphaned // The limit may have been raised.
		if limit := e.sentAt + l.rules.TimeLimit; l.rules.TimeLimit > 0 && limit <= until {
			until, e.ending = limit, endOverdue
		}
		e.until = max(e.until, int64(until))
	}
}

// StopKeeping makes Keep skip the records from first to last that h holds. Their member may have
// forgotten them, and would then block them for as long as it lives.
func (l *Ledger) StopKeeping(h Owner, first, last batch.Offset) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for rest := l.from(first); len(rest) > 0 && rest[0].offset <= last; rest = rest[1:] {
		if e := &rest[0]; e.isHeldBy(h) && e.ending != endOverdue {
			e.ending = endForgotten
		}
	}
}
