package ledger

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// AckType is the type of an acknowledgement, numbered as in the Kafka protocol.
type AckType = int8

// The acknowledgement types.
const (
	Gap AckType = iota // there is no record at the offset
	Accept
	Release
	Reject
	Renew // the member needs more time
)

// Ack acknowledges a range of offsets. Types has either one element for the whole range or one per
// offset.
type Ack struct {
	First, Last batch.Offset
	Types       []AckType
	Failure     *Failure // nil unless the member has explained its releases and rejections
}

// FailureBytesMax limits Failure.Reason. RetryAfterMax limits Failure.RetryAfter, and is the
// default limit of a scheduled record's delay.
const FailureBytesMax, RetryAfterMax = 2048, 3650 * 24 * time.Hour

// Failure is a member's explanation of a failed attempt. Kafka's protocol has no field for it, so
// only the workers of the chronos command send it, as a tagged field.
type Failure struct {
	Reason string `json:"Reason"`
	// RetryAfter is the shortest time before the next attempt. A longer backoff still applies, unless
	// ReplacesBackoff is set. Only HTTP workers set that, and a leader of version 0.7.0 ignores it.
	RetryAfter      time.Duration `json:"RetryAfter"`
	ReplacesBackoff bool          `json:"ReplacesBackoff,omitempty"`
	// IsPutOff makes a release use no attempt. The record then waits only for RetryAfter.
	IsPutOff bool `json:"IsPutOff"`
	// IsInterrupted is like IsPutOff for a job that may have had an effect, so that its next delivery
	// has a count of at least 2. Only sessions send it.
	IsInterrupted bool `json:"-"`
}

// TypeOf returns the type for an offset in the range.
func (a *Ack) TypeOf(offset batch.Offset) AckType {
	if len(a.Types) == 1 {
		return a.Types[0]
	}
	return a.Types[offset-a.First]
}

// CheckAcks validates acknowledgements independently of any ledger. Renew is valid only if mayRenew
// is set.
func CheckAcks(acks []Ack, mayRenew bool) error {
	prevLast := batch.Offset(-1)
	for _, a := range acks {
		why := ""
		switch {
		case a.First > a.Last || a.First <= prevLast:
			why = "offset ranges must be non-negative, ascending and non-overlapping"
		case len(a.Types) != 1 && int64(len(a.Types)-1) != int64(a.Last-a.First):
			why = fmt.Sprintf("%d types; want one, or one for each offset", len(a.Types))
		}
		for _, t := range a.Types {
			if t < Gap || t > Renew || t == Renew && !mayRenew {
				why = fmt.Sprintf("type %d; want 0 to 3, or 4 in a request that is marked as a renewal", t)
			}
		}
		if why != "" {
			return fmt.Errorf("%w of offsets %d to %d: %s", ErrInvalidAck, a.First, a.Last, why)
		}
		prevLast = a.Last
	}
	return nil
}

// Acknowledge applies acknowledgements that have passed CheckAcks, either all or none, with the
// exception of sparesOthers. It calls observe for each run of finished or renewed records, with the
// time for which the member has held them and the number that it finished. As in Kafka, it ignores
// offsets below the first unfinished record, because a retried acknowledgement may already have
// been applied.
//
// isClosing means that the request closes the session and that Abandon follows. A closing client
// also releases the records that it never started, which come after its last accepted or rejected
// record. Abandon decides whether those releases count as failures.
func (l *Ledger) Acknowledge(
	h Owner, acks []Ack, isClosing bool, at Moment, observe func(d time.Duration, finished int),
) error {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	refusal := l.checkAllHeld(h, acks, true, at)
	switch {
	case refusal == nil:
		eachAccepted(acks, l.start(), l.CountLate)
	case !errors.Is(refusal, ErrNotHeld):
		return refusal
	case !l.sparesOthers(h, acks, at):
		eachAccepted(acks, l.next, l.CountLate)
		return refusal
	default:
		// The partition has one error code, which would make the client forget its other jobs too. A
		// refused renewal is not worth that, but the client must learn of a refused result.
		refusal = l.checkAllHeld(h, acks, false, at)
		eachAccepted(acks, l.next, func(first, last batch.Offset) { l.countUnheld(h, first, last) })
	}
	unstartedFrom := batch.Offset(never)
	if isClosing {
		unstartedFrom = finishedEnd(acks)
	}
	sentAt, finished, hasRun := time.Duration(0), 0, false
	flush := func() {
		if hasRun {
			observe(at.Running-sentAt, finished)
		}
	}
	for i := range acks {
		a, reason := &acks[i], acks[i].Failure.reason()
		for rest := l.from(a.First); len(rest) > 0 && rest[0].offset <= a.Last; rest = rest[1:] {
			e, t := &rest[0], a.TypeOf(rest[0].offset)
			if e.isHeldBy(h) && t == Release && a.Failure != nil && a.Failure.IsPutOff {
				l.rollback(e)
				l.record(e, EventPutOff, reason, at)
			} else if e.isHeldBy(h) && t == Release && a.Failure != nil && a.Failure.IsInterrupted {
				l.interrupt(e, share.Orphaned)
				l.record(e, EventPutOff, reason, at)
			} else if !e.isHeldBy(h) || !l.apply(e, t, reason, e.offset >= unstartedFrom, at) {
				continue
			}
			if a.Failure != nil {
				l.delay(e, a.Failure, at)
			}
			if e.sentAt != sentAt {
				flush()
				sentAt, finished = e.sentAt, 0
			}
			if hasRun = true; t != Renew {
				finished++
			}
		}
	}
	flush()
	return refusal
}

