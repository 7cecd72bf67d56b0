package history

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file turns raw events into what happened. A replay of the staging log cannot tell whether a
// cancellation or a move came before the delivery, so the deliveries decide that here. The events'
// times decide only what the logs leave open, because a clock may step back.

// Resolve returns the history of one ID in one partition, oldest first. raw may have any order and
// duplicates. isInFlight reports whether a delivery has been appended and is not in raw yet.
func Resolve(raw []Event, isInFlight func(p entry.Position) bool) []Event {
	changes, deliveries := split(raw)
	delivered := make(map[entry.Position]UnixMs, len(deliveries))
	for _, d := range deliveries {
		delivered[d.Position] = d.Due
	}
	changes = withoutLateMoves(withoutStaleMoves(changes), delivered)
	r := resolver{
		records: map[entry.Position]Flags{},
		isSent: func(p entry.Position) bool {
			_, ok := delivered[p]
			return ok || isInFlight(p)
		},
	}
	for _, e := range raw {
		switch {
		case e.Kind == ExtraRun:
			r.records[e.Position] |= Extra
		case e.hasRecord() && (e.Flags.Has(Recurs) || e.Position.Occurrence > 0):
			r.records[e.Position.First()] |= Recurs
		}
	}
	for i := range deliveries {
		deliveries[i].Flags |= r.records[deliveries[i].Position.First()]
	}
	for _, e := range interleave(changes, deliveries) {
		r.add(e)
	}
	return r.out
}

// hasRecord reports whether Position is a record's. In a command from another partition that found
// no record, it is the bound below which the command applies.
func (e *Event) hasRecord() bool {
	return e.Kind != CancelMissed && e.Flags&(Elsewhere|NotFound) != Elsewhere|NotFound
}

// split returns the deliveries and the other events, each in log order and without duplicates.
func split(raw []Event) (changes, deliveries []Event) {
	seen := map[Event]bool{}
	for _, e := range raw {
		identity := Event{Kind: e.Kind, Offset: e.Offset, Position: e.Position}
		if e.CancelsID() && !e.Flags.Has(Elsewhere) {
			identity = Event{Kind: Cancelled, Offset: e.Offset} // Replicas may differ in what it found.
		}
		switch {
		case seen[identity]:
		case e.Kind == Delivered:
			deliveries = append(deliveries, e)
		default:
			changes = append(changes, e)
		}
		seen[identity] = true
	}
	rank := func(e Event) int { return slices.Index([]Kind{Accepted, Ended}, e.Kind) }
	byOffset := func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(rank(a), rank(b)))
	}
	slices.SortStableFunc(changes, byOffset)
	slices.SortStableFunc(deliveries, byOffset)
	return changes, deliveries
}

// withoutStaleMoves removes the moves that found no record because it had another due time.
func withoutStaleMoves(changes []Event) []Event {
	dues := map[entry.Position]UnixMs{}
	kept := changes[:0]
	for _, e := range changes {
		if due, ok := dues[e.Position]; ok && e.Kind == Moved && e.Flags.Has(NotFound) && e.Due != due {
			continue
		}
		if e.Kind == Accepted || e.Kind.hasNewDue() {
			dues[e.Position] = cmp.Or(e.NewDue, e.Due)
		}
		kept = append(kept, e)
	}
	return kept
}

// withoutLateMoves keeps those moves of a delivered run that lead to its delivery's due time.
func withoutLateMoves(changes []Event, delivered map[entry.Position]UnixMs) (kept []Event) {
	before := map[entry.Position]UnixMs{} // the due time before the changes seen so far
	for _, e := range slices.Backward(changes) {
		if due, ok := delivered[e.Position]; ok && (e.Kind == Moved || e.Kind == RunSkipped) {
			if e.Kind == Moved && e.NewDue != cmp.Or(before[e.Position], due) {
				continue
			}
			before[e.Position], e.Flags = e.Due, e.Flags&^NotFound
		}
		kept = append(kept, e)
	}
	slices.Reverse(kept)
	return kept
}

