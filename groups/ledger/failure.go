package ledger

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// A delivery that is neither accepted nor rejected either fails or is interrupted. A failure counts
// as an attempt towards the delivery limit, and the record waits for its retry backoff. An
// interruption, such as a leader change, is not the record's fault and has neither effect.

// fail ends a delivery as a failed attempt. The record waits for a retry in the given phase, unless
// it has reached the delivery limit.
func (l *Ledger) fail(e *entry, phase share.Phase, at Moment) {
	count := e.count
	if e.prevPhase == share.Orphaned && phase == share.Suspect {
		// The record was delivered with others, any of which may have stalled the worker. Leave it one
		// attempt in which it is delivered alone.
		e.count = min(count, l.rules.DeliveryLimit-1)
	}
	if e.count >= l.rules.DeliveryLimit {
		l.giveUp(e, share.Exhausted, at)
	} else {
		l.retryLater(e, phase, count, at)
	}
}

// retryLater makes a record wait for the backoff after count attempts.
func (l *Ledger) retryLater(e *entry, phase share.Phase, count int16, at Moment) {
	if backoff := l.rules.Backoff; backoff.FirstMs == 0 {
		l.move(e, phase, 0)
	} else {
		// Add 1 ms because Now is rounded down and a retry must never be early.
		l.move(e, phase, int64(at.Now)+1+backoff.afterMs(count, l.rand.Float64()))
	}
}

// delay makes a record that awaits a retry wait for as long as its worker has asked.
func (l *Ledger) delay(e *entry, f *Failure, at Moment) {
	d, until := f.RetryAfter, e.until
	if f.ReplacesBackoff {
		until = 0
	}
	if d > 0 && e.phase.AwaitsRetry() {
		l.move(e, e.phase, max(until, int64(at.Now)+1+min(d, RetryAfterMax).Milliseconds()))
	} else if until != e.until && e.phase.AwaitsRetry() {
		l.move(e, e.phase, until)
	}
}

// ending says how a delivery ends whose worker is gone. The last two values are for a worker that
// is still there.
type ending uint8

const (
	endOrphaned      ending = iota // interrupted
	endSuspect                     // interrupted, and delivered alone next time
	endFailed                      // the record probably crashed its worker
	endFailedCluster               // the same, if Departure.IsClustered
	endOverdue                     // the lock is no longer renewed, because of the time limit
	endForgotten                   // see StopKeeping
)

// expire ends a delivery whose lock has expired.
func (l *Ledger) expire(e *entry, at Moment) {
	if e.owner == Departed {
		l.end(e, at, Departure{IsClustered: e.ending == endFailedCluster})
		return
	}
	if e.owner.IsLease() {
		l.expired = append(l.expired, Expiry{e.offset, e.owner})
	}
	if e.isInherited {
		l.interrupt(e, share.Orphaned)
		return
	}
	l.counts.Expired++
	isOverdue, reason := e.ending == endOverdue, ""
	if isOverdue {
		reason = reasonTimeLimit
	}
	l.record(e, EventLockExpired, reason, at)
	switch isFinal := e.count >= l.rules.DeliveryLimit; {
	case !e.owner.IsLease():
		l.failUnacked(e, at)
	case isOverdue: // The worker has renewed this very lock, so no other job is to blame.
		l.fail(e, share.Released, at)
	case isFinal && e.prevPhase != share.Suspect: // Another job may have crashed the process.
		e.count = l.rules.DeliveryLimit - 1
		l.retryLater(e, share.Suspect, l.rules.DeliveryLimit, at)
	default:
		l.failUnacked(e, at)
	}
}

// end applies e.ending.
func (l *Ledger) end(e *entry, at Moment, d Departure) {
	switch e.ending {
	case endOrphaned, endOverdue, endForgotten:
		l.interrupt(e, share.Orphaned)
	case endSuspect:
		l.interrupt(e, share.Suspect)
	case endFailed, endFailedCluster:
		l.abandonCurrent(e, at, d)
	}
}

// failUnacked fails a delivery that was never acknowledged. The record becomes a suspect, which is
// delivered alone, if its previous delivery was not acknowledged either or only its final attempt
// is left. Unlike needsOwnPoll, that also covers workers that run their jobs independently.
func (l *Ledger) failUnacked(e *entry, at Moment) {
	if e.prevPhase != share.Released || e.count+1 >= l.rules.DeliveryLimit {
		l.fail(e, share.Suspect, at)
	} else {
		l.fail(e, share.Orphaned, at)
	}
}

// interrupt ends a delivery without counting it. The record is ready at once.
func (l *Ledger) interrupt(e *entry, phase share.Phase) {
	e.count = max(min(e.count, l.rules.DeliveryLimit)-1, 0)
	l.move(e, phase, 0)
}

// deliveryCount returns the delivery count that the member sees for an acquired record. It is the
// attempt number, raised to 2 (if the delivery limit allows) when a worker may have seen the record
// before.
func (l *Ledger) deliveryCount(e *entry) int16 {
	if e.prevPhase != share.Released {
		return max(e.count, min(2, l.rules.DeliveryLimit))
	}
	return e.count
}

