package timer

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file compares new declarations with the pending and the ended recurring records. A
// declaration is a produced recurring record with a schedule ID, and a run is one delivery of a
// recurring record. A declaration continues the record with its ID; see staging/edit.go. If it
// differs, the new record replaces the old one and delivers the next run. Until then, a hold keeps
// the old record from delivering that run.

// lookupsPerLock is the number of records read per acquisition of the step lock (Schedule.step).
// Deliveries wait while that lock is held.
const lookupsPerLock = 256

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

// EachContinuedJob calls fn for each declaration whose ID belongs to a pending or an ended record
// of this partition. running tells the new record where to resume: the next due time and the runs
// left. If the record changes, it is held, so that only the new record delivers its next run. The
// caller must then call SecureHolds. ids, hashes and declared are parallel. fn must not block.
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
		if isFirst := chunk[0] == local[0]; isFirst && len(s.step.holds.byID) >= holdsMax {
			s.step.Unlock()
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

// continuedLocked returns the state of the record with the given ID. ok is false if this partition
// has none. The caller has the step lock.
func (s *Schedule) continuedLocked(
	id string, d staging.Declaration,
) (running staging.Running, ok bool, err error) {
	if s.step.role != roleLeader {
		return running, false, nil
	}
	if err := s.loadHolds(); err != nil {
		return running, false, err
	}
	e, ok, err := s.LookupID(id)
	switch {
	case err != nil:
		return running, false, err
	case ok && e.Flags.Has(entry.Recurs):
		running, err = s.resume(id, e, d)
		if errors.Is(err, ErrSettled) {
			return running, false, nil
		}
		return running, err == nil, err
	case ok:
		return staging.Running{Restarts: true}, true, nil
	}
	ended, err := s.Ended(id)
	if ended == nil {
		return running, false, err
	}
	return d.After(ended, s.wall()), true, nil
}

// resume returns what d inherits from a pending recurring record, and holds that if it changes.
func (s *Schedule) resume(
	id string, e entry.Entry, d staging.Declaration,
) (running staging.Running, _ error) {
	r, err := s.ReadPending(e)
	if err != nil {
		return running, err
	}
	// The decision is the header in which the leader stored the due time and recurrence rule.
	options, err := r.Decision.Options()
	if err != nil {
		return running, err
	}
	earlier, isPaused, now := declarationOf(&r), e.Flags.Has(entry.Paused), s.wall()
	if earlier == nil || !d.WantsState && !d.Edits(*earlier) {
		return staging.Running{Restarts: true, IsPaused: isPaused, Appended: r.Decision.Appended}, nil
	}
	scheduled, err := s.scheduledFor(e, &r.Decision)
	if err != nil {
		return running, err
	}
	e.Due = r.Decision.DueOf(e) // For a first due time in the past, e.Due was the append time.
	next, hasNext := s.nextRun(e, scheduled, options.Recur)
	isSame := !d.WantsState && d.Continues(*earlier) && (d.HasContentOf(*earlier) || !hasNext)
	if d.Adopts {
		isSame = !isSame || options.Home == nil
	}
	if isSame {
		return staging.Running{IsSame: true, HasEnded: !hasNext}, nil // No hold is needed.
	}
	if s.step.inFlight.Get(e.Position) != nil { // A crash could still lose that run.
		s.step.holds.deliveredTo = s.partitionLog.End()
	}
	if !hasNext {
		running = d.After(earlier.End(runsOf(earlier, &options.Recur, next.Occurrence), now), now)
		running.IsPaused = isPaused
		return running, nil
	}
	s.hold(id)
	running = staging.Running{
		Due: max(next.Due, 0), Left: max(options.Recur.Count-int32(next.Occurrence), 0),
		Cron: options.Recur.Cron, Tz: options.Recur.Tz, Jitter: options.Recur.Jitter,
		IsPaused: isPaused, Appended: r.Decision.Appended, Home: options.Home,
	}
	if next.Occurrence == e.Occurrence && e.Due != scheduled {
		running.IsMoved, running.Scheduled = true, scheduled
	}
	return d.Resume(*earlier, running, now), nil
}

// nextRun returns the first run of a recurring record that is not in the partition log yet. ok is
// false after the last run.
func (s *Schedule) nextRun(
	e entry.Entry, scheduled UnixMs, r staging.Recurrence,
) (next entry.Key, ok bool) {
	next = e.Key
	flight, d := s.step.inFlight.Get(e.Position), s.step.deferred.committed(e.Position)
	if flight == nil && d == nil && !e.Flags.Has(entry.Committed) {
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
