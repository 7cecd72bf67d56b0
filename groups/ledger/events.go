package ledger

import (
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file collects the failures and outcomes of records, for their history. An event leaves the
// ledger only once the change that contains it is stored, so a crash cannot make it untrue.

// EventKind says what has happened to a record. The numbers are stored.
type EventKind uint8

// The kinds. Those from EventReleased on end an attempt without an acceptance.
const (
	EventAccepted EventKind = iota
	EventDeadLettered
	EventDropped
	EventRedriven // not produced by a ledger
	EventReleased
	EventRejected
	EventLockExpired
	EventWorkerLost
	EventPutOff // uses no attempt, so Event.Attempt is the previous one
)

// IsOfAttempt reports whether the event is about one attempt, and not about the record's outcome.
func (k EventKind) IsOfAttempt() bool { return k >= EventReleased }

// Event is something that has happened to the records from First to Last.
type Event struct {
	First, Last batch.Offset
	At          clock.UnixMs
	// Text is the worker's reason, the topic of a dead letter, or the state in which a cancellation
	// has found the record.
	Text string
	// Copy is the offset at which a redriven record was appended, or 0 if that is unknown.
	Copy    batch.Offset
	Attempt int16
	Kind    EventKind
	Why     share.DropReason // for EventDropped and EventDeadLettered
	// IsForLetter means that a dead letter will quote Text.
	IsForLetter bool
}

// eventBytes is the size of an Event. eventBytesMax bounds the events of a ledger whose changes are
// not being stored. Further events are lost.
const eventBytes, eventBytesMax = 56, 16 << 20

// Bytes estimates the memory of the event.
func (e *Event) Bytes() int64 { return eventBytes + int64(len(e.Text)) }

// events holds the events whose changes are not known to be stored.
type events struct {
	all     []Event
	changed int // how many of them Change has covered
	bytes   int64
	lost    Loss
}

// Loss counts lost events, and bounds the offsets that they were about.
type Loss struct {
	Events      int64
	First, Last batch.Offset
}

// Add adds other, which must not be empty, to l.
func (l *Loss) Add(other Loss) {
	if l.Events == 0 {
		*l = other
		return
	}
	*l = Loss{l.Events + other.Events, min(l.First, other.First), max(l.Last, other.Last)}
}

// TakeLoss returns the events that were lost to the memory limit since the last call.
func (l *Ledger) TakeLoss() (lost Loss) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	lost, l.events.lost = l.events.lost, Loss{}
	return lost
}

func (s *events) add(e Event) {
	if n := len(s.all); n > s.changed && s.all[n-1].Last+1 == e.First {
		joined := e
		joined.First, joined.Last = s.all[n-1].First, s.all[n-1].Last
		if joined == s.all[n-1] {
			s.all[n-1].Last = e.Last
			return
		}
	}
	if s.bytes < eventBytesMax {
		s.all, s.bytes = append(s.all, e), s.bytes+e.Bytes()
	} else {
		s.lost.Add(Loss{1, e.First, e.Last})
	}
}

// reason returns a valid and bounded copy of the reason. f may be nil.
func (f *Failure) reason() string {
	if f == nil {
		return ""
	}
	// The replacements may make the text longer.
	return CutReason(strings.ToValidUTF8(f.Reason, "\uFFFD"))
}

// record adds an event of e's current attempt. Nobody can ask for the history of a record without
// an ID, but lists and dead letters show its reasons.
func (l *Ledger) record(e *entry, kind EventKind, reason string, at Moment) {
	if reason == "" && (e.isAnonymous || kind == EventPutOff) {
		return
	}
	isFinal := kind == EventRejected || kind == EventReleased && e.count >= l.rules.DeliveryLimit
	l.events.add(Event{
		First: e.offset, Last: e.offset, At: at.Now, Text: reason, Attempt: e.count, Kind: kind,
		IsForLetter: isFinal && l.rules.WritesDeadLetters,
	})
}

// TakeEvents returns the events up to the last Change, which the coordinator must have stored.
func (l *Ledger) TakeEvents(at Moment) []Event {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	s := &l.events
	if s.changed == 0 {
		return nil
	}
	taken := s.all[:s.changed]
	s.all, s.changed = slices.Clone(s.all[s.changed:]), 0
	for i := range taken {
		s.bytes -= taken[i].Bytes()
		if taken[i].At == 0 { // Ledger.move does not know the time.
			taken[i].At = at.Now
		}
	}
	return taken
}

// HasEventInFlight reports whether the last Change has covered an event of a record, which
// TakeEvents has not returned yet.
func (l *Ledger) HasEventInFlight(offset batch.Offset) bool {
	return slices.ContainsFunc(l.events.all[:l.events.changed],
		func(e Event) bool { return e.First <= offset && offset <= e.Last })
}
