package timer

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// This file tracks the due records that must wait, and appends the commands that they need. The
// window holds the index entries that are due soon in memory. The fence blocks the delivery of a
// record while a change to it is in the staging log but not yet in the index.

// deferredSet holds the entries that are due but have been taken out of the window, because they
// wait for a batch in the staging log. An entry is either fenced, and waits until a possible
// cancellation has been applied, or it waits for the command that expires it or sets its next due
// time. The entries remain in the index. The step lock guards the set.
type deferredSet struct {
	entries     entry.Table[*deferredEntry]
	low         entry.Key        // lower bound of the entries' keys
	fenced      int              // number of fenced entries
	needCommand []entry.Position // entries whose command is not appended yet
	// orderUntil is the staging offset that releases a fenced entry which may be delivered after all.
	// Until then the later entries are fenced too, so that none overtakes.
	orderUntil Offset
	// fencedEnds has the entries whose last command waits until the index has applied more.
	fencedEnds []entry.Position
	// awaitingNext tracks, by partition-log offset, the deliveries of recurring records whose next due
	// time is not in the index yet.
	awaitingNext window.Outstanding
}

// deferredEntry is an entry of a deferredSet.
type deferredEntry struct {
	entry.Entry
	cachedOptions
	until Offset     // staging offset that releases a fenced entry; 0 if not fenced
	op    staging.Op // command that an unfenced entry needs
	sent  bool       // the command is in the staging log
	// skipped is set if op is staging.OpSkip.
	skipped skippedRuns
	// isCharged means that the next run is charged to the owner, whose quota allows it from allowedAt.
	isCharged bool
	allowedAt UnixMs
}

func newDeferredSet() *deferredSet {
	return &deferredSet{low: entry.MaxKey}
}

// put adds an entry unless its position is already in the set.
func (ds *deferredSet) put(e *deferredEntry) {
	if ds.has(e.Position) {
		return
	}
	kept := spareDeferred.take()
	*kept = *e
	ds.entries.Set(e.Position, kept)
	ds.low = entry.Min(ds.low, e.Key)
	if e.delivery.known {
		ds.awaitingNext.Add(e.delivery.base, 1)
	}
	if e.until > 0 {
		ds.fenced++
	} else {
		ds.needCommand = append(ds.needCommand, e.Position)
	}
}

// has reports whether p is in the set.
func (ds *deferredSet) has(p entry.Position) bool { return ds.entries.Get(p) != nil }

// committed returns the entry at p if its delivery has committed, or nil.
func (ds *deferredSet) committed(p entry.Position) *deferredEntry {
	if e := ds.entries.Get(p); e != nil && e.op == staging.OpNext {
		return e
	}
	return nil
}

// remove deletes the entry at p and reports whether it existed. Its memory is then reused.
func (ds *deferredSet) remove(p entry.Position) bool {
	e := ds.entries.Delete(p)
	if e == nil {
		return false
	}
	if e.delivery.known {
		ds.awaitingNext.Done(e.delivery.base)
	}
	if e.until > 0 {
		ds.fenced--
	}
	spareDeferred.giveBack(e)
	if ds.entries.Len() == 0 {
		ds.low, ds.needCommand = entry.MaxKey, ds.needCommand[:0]
	}
	return true
}

// raiseLow makes low exact if that is cheap compared with the removals just made. During a burst
// the set is never empty, and the index can only delete a range below low.
func (ds *deferredSet) raiseLow(removed int) {
	const visitsPerRemoval = 8
	if ds.entries.Len() < visitsPerRemoval*removed {
		ds.low = entry.MaxKey
		for _, e := range ds.entries.All {
			ds.low = entry.Min(ds.low, e.Key)
		}
	}
}

// rekey updates the key of a recurring record that was moved after its delivery. It returns false
// if the record is not waiting for its next due time.
func (ds *deferredSet) rekey(moved entry.Entry) bool {
	e := ds.committed(moved.Position)
	if e == nil {
		return false
	}
	e.Entry = moved
	ds.low = entry.Min(ds.low, moved.Key)
	return true
}

// release removes the fenced entries that waited for the staging log to be applied up to the given
// offset, and calls fn for each. These entries were not cancelled after all, for example because
// two IDs had the same hash.
func (ds *deferredSet) release(to Offset, fn func(e entry.Entry)) {
	ds.needCommand, ds.fencedEnds = append(ds.needCommand, ds.fencedEnds...), nil
	if ds.fenced == 0 {
		return
	}
	for p, e := range ds.entries.All {
		if e.until > 0 && e.until <= to {
			fn(e.Entry)
			ds.remove(p)
		}
	}
}

// deferredAt implements applier.deferred. It finds a delivered recurring record that waits for its
// next due time. The result has the flag Committed, which a leader's index may lack.
func (s *Schedule) deferredAt(k entry.Key) (entry.Entry, bool) {
	d := s.step.deferred.committed(k.Position)
	if d == nil || d.Key != k {
		return entry.Entry{}, false
	}
	e := d.Entry
	e.Flags = e.Flags&^entry.DueNow | entry.Committed
	if invariant.Enabled {
		stored, _, err := s.index.Get(s.partition, k)
		stored.Flags |= entry.Committed
		invariant.Check(err != nil || stored == e, "deferred entry %#v is stored as %#v", e, stored)
	}
	return e, true
}

