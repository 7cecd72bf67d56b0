package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file handles the delivery of records with schedule options (a schedule ID, an expiry or a
// recurrence), and of records that an operator command refers to.

// cachedOptions holds a record's schedule options from its delivery until the resulting command,
// which saves a second read of the staging log.
type cachedOptions struct {
	id        string
	extraOf   string // the ID of the recurring record of which this is an extra run
	recur     staging.Recurrence
	owner     staging.Owner
	scheduled UnixMs // time of this occurrence by the rule, ignoring moves
	known     bool   // if false, the options have not been read yet
	delivery  deliveryInfo
	declared  *staging.Declaration // may be set for a last run; see noteLastRun
}

// cacheOptions copies a record's options. The caller sets scheduled and known.
func (s *Schedule) cacheOptions(o *staging.ScheduleOptions, delivery deliveryInfo) cachedOptions {
	q := &s.step.runQuota
	q.lastOwner = o.Owner.Copy(q.lastOwner)
	return cachedOptions{
		id: string(o.ID), extraOf: string(o.ExtraRunOf), recur: o.Recur, owner: q.lastOwner,
		delivery: delivery,
	}
}

// inFlightRecord tracks an in-flight record that has schedule options or was moved in flight.
type inFlightRecord struct {
	entry.Entry           // current index entry
	sentAs      entry.Key // key at the time of the delivery
	cachedOptions
	cancelled bool // cancelled or replaced in flight
	// offset and dueAs are the delivered record's offset, and the due time in its header.
	offset Offset
	dueAs  UnixMs
}

// optionsRecord is a record with schedule options in the delivery batch being built.
type optionsRecord struct {
	at int // index in the batch
	cachedOptions
	hash    uint64 // hash of the schedule ID
	until   Offset // staging offset that releases the record, if it is fenced
	due     UnixMs // the time in the header of the delivered record
	skipped skippedRuns
}

// classify decides whether a due record with schedule options is delivered, fenced, expired or
// skipped. It sets c.options.
func (s *Schedule) classify(c *candidate, e entry.Entry, now UnixMs) (v verdict, err error) {
	d, options, r := &c.decision, &c.decoded, &c.options
	*r = optionsRecord{cachedOptions: s.cacheOptions(options, deliveryInfo{})}
	r.known, r.due = true, d.DueOf(e)
	r.scheduled, err = s.scheduledFor(e, d)
	if err != nil {
		return verdictDeliver, err
	}
	if e.Flags.Has(entry.HasID) {
		r.hash = staging.HashID(options.ID)
		if until, blocked := s.fence.blocked(r.hash); blocked {
			r.until = until
			return verdictFence, nil
		}
	}
	if options.Home != nil { // A failure has kept the edit's leader from sending it there.
		s.step.holds.put(r.id, hold{isStored: s.step.holds.byID[r.id].isStored})
	}
	if e.Flags.Has(entry.Recurs) && s.step.holds.has(r.id) {
		r.until = untilHoldEnds
		return verdictFence, nil
	}
	if now > options.Expire {
		return verdictExpire, nil
	}
	r.skipped = runsToSkip(e, &r.cachedOptions, r.due, now)
	if r.skipped.cause != staging.CauseNone {
		return verdictSkip, nil
	}
	return verdictDeliver, nil
}

// scheduledFor returns the time for which an occurrence was scheduled, ignoring moves.
func (s *Schedule) scheduledFor(e entry.Entry, d *staging.Decision) (UnixMs, error) {
	switch {
	case e.Occurrence == 0 && (!e.Flags.Has(entry.Moved) || !e.Flags.Has(entry.Recurs)):
		return d.Scheduled(0, d.DeliverFrom()), nil
	case !e.Flags.Has(entry.Moved):
		return e.Due, nil
	}
	ov, ok, err := s.index.Override(s.partition, e.First())
	if err == nil && !ok {
		err = fmt.Errorf("%w: moved record %s has no due-time override", index.ErrFailed, e.Position)
	}
	return d.Scheduled(e.Occurrence, ov.Scheduled), err
}

// verdict is the action to take for a due record.
type verdict uint8

const (
	verdictDeliver verdict = iota
	verdictFence           // wait for an unapplied cancellation, replacement or move
	verdictExpire
	verdictSkip // the run is paused or too late
)

// deferEntry moves e, the first ready entry, from the window to the deferred set.
func (s *Schedule) deferEntry(e entry.Entry, r optionsRecord, v verdict) {
	st := &s.step
	deferred := deferredEntry{Entry: e, cachedOptions: r.cachedOptions, op: staging.OpExpire}
	if v == verdictFence {
		deferred.until = r.until
		// A timeout that is cancelled at its due time must not hold up the others.
		mayStay := e.Flags.Has(entry.DueNow) || s.fence.maySpare(e.Position)
		if mayStay && r.until != untilHoldEnds {
			st.deferred.orderUntil = r.until
		}
	} else if v == verdictSkip {
		deferred.op, deferred.skipped = staging.OpSkip, r.skipped
	}
	st.window.Skip()
	st.deferred.put(&deferred)
}

// allowed reports whether no record of the finished batch has been fenced since it was added. The
// Sink calls it under the lock that covers the appends of cancellations, so it is also the moment
// from which the records count as jobs.
func (s *Schedule) allowed() bool {
	if s.fence.hasPositions() {
		for i := range s.step.sending {
			if _, blocked := s.fence.blocked(hashPosition(s.step.sending[i].Position)); blocked {
				return false
			}
		}
	}
	for i := range s.step.withOptions {
		r := &s.step.withOptions[i]
		if r.id == "" {
			continue
		}
		if _, blocked := s.fence.blocked(r.hash); blocked {
			return false
		}
	}
	s.noteDeliveredJobs()
	return true
}

// trackInFlight adds the records with schedule options in the batch just appended to step.inFlight.
func (s *Schedule) trackInFlight(due []entry.Entry, info deliveryInfo) {
	for i := range s.step.withOptions {
		r := &s.step.withOptions[i]
		e := due[r.at]
		r.delivery, r.delivery.due = info, e.Due
		f := spareInFlight.take()
		f.Entry, f.sentAs, f.cachedOptions = e, e.Key, r.cachedOptions
		f.offset, f.dueAs = info.base+Offset(r.at), r.due
		s.step.inFlight.Set(e.Position, f)
	}
}
