package timer

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file compares new declarations with the pending recurring records. A declaration is a
// produced recurring record with a schedule ID, and a run is one delivery of a recurring record. A
// declaration continues the pending record with its ID, unless it names a new first run; see
// staging/edit.go. If it differs, the new record replaces the old one and delivers the next run.
// Until then, a hold keeps the old record from delivering that run.

const (
	// holdTime is how long the next run of a recurring record is held back while a new declaration
	// replaces the record. The run is delayed this long only if neither the new record nor EndHolds
	// follows.
	holdTime = 5 * time.Second
	// lookupsPerLock is the number of records read per acquisition of the step lock (Schedule.step).
	// Deliveries wait while that lock is held.
	lookupsPerLock = 256
	// holdsMax bounds the held runs of a partition.
	holdsMax = 1 << 16
	// untilHoldEnds is the deferredEntry.until of a held run. Other deferred entries wait until the
	// index has applied the staging offset in that field. This value is never reached, so only
	// releaseHolds ends the wait.
	untilHoldEnds Offset = math.MaxInt64
)

// holds tracks the runs that must not be delivered, because a new record is about to take them
// over. Times are Clock.Elapsed values. The step lock guards the struct.
type holds struct {
	ends    map[entry.Position]time.Duration
	sweepAt time.Duration // next check for expired holds
}

// UnappliedEnd returns the end offset of the last staged batch that may change one of the schedule
// IDs and is not in the index yet. Lookups of the IDs are up to date once the index has reached
// that offset. It returns 0 if they already are.
func (s *Schedule) UnappliedEnd(ids []string) (to Offset) {
	for _, id := range ids {
		until, _ := s.fence.blocked(staging.HashIDString(id))
		to = max(to, until)
	}
	return to
}

// ExpectRecurring reports the end offset of a staged batch that has a recurring record.
func (s *Schedule) ExpectRecurring(end Offset) { raise(&s.recurringTo, end) }

// MayHaveRecurring reports whether IsRecurring can be true for any ID. It reads only memory.
func (s *Schedule) MayHaveRecurring() bool {
	return !s.IsRecovering() && (!s.hasApplied(Offset(s.recurringTo.Load())) ||
		s.summary.Next(dues.Earliest, true) != entry.Never)
}

// IsRecurring reports whether an acknowledged recurring record is pending with the schedule ID. It
// waits for the index only if such a record may be missing there.
func (s *Schedule) IsRecurring(ctx context.Context, id string) (bool, error) {
	to := min(Offset(s.recurringTo.Load()), s.UnappliedEnd([]string{id}), s.watermarks().staging)
	if err := s.updateTo(ctx, to); err != nil {
		return false, err
	}
	e, ok, err := s.LookupID(id)
	return ok && e.Flags.Has(entry.Recurs), err
}

// EachContinuedJob calls fn for each declaration that continues a pending recurring record of this
// partition. running tells the new record where to resume: the next due time and the runs left. If
// the content has changed, the next run is held back so that only the new record delivers it.
// ids, hashes and declared are parallel slices. fn must not block.
func (s *Schedule) EachContinuedJob(
	ctx context.Context, ids []string, hashes []uint64, declared []staging.Declaration,
	fn func(i int, running staging.Running),
) error {
	if err := s.updateTo(ctx, s.UnappliedEnd(ids)); err != nil {
		return err
	}
	var local []int
	if err := s.EachPendingID(ids, hashes, func(i int) { local = append(local, i) }); err != nil {
		return err
	}
	for chunk := range slices.Chunk(local, lookupsPerLock) {
		if !s.lockStep(ctx, math.MaxInt64) {
			return ErrIndexBehind
		}
		for _, i := range chunk {
			running, ok, err := s.continuedLocked(ids[i], declared[i])
			if err != nil {
				s.step.Unlock()
				return err
			}
			if ok {
				fn(i, running)
			}
		}
		s.step.Unlock()
	}
	return nil
}

