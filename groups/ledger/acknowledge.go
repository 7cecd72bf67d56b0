package ledger

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// AckType is what a member says of a record, by Kafka's numbers.
type AckType = int8

// The types.
const (
	Gap AckType = iota // there is no record at the offset
	Accept
	Release
	Reject
	Renew // the member needs more time
)

// Ack speaks of offsets in a row: with one type for all, or one for each.
type Ack struct {
	First, Last batch.Offset
	Types       []AckType
}

func (a *Ack) typeOf(offset batch.Offset) AckType {
	if len(a.Types) == 1 {
		return a.Types[0]
	}
	return a.Types[offset-a.First]
}

// CheckAcks refuses what no ledger could take. Renew needs a request that says so.
func CheckAcks(acks []Ack, mayRenew bool) error {
	behind := batch.Offset(-1)
	for _, a := range acks {
		why := ""
		switch {
		case a.First > a.Last || a.First <= behind:
			why = "offsets must rise from 0 on, and stand there once"
		case len(a.Types) != 1 && int64(len(a.Types)-1) != int64(a.Last-a.First):
			why = fmt.Sprintf("%d types; want one, or one for each offset", len(a.Types))
		}
		for _, t := range a.Types {
			if t < Gap || t > Renew || t == Renew && !mayRenew {
				why = fmt.Sprintf("type %d; want 0 to 3, or 4 in a request that says that it renews", t)
			}
		}
		if why != "" {
			return fmt.Errorf("%w of %d to %d: %s", ErrInvalidAck, a.First, a.Last, why)
		}
		behind = a.Last
	}
	return nil
}

// Acknowledge takes what CheckAcks has passed, all or nothing. took hears how long records were
// with the member. As in Kafka, offsets below the first record that is not done are passed over:
// an acknowledgement that is repeated may find that it has counted.
//
// isClosing says that Abandon follows, which decides about the released records: a client that
// closes also releases those that it has never started. Those lie behind its last finished record.
func (l *Ledger) Acknowledge(
	h Holder, acks []Ack, isClosing bool, at Moment, took func(d time.Duration, records int),
) error {
	start := l.start()
	for i := range acks {
		if err := l.checkHeld(h, &acks[i], start); errors.Is(err, ErrNotHeld) {
			l.noteLate(acks, l.next)
			return err
		} else if err != nil {
			return err
		}
	}
	l.noteLate(acks, start)
	returnedFrom := batch.Offset(never)
	if isClosing {
		returnedFrom = finishedEnd(acks)
	}
	sentAt, records := time.Duration(0), 0
	tell := func() {
		if records > 0 {
			took(at.Running-sentAt, records)
		}
	}
	for i := range acks {
		a := &acks[i]
		for rest := l.from(a.First); len(rest) > 0 && rest[0].offset <= a.Last; rest = rest[1:] {
			e := &rest[0]
			if !e.isWith(h) || !l.apply(e, a.typeOf(e.offset), e.offset >= returnedFrom, at) {
				continue
			}
			if e.sentAt != sentAt {
				tell()
				sentAt, records = e.sentAt, 0
			}
			records++
		}
	}
	tell()
	return nil
}

// finishedEnd returns the offset behind the last record that is accepted or rejected, or 0.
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

// noteLate reports the acceptances below an offset, which have no effect.
func (l *Ledger) noteLate(acks []Ack, end batch.Offset) {
	for _, a := range acks {
		for i := 0; i < len(a.Types) && a.First+batch.Offset(i) < end; i++ {
			first := a.First + batch.Offset(i)
			last := first
			if len(a.Types) == 1 {
				last = min(a.Last, end-1)
			}
			if a.Types[i] == Accept {
				l.counts.Late += int64(last-first) + 1
				l.openReport().Late.add(first, last)
			}
		}
	}
}

func (l *Ledger) checkHeld(h Holder, a *Ack, start batch.Offset) error {
	if a.Last >= l.next {
		return fmt.Errorf("%w of %d to %d: nothing was handed out from %d on", ErrInvalidAck, a.First,
			a.Last, l.next)
	}
	offset := max(a.First, start)
	for rest := l.from(offset); offset <= a.Last; offset++ {
		isKnown, t := len(rest) > 0 && rest[0].offset == offset, a.typeOf(offset)
		switch {
		case !isKnown && t == Gap && len(a.Types) == 1: // It may be very long.
			if len(rest) == 0 {
				return nil
			}
			offset = rest[0].offset - 1
		case !isKnown && t == Gap:
		case !isKnown || !rest[0].isWith(h):
			return fmt.Errorf("%w at offset %d: its lock has run out, or it is acknowledged already",
				ErrNotHeld, offset)
		case t == Renew && !l.rules.CanRenew:
			// The config key in this message is part of the protocol and must not be reworded: chronos
			// share work searches for it to distinguish this error from a lost lock.
			return fmt.Errorf("%w; set share.renew.acknowledge.enable", ErrNoRenewal)
		default:
			rest = rest[1:]
		}
	}
	return nil
}

// apply says whether the delivery has ended.
func (l *Ledger) apply(e *entry, t AckType, mayBeUnstarted bool, at Moment) bool {
	switch t {
	case Accept:
		l.counts.Accepted++
		l.totals.Accepted++
		l.move(e, share.Done, 0, 0)
	case Release:
		l.counts.Released++
		if mayBeUnstarted && !mutant.On(mutant.ShareCloseCounts) {
			e.isReturned, l.isDirty = true, true
			return false
		}
		l.fail(e, share.Released, at)
	case Reject:
		l.counts.Rejected++
		l.giveUp(e, share.Rejected, at)
	case Renew:
		if !mutant.On(mutant.ShareRenewalIgnored) {
			l.renew(e, at)
		}
		l.isDirty = true // Locks are not stored, but a leader that was replaced must find that out.
	default:
		l.drop(e, share.DropRejected, at)
	}
	return t != Renew
}
