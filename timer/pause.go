package timer

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file pauses recurring records, and skips the runs that are paused or too late. A paused
// record keeps its timetable, so it needs no place of its own in the index.

// setPaused pauses or resumes a recurring record. A delivery in flight is not affected. The entry
// gets a due-time override, so that cleaning writes its state before it deletes the command.
func (ap *applier) setPaused(e entry.Entry, isPaused bool) Outcome {
	ap.hasFound = true
	if !e.Flags.Has(entry.Recurs) {
		return OutcomeNotPending
	}
	if e.Flags.Has(entry.Paused) == isPaused {
		return OutcomeDone
	}
	ap.noteEffect(&e)
	if !e.HasOverride() {
		ap.overrides.Set(e.First(), index.Override{Key: e.Key, Scheduled: e.Due})
	}
	e.Flags = e.Flags ^ entry.Paused | entry.Moved
	ap.setFlags(e)
	if ap.onFlags != nil && ap.isInMemory(e) {
		e.Flags &^= entryStays
		ap.onFlags(e)
	}
	return OutcomeDone
}

// skip applies an OpSkip. Like a move, it keeps the occurrence. Unlike a move, it also changes the
// time from which the following run is computed.
func (ap *applier) skip(c *staging.Command) error {
	e, ok, err := ap.get(c.Key)
	switch {
	case err != nil || !ok || e.Flags.Has(entry.CancelledInFlight):
	case c.Due == entry.Never:
		ap.noteEffect(&e)
		ap.end(e, string(c.ID))
	default:
		ap.noteEffect(&e)
		ap.setDue(e, c, c.Due)
	}
	return err
}

// updateFlags implements applier.onFlags. It updates the copy of an entry that is in memory.
func (s *Schedule) updateFlags(e entry.Entry) {
	if f := s.step.inFlight.Get(e.Position); f != nil {
		f.Flags = e.Flags
	} else if !s.step.deferred.updateFlags(e) {
		s.step.window.Update(e)
	}
}

// updateFlags reports whether the set has the entry.
func (ds *deferredSet) updateFlags(e entry.Entry) bool {
	d := ds.entries.Get(e.Position)
	if d != nil {
		d.Flags = e.Flags
	}
	return d != nil
}

// skippedRuns describes the runs that a due record skips. The zero value means none.
type skippedRuns struct {
	cause staging.Cause
	upTo  UnixMs
}

// runsToSkip decides whether the run of a due record is skipped. If the run is too late, a later
// one that is still within the limit is kept.
func runsToSkip(e entry.Entry, r *cachedOptions, due, now UnixMs) skippedRuns {
	if e.Flags.Has(entry.Paused) {
		return skippedRuns{staging.CausePaused, now}
	}
	if limit := r.recur.MaxLateness; limit > 0 && now > due.Add(limit) {
		return skippedRuns{staging.CauseTooLate, now.Add(-limit - time.Millisecond)}
	}
	return skippedRuns{}
}

// skipCommand builds the command for a record that was deferred to skip its run.
func (s *Schedule) skipCommand(e *deferredEntry, now UnixMs) staging.Command {
	skip := func(upTo UnixMs) staging.Command {
		return e.recur.Skip(e.Key, e.id, e.scheduled, upTo, e.skipped.cause)
	}
	if e.skipped.cause == staging.CausePaused {
		s.charge(e, skipBytes+len(e.id), now)
		return skip(max(e.skipped.upTo, e.allowedAt-1))
	}
	if elapsed := s.o.Clock.Elapsed(); elapsed >= s.step.runQuota.lateLogFrom {
		s.step.runQuota.lateLogFrom = elapsed + skipLogInterval
		s.logger.Warn("a recurring record skips a run that is later than its maximum lateness",
			zap.Stringer("position", e.Position), zap.Int64("due_ms", int64(e.Due)),
			zap.Duration("max_lateness", e.recur.MaxLateness))
	}
	// Bisect for the newest run that is due. The oldest run within the limit could be too late again
	// by the time the command is durable, and so could each one after it.
	c := skip(e.skipped.upTo)
	for low, high := e.skipped.upTo, now; c.Due <= now && high-low > 1; {
		middle := low + (high-low)/2
		if later := skip(middle); later.Due <= now {
			c, low = later, middle
		} else {
			high = middle
		}
	}
	return c
}
