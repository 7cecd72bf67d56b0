package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Records with terms: those that have an id, expire or recur. All others pass by this file, but for
// those that an operator touches.

// keptTerms is what a record's terms say, kept from its delivery to what comes of it.
type keptTerms struct {
	id        string
	recur     staging.Recurrence
	scheduled UnixMs // the time of this occurrence by the rule: not where it was moved to
	known     bool   // false: it has to be read from the staging log
	landing   landing
}

// termsInFlight is a delivery in flight of a record with terms, or of one that was moved since.
type termsInFlight struct {
	entry.Entry           // as the index has it
	sentAs      entry.Key // as the flight has it
	keptTerms
	doomed bool // cancelled or replaced since
}

// termsRecord is a record with terms in the delivery that is built.
type termsRecord struct {
	at int // its place in the delivery
	keptTerms
	hash  uint64 // of its id
	until Offset // fenced: the staging offset to follow to
}

// judge says what is to be done with a record with terms that is due.
func (s *Schedule) judge(
	e entry.Entry, d *staging.Decision, now UnixMs,
) (r termsRecord, v verdict, err error) {
	terms, err := d.Terms()
	if err != nil {
		return r, deliverIt, err
	}
	r.keptTerms = keptTerms{id: string(terms.ID), recur: terms.Recur, known: true}
	if r.scheduled, err = s.scheduledFor(e, d); err != nil {
		return r, deliverIt, err
	}
	if e.Flags.Has(entry.Named) {
		r.hash = staging.HashID(terms.ID)
		if until, blocked := s.fence.blocked(r.hash); blocked {
			r.until = until
			return r, fenceIt, nil
		}
	}
	if _, isHeld := s.step.holds.ends[e.Position]; isHeld {
		r.until = untilHoldEnds
		return r, fenceIt, nil
	}
	if now > terms.Expire {
		return r, expireIt, nil
	}
	return r, deliverIt, nil
}

// scheduledFor returns the time of an occurrence by its rule.
func (s *Schedule) scheduledFor(e entry.Entry, d *staging.Decision) (UnixMs, error) {
	switch {
	case e.Occurrence == 0:
		return d.Due, nil
	case !e.Flags.Has(entry.Moved):
		return e.Due, nil
	}
	pl, ok, err := s.index.Place(s.partition, e.First())
	if err == nil && !ok {
		err = fmt.Errorf("%w: %s was moved and has no place", index.ErrFailed, e.Position)
	}
	return pl.Scheduled, err
}

// verdict says what is to be done with a record that is due.
type verdict uint8

const (
	deliverIt verdict = iota
	fenceIt           // it was cancelled or replaced where the schedule has not followed yet
	expireIt
)

// setAside moves the first ready entry to awaiting.
func (s *Schedule) setAside(e entry.Entry, r termsRecord, v verdict) {
	st := &s.step
	l := awaitingEntry{Entry: e, keptTerms: r.keptTerms, verb: staging.VerbExpire}
	if v == fenceIt {
		l.until = r.until
	}
	st.window.Skip()
	st.awaiting.put(l)
}

// allowed says whether no record of the delivery that was built has been cancelled or replaced
// since. The Sink calls it with the lock held under which cancels are appended.
func (s *Schedule) allowed() bool {
	if s.fence.hasPositions() {
		for i := range s.step.sending {
			if _, blocked := s.fence.blocked(hashPosition(s.step.sending[i].Position)); blocked {
				return false
			}
		}
	}
	for i := range s.step.withTerms {
		r := &s.step.withTerms[i]
		if r.id == "" {
			continue
		}
		if _, blocked := s.fence.blocked(r.hash); blocked {
			return false
		}
	}
	return true
}

// noteInFlight notes which records with terms are in the delivery of due that is on its way.
func (s *Schedule) noteInFlight(due []entry.Entry, l landing) {
	for i := range s.step.withTerms {
		r := &s.step.withTerms[i]
		e := due[r.at]
		r.landing, r.landing.due = l, e.Due
		s.step.inFlight[e.Position] = &termsInFlight{Entry: e, sentAs: e.Key, keptTerms: r.keptTerms}
	}
}
