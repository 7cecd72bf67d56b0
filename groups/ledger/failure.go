package ledger

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// A delivery that is not accepted either fails or is interrupted. A failure is an attempt: it
// counts towards the delivery limit, and the record waits for its backoff. An interruption is not.

// fail ends an attempt. The record comes again in the given phase, unless that was its final one.
func (l *Ledger) fail(e *entry, as share.Phase, at Moment) {
	count, backoff := e.count, l.rules.Backoff
	if e.before == share.Orphaned && as == share.Lapsed {
		// It came with other records, one of which may have caused the silence.
		e.count = min(count, l.rules.DeliveryLimit-1)
	}
	switch {
	case e.count >= l.rules.DeliveryLimit && !mutant.On(mutant.ShareLimitIgnored):
		l.giveUp(e, share.Exhausted, at)
	case backoff.FirstMs == 0 || mutant.On(mutant.ShareBackoffSkipped):
		l.move(e, as, 0, 0)
	default:
		// Now is rounded down, and nothing may come early.
		l.move(e, as, 0, int64(at.Now)+1+backoff.afterMs(count, l.rand.Float64()))
	}
}

// failSilently ends an attempt that had no acknowledgement. The record becomes a suspect if the
// delivery before had none either, or if only its final attempt is left.
func (l *Ledger) failSilently(e *entry, at Moment) {
	if e.before != share.Released || e.count+1 >= l.rules.DeliveryLimit {
		l.fail(e, share.Lapsed, at)
	} else {
		l.fail(e, share.Orphaned, at)
	}
}

// interrupt ends a delivery without counting it. The record is ready at once.
func (l *Ledger) interrupt(e *entry, as share.Phase) {
	e.count = max(min(e.count, l.rules.DeliveryLimit)-1, 0)
	l.move(e, as, 0, 0)
}

// deliveryCount is what the member is told of a held record: the number of the attempt, but never
// 1 for a record that a worker may have seen before.
func (l *Ledger) deliveryCount(e *entry) int16 {
	if e.before != share.Released {
		return max(e.count, min(2, l.rules.DeliveryLimit))
	}
	return e.count
}

func (l *Ledger) giveUp(e *entry, as share.Phase, at Moment) {
	if l.rules.Buries && !mutant.On(mutant.ShareLetterSkipped) {
		l.move(e, as, 0, 0)
	} else {
		l.drop(e, reasonOf(as), at)
	}
}

// FirstSent returns when a holder has got the record that it has had longest; false if it has none.
func (l *Ledger) FirstSent(h Holder) (first time.Duration, ok bool) {
	for i := 0; i < len(l.entries) && l.held[h] > 0; i++ {
		if e := &l.entries[i]; e.isWith(h) && (!ok || e.sentAt < first) {
			first, ok = e.sentAt, true
		}
	}
	return first, ok
}

// Departure says how a member's session has ended.
type Departure struct {
	// IsOrderly says that the member closed the session.
	IsOrderly bool
	// HasOldest says that this partition has the record that the session has held longest.
	HasOldest bool
	// WasBusyElsewhere says that the member was last seen with older records of another broker left.
	WasBusyElsewhere bool
	// HasAcknowledged says that the session has finished some record of this partition.
	HasAcknowledged bool
	// Records is how many it held in all partitions of the session.
	Records int
}

// mayHaveStarted is also true for a suspect whose worker has crashed, because the last
// acknowledgements for the other broker may have been lost in that crash.
func (d Departure) mayHaveStarted(e *entry) bool {
	return !d.WasBusyElsewhere || !d.IsOrderly && e.before == share.Lapsed
}

// Abandon takes back all records of a holder that has left.
//
// One of them may have crashed the worker, even after an orderly close, which programs also run on
// a panic or an exception. The best guess is the record that the member has held longest, so only
// that one fails. The guess is wrong for a client that acknowledges whole batches. So a record that
// is interrupted twice in a row becomes a suspect, and its next delivery shows the truth.
func (l *Ledger) Abandon(h Holder, at Moment, d Departure) {
	first, _ := l.FirstSent(h)
	for i := 0; i < len(l.entries) && l.held[h] > 0 && !mutant.On(mutant.ShareGoneKeeps); i++ {
		switch e := &l.entries[i]; {
		case e.phase != share.Held || e.holder != h:
		case e.until == never:
			l.unsend(e)
		case d.HasOldest && e.sentAt == first && d.mayHaveStarted(e), mutant.On(mutant.ShareAllBlamed):
			l.abandonCurrent(e, at, d)
			d.HasOldest = false
		case e.before == share.Lapsed,
			e.before == share.Orphaned && !e.isReturned && !(d.IsOrderly && d.HasAcknowledged):
			l.interrupt(e, share.Lapsed)
		default:
			l.interrupt(e, share.Orphaned)
		}
	}
}

// abandonCurrent ends the delivery of the record that the member was probably working on.
func (l *Ledger) abandonCurrent(e *entry, at Moment, d Departure) {
	switch {
	case e.isReturned && d.Records == 1:
		l.fail(e, share.Released, at)
	case d.IsOrderly && e.before == share.Released: // The first time, this is a deployment.
		l.interrupt(e, share.Orphaned)
		return
	default:
		if l.failSilently(e, at); e.phase.ComesAgain() && mutant.On(mutant.ShareCrashSkipsBackoff) {
			l.move(e, e.phase, 0, 0)
		}
	}
	// In a deployment, an unstarted record may pass from one stopping worker to the next. Its final
	// attempt waits for that to be over.
	if d.IsOrderly && e.phase.ComesAgain() && e.count+1 >= l.rules.DeliveryLimit {
		l.move(e, e.phase, 0, max(e.until, int64(at.Now)+l.rules.Lock.Milliseconds()))
	}
}