// interleave puts each delivery after the changes that precede it. The fence stops a record from
// being delivered once a later record or a cancellation with its ID is in the log.
func interleave(changes, deliveries []Event) (all []Event) {
	for _, d := range deliveries {
		n := 0
		for i, e := range changes {
			if e.Offset <= d.Position.Offset || leadsTo(&e, &d) {
				n = i + 1
			}
		}
		// An extra run is independent of its job, so the times decide.
		for n < len(changes) && changes[n].Time < d.Time &&
			(changes[n].Kind == ExtraRun || d.Flags.Has(Extra)) {
			n++
		}
		all, changes = append(append(all, changes[:n]...), d), changes[n:]
	}
	return append(all, changes...)
}

// leadsTo reports whether the change e took effect before the delivery d of the same record.
func leadsTo(e, d *Event) bool {
	if !e.hasRecord() || e.Flags.Has(NotFound) || e.Position.First() != d.Position.First() {
		return false
	}
	return e.Position.Occurrence < d.Position.Occurrence || e.Position == d.Position &&
		(e.Kind.hasNewDue() || e.Kind == Resumed && e.Time <= d.Time)
}

// resolver follows the pending record of an ID through its events.
type resolver struct {
	records map[entry.Position]Flags // Recurs or Extra, by first position
	isSent  func(p entry.Position) bool
	out     []Event

	isKnown   bool  // the events so far show whether a record is pending
	isPending bool  // valid if isKnown
	latest    Event // the position and due time of the pending record
}

func (r *resolver) add(e Event) {
	if e.hasRecord() {
		e.Flags |= r.records[e.Position.First()]
	}
	isEnd := e.Kind == Cancelled || e.Kind == Replaced
	switch {
	case e.Kind == Accepted && e.Flags.Has(Unsure) && r.isPending:
		r.emit(r.ofPending(Event{Kind: Replaced, Time: e.Time, Offset: e.Offset}))
	case e.Kind == CancelMissed && e.Flags.Has(Unsure) && r.isPending:
		e.Kind = Cancelled
		e = r.ofPending(e)
	case e.Kind == CancelMissed:
	case !e.hasRecord():
		if !r.isPending || r.latest.Position.First().Compare(e.Position) >= 0 {
			return
		}
		e = r.ofPending(e)
	case isEnd && !e.Flags.Has(Recurs) && r.isSent(e.Position): // It came too late.
		if !e.CancelsID() || e.Flags.Has(Elsewhere) {
			return
		}
		kept := e.Flags & (Forwarded | ByOperator | OfID)
		e = Event{Kind: CancelMissed, Flags: kept, Time: e.Time, Offset: e.Offset}
	case e.Kind == Moved && e.Flags.Has(NotFound) && !e.Flags.Has(Unsure):
		return
	case e.Flags.Has(NotFound), e.Kind == RunsMissed:
		if r.isKnown && !r.mayBePending(&e) {
			return
		}
	}
	r.emit(e)
	if e.Kind == RunSkipped && e.NewDue == 0 {
		e.Kind, e.Flags = Ended, Recurs
		r.emit(e)
	}
}

// mayBePending reports whether a command fits the pending record.
func (r *resolver) mayBePending(e *Event) bool {
	return r.isPending && r.latest.Position.First() == e.Position.First() &&
		(e.Flags.Has(Recurs) || r.latest.Due == e.Due)
}

// ofPending makes e an event of the pending record.
func (r *resolver) ofPending(e Event) Event {
	e.Position, e.Due = r.latest.Position, r.latest.Due
	e.Flags |= r.records[e.Position.First()]
	return e
}

func (r *resolver) emit(e Event) {
	e.Flags &^= NotFound
	if e.Kind != CancelMissed || r.isKnown {
		e.Flags &^= Unsure
	}
	switch {
	case e.Flags.Has(Extra):
	case e.Kind == Cancelled, e.Kind == Replaced, e.Kind == Expired, e.Kind == Ended,
		e.Kind == CancelMissed, e.Kind == Delivered && !e.Flags.Has(Recurs):
		r.isKnown, r.isPending = true, false
	default:
		r.isKnown, r.isPending = true, true
		r.latest = Event{Position: e.Position, Due: cmp.Or(e.NewDue, e.Due)}
	}
	if n := len(r.out) - 1; n >= 0 && e.Kind == RunSkipped {
		if last := &r.out[n]; last.Kind == e.Kind && last.Flags == e.Flags && last.NewDue == e.Due {
			last.Time, last.NewDue = e.Time, e.NewDue
			return
		}
	}
	r.out = append(r.out, e)
}