// continuedLocked returns the state of the recurring record with the given ID. ok is false if d
// neither continues a record in this partition nor replaces a paused one. If the content changes,
// it holds the record's next run. The caller has the step lock.
func (s *Schedule) continuedLocked(
	id string, d staging.Declaration,
) (running staging.Running, ok bool, err error) {
	e, ok, err := s.LookupID(id)
	if err != nil || !ok || !e.Flags.Has(entry.Recurs) || s.step.role != roleLeader {
		return running, false, err
	}
	r, err := s.ReadPending(e)
	if errors.Is(err, ErrSettled) {
		return running, false, nil
	} else if err != nil {
		return running, false, err
	}
	// The decision is the header in which the leader stored the due time and recurrence rule.
	options, err := r.Decision.Options()
	if err != nil {
		return running, false, err
	}
	// A record with headers that only an older version accepted matches no new declaration.
	earlier, parseErr := r.Declaration(&options)
	isPaused := e.Flags.Has(entry.Paused)
	restarted := staging.Running{IsPaused: true, Restarts: true}
	if continues := parseErr == nil && d.Edits(earlier, s.wall()); !continues {
		return restarted, isPaused, nil
	}
	scheduled, err := s.scheduledFor(e, &r.Decision)
	if err != nil {
		return running, false, err
	}
	if r.Decision.DueOf(e) != e.Due {
		e.Flags &^= entry.Moved // At most a pause has set the flag.
	}
	next, ok := s.nextRun(e, scheduled, options.Recur)
	if !ok {
		return restarted, isPaused, nil
	}
	if d.Continues(earlier) && d.HasContentOf(earlier) {
		return staging.Running{IsSame: true}, true, nil // No hold is needed.
	}
	s.hold(next)
	return d.Resume(earlier, staging.Running{
		Due: max(next.Due, 0), Left: max(options.Recur.Count-int32(next.Occurrence), 0),
		Cron: options.Recur.Cron, Tz: options.Recur.Tz, Jitter: options.Recur.Jitter,
		IsMoved:  e.Flags.Has(entry.Moved) && next.Occurrence == e.Occurrence && e.Due != scheduled,
		IsPaused: isPaused,
	}, s.wall()), true, nil
}

// nextRun returns the first run of a recurring record that is not in the partition log yet. ok is
// false after the last run.
func (s *Schedule) nextRun(
	e entry.Entry, scheduled UnixMs, r staging.Recurrence,
) (next entry.Key, ok bool) {
	next = e.Key
	flight, d := s.step.inFlight[e.Position], s.step.deferred.committed(e.Position)
	if flight == nil && d == nil && !e.Flags.Has(entry.Committed) {
		if !e.Flags.Has(entry.Moved) {
			next.Due = scheduled // For a first due time in the past, e.Due is the append time.
		}
		return next, true
	}
	delivered := s.wall()
	if flight != nil {
		delivered = flight.delivery.at
	} else if d != nil && d.delivery.known {
		delivered = d.delivery.at
	}
	next.Occurrence++
	next.Due, ok, _ = r.Next(next.Occurrence, scheduled, delivered) // An error ends the record.
	return next, ok
}

// hold holds a run back for holdTime. A producer that keeps retrying a rejected batch cannot extend
// the hold indefinitely.
func (s *Schedule) hold(run entry.Key) {
	h := &s.step.holds
	_, isHeld := h.ends[run.Position]
	if len(h.ends) >= holdsMax || isHeld && run.Due.Add(holdTime) < s.wall() {
		return
	}
	if h.ends == nil {
		h.ends = map[entry.Position]time.Duration{}
	}
	h.ends[run.Position] = s.o.Clock.Elapsed() + holdTime
}

// EndHolds releases the held runs of the records with the given IDs, because no new record will
// take them over.
func (s *Schedule) EndHolds(ctx context.Context, ids []string) error {
	var runs []entry.Position
	for _, id := range ids {
		e, ok, err := s.LookupID(id)
		if err != nil {
			return err
		}
		if next := e.Position; ok {
			next.Occurrence++ // This run is the held one if the current run is being delivered.
			runs = append(runs, e.Position, next)
		}
	}
	if !s.lockStep(ctx, math.MaxInt64) {
		return ErrIndexBehind
	}
	defer s.wakeLoop()
	defer s.step.Unlock()
	h := &s.step.holds
	for _, run := range runs {
		if _, isHeld := h.ends[run]; isHeld {
			h.ends[run], h.sweepAt = 0, 0 // The next step treats the hold as expired.
		}
	}
	return nil
}

// holdSweep is how often the holds are checked while there are any.
const holdSweep = time.Second

// releaseHolds ends the expired holds. A run that became due while it was held returns to the
// window, the in-memory queue from which records are delivered.
func (s *Schedule) releaseHolds() {
	st := &s.step
	if len(st.holds.ends) == 0 {
		st.holds.ends = nil
		return
	}
	now := s.o.Clock.Elapsed()
	if now < st.holds.sweepAt {
		return
	}
	st.holds.sweepAt = now + holdSweep
	for p, end := range st.holds.ends {
		if now < end {
			continue
		}
		delete(st.holds.ends, p)
		if e := st.deferred.entries[p]; e != nil && e.until == untilHoldEnds {
			st.deferred.remove(p)
			st.window.Arrive(e.Entry)
		}
	}
}
