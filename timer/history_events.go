package timer

import (
	"cmp"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reports to the journal what the logs do to the records with a schedule ID.

// recorder is the part of an applier that reports events.
type recorder struct {
	journal *history.Journal
	// isUnsure is set in a rebuild if cleaning may have removed a record that a later batch affects.
	isUnsure bool
	// cause is the event of the current record or command, without the record that it affects. Its
	// Kind is 0 if there is nothing to report.
	cause    history.Raw
	hasFound bool // the cause has found its record
}

// begin sets the cause for a record or command with the given schedule ID, which may be empty.
func (r *recorder) begin(id []byte, e history.Event) {
	r.cause, r.hasFound = history.Raw{Event: e, ID: batch.WithoutQuotes(id)}, false
	if len(id) == 0 {
		r.cause.Kind = 0
	}
	if r.isUnsure {
		r.cause.Flags |= history.Unsure
	}
}

// noteEffect reports that the cause affects the record of e. For a cancellation it does not matter
// whether a delivery is in flight, because history.Resolve compares it with the deliveries.
func (r *recorder) noteEffect(e *entry.Entry) {
	r.hasFound = true
	if r.cause.Kind == 0 {
		return
	}
	event := r.cause
	event.Position, event.Due = e.Position, e.Due
	if e.Flags.Has(entry.Recurs) {
		event.Flags |= history.Recurs
	}
	r.journal.Add(&event)
}

// beginStaged sets the cause for the staged record at an offset, which ends any pending record with
// the ID.
func (r *recorder) beginStaged(kind history.Kind, id []byte, d *staging.Decision, at Offset) {
	r.begin(id, history.Event{Kind: kind, Time: d.Appended, Offset: at})
}

// noteAccepted reports the staged record of the current cause.
func (r *recorder) noteAccepted(e *entry.Entry, o *staging.ScheduleOptions) {
	if o.HasExpire() {
		r.cause.Expire = o.Expire
	}
	r.cause.Kind = history.Accepted
	if e.Flags.Has(entry.Paused) {
		r.cause.Flags |= history.WhilePaused
	}
	r.noteEffect(e)
}

// finishCancel reports the current cancellation if it has found no record.
func (r *recorder) finishCancel() {
	if !r.hasFound && r.cause.Kind != 0 {
		r.cause.Kind = history.CancelMissed
		r.journal.Add(&r.cause)
	}
}

// beginCommand sets the cause for a command of the batch b.
func (r *recorder) beginCommand(c *staging.Command, b batch.Batch) {
	e := history.Event{Time: b.MaxTimestamp(), Offset: b.BaseOffset()}
	switch {
	case c.Op == staging.OpEnd:
		e.Kind, e.Flags = history.Ended, history.Recurs
	case c.Op == staging.OpExpire:
		e.Kind = history.Expired
	case c.Op == staging.OpCancel:
		e.Kind, e.Flags = history.Cancelled, history.ByOperator
	case c.Op == staging.OpMove && c.Due != c.Key.Due:
		e.Kind, e.Flags, e.NewDue = history.Moved, history.ByOperator, c.Due
	case c.Op == staging.OpReplacedElsewhere:
		e.Kind, e.Flags = history.Replaced, history.Elsewhere
	case c.Op == staging.OpCancelledElsewhere:
		e.Kind, e.Flags = history.Cancelled, history.Elsewhere
	case c.Op == staging.OpPauseRecord:
		e.Kind, e.Flags = history.Paused, history.ByOperator|history.Recurs
	case c.Op == staging.OpResumeRecord:
		e.Kind, e.Flags = history.Resumed, history.ByOperator|history.Recurs
	case c.Op == staging.OpSkip:
		e.Kind, e.Flags = history.RunSkipped, history.Recurs
		if c.Due != entry.Never {
			e.NewDue = c.Due
		}
		if c.Cause == staging.CausePaused {
			e.Flags |= history.WhilePaused
		}
	}
	r.begin(c.ID, e)
}

// finishCommand reports a command that has found no record, if only a rebuild may lack the record.
func (ap *applier) finishCommand(c *staging.Command) error {
	if ap.hasFound || ap.cause.Kind == 0 || ap.isDelivered == nil ||
		!ap.isUnsure && (c.Op != staging.OpMove || !ap.isDelivered(c.Key.Position)) {
		return nil
	}
	// A record with an override is in the index, so the command had an outdated key.
	if _, isIndexed, err := ap.override(c.Key.Position); err != nil ||
		isIndexed && !c.Op.IsPropagated() {
		return err
	}
	ap.cause.Flags |= history.NotFound
	ap.noteEffect(&entry.Entry{Key: c.Key})
	return nil
}

// applyHistory passes the payload of a command or settlement batch to the journal, and returns it.
func (r *recorder) applyHistory(b batch.Batch) (history.Payload, error) {
	p, err := history.ReadPayload(staging.HistoryOf(b), b.BaseOffset())
	r.journal.Apply(&p, b.BaseOffset(), b.MaxTimestamp())
	return p, err
}

// noteDelivered reports a committed delivery, which was made at the given time.
func (r *recorder) noteDelivered(d *staging.Delivered, at UnixMs) {
	if len(d.ID) > 0 {
		r.journal.Add(&history.Raw{
			ID:   batch.WithoutQuotes(d.ID),
			Kind: history.Delivered, Time: at, Position: d.Position, Due: d.Due, Offset: d.Offset,
		})
	}
}

// noteMissedRuns adds an event to the batch of commands that is being built, if the command c for a
// delivered run leaves out later runs. The command alone does not show that.
func (s *Schedule) noteMissedRuns(e *deferredEntry, c *staging.Command, now UnixMs) {
	last := &s.step.lastRun
	if e.op != staging.OpNext || e.id == "" || !s.isHistoryOn() {
		return
	}
	isOverQuota := c.Cause == staging.CauseOverQuota
	// A cron has at most one run a second, so a prompt delivery cannot pass the next one.
	late, period := last.run.delivered.Sub(e.scheduled), cmp.Or(e.recur.Every, time.Second)
	if !isOverQuota && late < period {
		return
	}
	if !last.hasRegular {
		due, ok, _ := e.recur.Next(e.Occurrence+1, e.scheduled, e.scheduled) // commandFor logs errors.
		last.hasRegular, last.regular = true, entry.Never
		if ok {
			last.regular = due
		}
	}
	event := history.Raw{
		ID:   batch.WithoutQuotes(c.ID),
		Kind: history.RunsMissed, Flags: history.Recurs, Time: now, Position: e.Position,
		Due: last.regular,
	}
	event.Position.Occurrence++
	if c.Op == staging.OpNext {
		event.NewDue = c.Due
	}
	if isOverQuota {
		event.Flags |= history.OverQuota
	}
	if event.Due != entry.Never && event.Due != event.NewDue {
		s.step.missedRuns.Add(&event)
	}
}

// takeMissedRuns returns the payload of the events that noteMissedRuns has collected, or nil.
func (s *Schedule) takeMissedRuns() []byte {
	if s.step.missedRuns.Len() == 0 {
		return nil
	}
	s.step.missedRuns.Type = history.NewEvents
	return s.step.missedRuns.Take()
}