// commandsMax limits the commands that one step appends, as a single batch.
const commandsMax = 1024

// sendCommands appends the commands that deferred entries are waiting for.
func (s *Schedule) sendCommands() (worked bool, err error) {
	st := &s.step
	now := s.wall()
	if len(st.deferred.needCommand) == 0 || s.mustWait(now) {
		return false, nil
	}
	st.command, st.ids, st.missedRuns = st.command[:0], st.ids[:0], history.Payload{}
	n := min(len(st.deferred.needCommand), commandsMax)
	var ends endings
	var fenced []entry.Position
	for i, p := range st.deferred.needCommand[:n] {
		if ends.bytes > annotationBytesMax {
			n = i
			break
		}
		e := st.deferred.entries.Get(p)
		if e == nil || e.sent {
			continue // The record was cancelled or replaced, or its command is already appended.
		}
		isFenced := false
		c, err := s.commandFor(e, now)
		if err == nil {
			isFenced, err = s.noteEnd(&ends, e, &c, now)
		}
		if isFenced {
			fenced = append(fenced, p)
			continue
		}
		if log.IsTransient(err) {
			s.retryLater(now, err)
			return false, nil
		}
		if err != nil {
			return false, err
		}
		s.noteMissedRuns(e, &c, now)
		st.command = append(st.command, c)
	}
	if len(st.command) > 0 {
		b := staging.WithHistory(staging.BuildCommands(now, st.command), s.takeMissedRuns())
		_, err := s.appendCommands(b, &ends)
		if errors.Is(err, ErrFenced) {
			return true, nil // The next attempt leaves out the fenced records.
		}
		if log.IsTransient(err) {
			s.retryLater(now, err)
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("append %d commands: %w", len(st.command), err)
		}
		for i := range st.command {
			st.deferred.entries.Get(st.command[i].Key.Position).sent = true
		}
	}
	st.deferred.fencedEnds = append(st.deferred.fencedEnds, fenced...)
	st.deferred.needCommand = st.deferred.needCommand[:copy(st.deferred.needCommand,
		st.deferred.needCommand[n:])]
	return true, nil
}

// deliveredRun is all that the next due time of a recurring record depends on.
type deliveredRun struct {
	rule                 staging.Recurrence
	occurrence           entry.Occurrence
	scheduled, delivered UnixMs
}

// lastRun caches one next due time, which the records of a burst often share.
type lastRun struct {
	run     deliveredRun
	next    UnixMs
	hasNext bool
	// regular is the next due time after a prompt delivery, or entry.Never. It is set on demand.
	regular    UnixMs
	hasRegular bool
}

// commandFor builds the command that a deferred record waits for.
func (s *Schedule) commandFor(e *deferredEntry, now UnixMs) (staging.Command, error) {
	if !e.known {
		if err := s.loadOptions(e); err != nil {
			return staging.Command{}, err
		}
	}
	if e.op == staging.OpSkip {
		return s.skipCommand(e, now), nil
	}
	at := len(s.step.ids)
	s.step.ids = append(s.step.ids, e.id...)
	c := staging.Command{Op: e.op, Key: e.Key, ID: s.step.ids[at:]}
	if c.Op != staging.OpNext {
		return c, nil
	}
	// The delivery time can be unknown if an older version wrote the index, because that version did
	// not replay deliveries. Fall back to the time of the latest delivery.
	delivered := min(now, s.o.LastDeliveryMs)
	if e.delivery.known {
		var err error
		if delivered, err = s.effectiveDeliveryTime(e.delivery); err != nil {
			return staging.Command{}, err
		}
	}
	run, last := deliveredRun{e.recur, e.Occurrence, e.scheduled, delivered}, &s.step.lastRun
	var err error
	if run != last.run {
		*last = lastRun{run: run}
		last.next, last.hasNext, err = e.recur.Next(e.Occurrence+1, e.scheduled, delivered)
	}
	if err != nil {
		*last = lastRun{}
		// The rule was valid when the record was accepted, so the time zone database must have changed.
		s.logger.Error("cannot compute the next due time of a recurring record; ending its recurrence",
			zap.Stringer("position", e.Position), zap.Error(err))
	}
	c.Due = last.next
	if last.hasNext {
		s.chargeRun(e, &c, now)
	} else {
		c.Op = staging.OpEnd
	}
	return c, nil
}

// loadOptions reads the schedule options of a deferred record from the staging log. They are not
// cached after a restart.
func (s *Schedule) loadOptions(e *deferredEntry) error {
	d, err := s.decisionAt(e.Entry)
	if err != nil {
		return err
	}
	options, err := d.Options()
	if err != nil {
		return err
	}
	e.cachedOptions = s.cacheOptions(&options, e.delivery)
	e.scheduled, err = s.scheduledFor(e.Entry, &d)
	e.known = err == nil
	return err
}