// giveUp marks a record as dead, or drops it if the group writes no dead letter for it.
func (l *Ledger) giveUp(e *entry, phase share.Phase, at Moment) {
	isDiscarded := l.rules.IsAutomatic && phase == share.Rejected && !e.owner.IsLease()
	if l.rules.WritesDeadLetters && !isDiscarded {
		l.move(e, phase, 0)
	} else {
		l.drop(e, ReasonOf(phase), at)
	}
}

// FirstSent returns the delivery time of the record that h has held longest, or false if h holds
// none.
func (l *Ledger) FirstSent(h Owner) (first time.Duration, ok bool) {
	for i := 0; i < len(l.entries) && l.held[h] > 0; i++ {
		if e := &l.entries[i]; e.isHeldBy(h) && (!ok || e.sentAt < first) {
			first, ok = e.sentAt, true
		}
	}
	return first, ok
}

// Departure describes how a member's session ended.
type Departure struct {
	// IsOrderly means that the member closed the session explicitly.
	IsOrderly bool
	// IsClustered means that the member may also have held records from other brokers.
	IsClustered bool
	// HasOldest means that this partition has the record that the session held longest.
	HasOldest bool
	// WasBusyElsewhere means that the member still had older records from another broker to process,
	// according to the last report.
	WasBusyElsewhere bool
	// HasAcknowledged means that the session finished at least one record of this partition.
	HasAcknowledged bool
	// Records is the number of records that the session held in all partitions.
	Records int
	// HadBacklog means that the session got one final attempt in place of a batch of retries. A lone
	// record is then no sign that the member has started it.
	HadBacklog bool
}

// mayHaveStarted reports whether the member may have started to process e. That is assumed unless
// it was busy with another broker's records. It is always assumed for a suspect whose worker
// crashed, because the crash may have lost the last acknowledgements to the other broker.
func (d Departure) mayHaveStarted(e *entry) bool {
	return !d.WasBusyElsewhere || !d.IsOrderly && e.prevPhase == share.Suspect
}

// Abandon releases all records of an owner whose session has ended. Unless the member has closed
// the session itself, exclusive locks stay until they expire.
//
// One of the records may have crashed the worker. This is possible even after an orderly close,
// because programs also close their client on a panic or an exception. The likeliest cause is the
// record held longest, so only its delivery counts as failed. That guess is wrong for a client that
// acknowledges whole batches. A record that is interrupted twice in a row therefore becomes a
// suspect, and is delivered alone to find out whether it is the cause.
func (l *Ledger) Abandon(h Owner, at Moment, d Departure) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	first, _ := l.FirstSent(h)
	for i := 0; i < len(l.entries) && l.held[h] > 0; i++ {
		e := &l.entries[i]
		switch {
		case e.phase != share.Acquired || e.owner != h:
			continue
		case e.until == never:
			l.rollback(e)
			continue
		case d.HasOldest && e.sentAt == first && !e.isInherited && d.mayHaveStarted(e):
			e.ending, d.HasOldest = endFailed, false
			if d.IsClustered {
				e.ending = endFailedCluster
			}
		case e.prevPhase == share.Suspect,
			e.prevPhase == share.Orphaned && !e.releasedOnClose && !(d.IsOrderly && d.HasAcknowledged):
			e.ending = endSuspect
		default:
			e.ending = endOrphaned
		}
		if e.isExclusive && !d.IsOrderly {
			l.updateCounts(e, -1)
			e.owner = Departed
			l.updateCounts(e, 1)
		} else {
			l.end(e, at, d)
		}
	}
}

// abandonCurrent ends the delivery of the record that the member was probably working on.
func (l *Ledger) abandonCurrent(e *entry, at Moment, d Departure) {
	switch {
	case e.releasedOnClose && d.Records == 1 && !d.HadBacklog:
		l.record(e, EventReleased, "", at)
		l.fail(e, share.Released, at)
	case d.IsOrderly && e.prevPhase == share.Released: // Assume a deployment the first time.
		l.interrupt(e, share.Orphaned)
		return
	default:
		l.record(e, EventWorkerLost, "", at)
		l.failUnacked(e, at)
	}
	if !e.phase.AwaitsRetry() || e.count+1 < l.rules.DeliveryLimit {
		return
	}
	lockMs := l.rules.Lock.Milliseconds()
	// During a deployment, an unstarted record may pass from one stopping worker to the next. Delay
	// its final attempt by one lock duration to let the deployment finish.
	if d.IsOrderly {
		l.move(e, e.phase, max(e.until, int64(at.Now)+lockMs))
	}
	// Each broker blames one of its own records for the same crash. With equal due times, a worker
	// would fetch them together again, and the poison record would use up the others' final attempts.
	// The generator is seeded with the fencing token, so the delays differ between partitions.
	if d.IsClustered {
		l.move(e, e.phase, max(e.until, int64(at.Now))+1+l.rand.Int64N(max(lockMs, 1)))
	}
}