// finishedEnd returns the offset after the last accepted or rejected record, or 0.
func finishedEnd(acks []Ack) (end batch.Offset) {
	for _, a := range acks {
		for i, t := range a.Types {
			if t == Accept || t == Reject {
				end = a.Last + 1 - batch.Offset(len(a.Types)-1-i)
			}
		}
	}
	return end
}

// eachAccepted passes the acceptances below end to count.
func eachAccepted(acks []Ack, end batch.Offset, count func(first, last batch.Offset)) {
	for _, a := range acks {
		for i := 0; i < len(a.Types) && a.First+batch.Offset(i) < end; i++ {
			first := a.First + batch.Offset(i)
			last := first
			if len(a.Types) == 1 {
				last = min(a.Last, end-1)
			}
			if a.Types[i] == Accept {
				count(first, last)
			}
		}
	}
}

// CountLate counts and reports records that were accepted without their locks.
func (l *Ledger) CountLate(first, last batch.Offset) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.counts.Late += int64(last-first) + 1
	l.openReport().Late.add(first, last)
}

// countUnheld is CountLate for those records of a range that h does not hold.
func (l *Ledger) countUnheld(h Owner, first, last batch.Offset) {
	for rest := l.from(first); len(rest) > 0 && rest[0].offset <= last; rest = rest[1:] {
		if e := &rest[0]; e.isHeldBy(h) {
			if first < e.offset {
				l.CountLate(first, e.offset-1)
			}
			first = e.offset + 1
		}
	}
	if first <= last {
		l.CountLate(first, last)
	}
}

func (l *Ledger) checkAllHeld(h Owner, acks []Ack, checksRenewals bool, at Moment) error {
	start := l.start()
	for i := range acks {
		if err := l.checkHeld(h, &acks[i], start, checksRenewals, at); err != nil {
			return err
		}
	}
	return nil
}

func (l *Ledger) checkHeld(
	h Owner, a *Ack, start batch.Offset, checksRenewals bool, at Moment,
) error {
	if a.Last >= l.next {
		return fmt.Errorf("%w of offsets %d to %d: no record at or after offset %d has been delivered",
			ErrInvalidAck, a.First,
			a.Last, l.next)
	}
	offset := max(a.First, start)
	for rest := l.from(offset); offset <= a.Last; offset++ {
		isKnown, t := len(rest) > 0 && rest[0].offset == offset, a.TypeOf(offset)
		switch {
		case t == Renew && !checksRenewals && len(a.Types) == 1:
			return nil
		case t == Renew && !checksRenewals:
			rest = l.from(offset + 1)
		case !isKnown && t == Gap && len(a.Types) == 1: // A gap may be huge, so skip to the next entry.
			if len(rest) == 0 {
				return nil
			}
			offset = rest[0].offset - 1
		case !isKnown && t == Gap:
		case !isKnown || !rest[0].isHeldBy(h):
			return fmt.Errorf("%w at offset %d: its lock has expired or it was already acknowledged",
				ErrNotHeld, offset)
		case t == Renew && !l.rules.CanRenew:
			// The config key in this message is part of the protocol and must not be reworded: chronos
			// share work searches for it to distinguish this error from a lost lock.
			return fmt.Errorf("%w; set share.renew.acknowledge.enable", ErrNoRenewal)
		case t == Renew:
			if err := l.checkRenewal(&rest[0], at); err != nil {
				return err
			}
			rest = rest[1:]
		default:
			rest = rest[1:]
		}
	}
	return nil
}

// apply applies an acknowledgement to one record and reports whether that counts as progress.
func (l *Ledger) apply(e *entry, t AckType, reason string, mayBeUnstarted bool, at Moment) bool {
	switch t {
	case Accept:
		l.counts.Accepted++
		l.totals.Accepted++
		l.record(e, EventAccepted, "", at)
		l.move(e, share.Done, 0)
	case Release:
		l.counts.Released++
		if mayBeUnstarted {
			e.releasedOnClose, l.isDirty = true, true
			return false
		}
		l.record(e, EventReleased, reason, at)
		l.fail(e, share.Released, at)
	case Reject:
		l.counts.Rejected++
		l.record(e, EventRejected, reason, at)
		l.giveUp(e, share.Rejected, at)
	case Renew:
		if l.checkRenewal(e, at) != nil {
			return false
		}
		// Lock deadlines are not stored, but the write makes a deposed leader notice that it is fenced.
		l.isDirty, e.ending = true, endOrphaned // The worker knows the job, and is within its limit.
		l.renew(e, at)
	default:
		l.drop(e, share.DropRejected, at)
	}
	return true
}
