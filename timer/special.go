package timer

import "fmt"

// Records with terms: those that have an id, expire or recur. All others pass by this file, but for
// those that an operator touches.

// special is what a record's terms say, kept from its delivery to what comes of it.
type special struct {
	id        string
	recur     Recurrence
	scheduled UnixMs // the time of this occurrence by the rule: not where it was moved to
	known     bool   // false: it has to be read from the staging log
	landing   landing
}

// flyingRecord is a delivery in flight of a record with terms, or of one that was moved since.
type flyingRecord struct {
	Entry     // as the index has it
	flown Key // as the flight has it
	special
	doomed bool // cancelled or replaced since
}

// specialRecord is a record with terms in the delivery that is built.
type specialRecord struct {
	at int // its place in the delivery
	special
	hash  uint64 // of its id
	until Offset // fenced: the staging offset to follow to
}

// judge says what is to be done with a record with terms that is due.
func (s *Schedule) judge(e Entry, d *Decision, now UnixMs) (r specialRecord, v verdict, err error) {
	terms, err := d.Terms()
	if err != nil {
		return r, deliverIt, err
	}
	r.special = special{id: string(terms.ID), recur: terms.Recur, known: true}
	if r.scheduled, err = s.scheduledFor(e, d); err != nil {
		return r, deliverIt, err
	}
	if e.Flags.has(EntryNamed) {
		r.hash = HashID(terms.ID)
		if until, blocked := s.fence.blocked(r.hash); blocked {
			r.until = until
			return r, fenceIt, nil
		}
	}
	if now > terms.Expire {
		return r, expireIt, nil
	}
	return r, deliverIt, nil
}

// scheduledFor returns the time of an occurrence by its rule.
func (s *Schedule) scheduledFor(e Entry, d *Decision) (UnixMs, error) {
	switch {
	case e.Occurrence == 0:
		return d.Due, nil
	case !e.Flags.has(EntryMoved):
		return e.Due, nil
	}
	pl, ok, err := s.o.Index.Place(s.o.Partition, e.first())
	if err == nil && !ok {
		err = fmt.Errorf("%w: %s was moved and has no place", ErrIndex, e.Position)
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

// setAside moves the first ready entry to limbo.
func (s *Schedule) setAside(e Entry, r specialRecord, v verdict) {
	t := &s.turn
	l := limboEntry{Entry: e, special: r.special, verb: VerbExpire}
	if v == fenceIt {
		l.until = r.until
	}
	t.near.skip()
	t.limbo.put(l)
}

// allowed says whether no record of the delivery that was built has been cancelled or replaced
// since. The Sink calls it with the lock held under which cancels are appended.
func (s *Schedule) allowed() bool {
	if s.fence.hasPositions() {
		for i := range s.turn.sending {
			if _, blocked := s.fence.blocked(hashPosition(s.turn.sending[i].Position)); blocked {
				return false
			}
		}
	}
	for i := range s.turn.special {
		r := &s.turn.special[i]
		if r.id == "" {
			continue
		}
		if _, blocked := s.fence.blocked(r.hash); blocked {
			return false
		}
	}
	return true
}

// takenOff notes which records with terms are in the delivery of due that is on its way.
func (s *Schedule) takenOff(due []Entry, l landing) {
	for i := range s.turn.special {
		r := &s.turn.special[i]
		e := due[r.at]
		r.landing, r.landing.due = l, e.Due
		s.turn.flying[e.Position] = &flyingRecord{Entry: e, flown: e.Key, special: r.special}
	}
}
