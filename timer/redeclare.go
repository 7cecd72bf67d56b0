package timer

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// holdTime is how long a run is held back for the record that takes it over. The run is that late
	// only if the record is not appended after all.
	holdTime = 5 * time.Second
	// lookupsPerLock is how many jobs are read between two steps.
	lookupsPerLock = 256
	// holdsMax bounds the held runs of a partition.
	holdsMax = 1 << 16
	// untilHoldEnds is awaitingEntry.until of a held run: no staging offset releases it.
	untilHoldEnds Offset = math.MaxInt64
)

// holds are the runs that are not delivered, because a new record is about to take them over. Times
// are elapsed times. The step owns it.
type holds struct {
	ends    map[entry.Position]time.Duration
	sweepAt time.Duration // when to look for holds that have ended
}

// NamedUpTo returns the staging offset up to which the index has to follow the log to know what is
// pending under the ids. It is 0 if the index has followed that far.
func (s *Schedule) NamedUpTo(ids []string) (to Offset) {
	for _, id := range ids {
		until, _ := s.fence.blocked(staging.HashName(id))
		to = max(to, until)
	}
	return to
}

// EachRunning calls fn for each declaration that continues a pending job of this partition. If the
// content has changed, the job's next run is held back so that only the new record delivers it.
// hashes are those of the ids, and fn must not block.
func (s *Schedule) EachRunning(
	ctx context.Context, ids []string, hashes []uint64, declared []staging.Declaration,
	fn func(i int, job staging.Running),
) error {
	if err := s.updateTo(ctx, s.NamedUpTo(ids)); err != nil {
		return err
	}
	var here []int
	if err := s.NamesHere(ids, hashes, func(i int) { here = append(here, i) }); err != nil {
		return err
	}
	for some := range slices.Chunk(here, lookupsPerLock) {
		if !s.lockStep(ctx, math.MaxInt64) {
			return ErrIndexBehind
		}
		for _, i := range some {
			job, ok, err := s.runningLocked(ids[i], declared[i])
			if err != nil {
				s.step.Unlock()
				return err
			}
			if ok {
				fn(i, job)
			}
		}
		s.step.Unlock()
	}
	return nil
}

func (s *Schedule) runningLocked(
	id string, d staging.Declaration,
) (job staging.Running, ok bool, err error) {
	e, ok, err := s.NamedPending(id)
	if err != nil || !ok || !e.Flags.Has(entry.Recurs) || s.step.role != leads {
		return job, false, err
	}
	r, err := s.ReadPending(e)
	if errors.Is(err, ErrSettled) {
		return job, false, nil
	} else if err != nil {
		return job, false, err
	}
	terms, err := r.Decision.Terms()
	if err != nil {
		return job, false, err
	}
	// Headers that only an earlier version accepted are the same as no declaration of today.
	earlier, unreadable := r.Declaration(&terms)
	if continues := unreadable == nil && d.Continues(earlier); !continues {
		return job, false, nil
	}
	next, ok, err := s.nextRun(e, &r.Decision, terms.Recur)
	if err != nil || !ok || d.Content == earlier.Content {
		return staging.Running{IsSame: true}, ok, err
	}
	s.hold(next)
	return staging.Running{
		Due: max(next.Due, 0), Left: max(terms.Recur.Count-int32(next.Occurrence), 0),
		Cron: terms.Recur.Cron, Tz: terms.Recur.Tz,
	}, true, nil
}

// nextRun returns the first run of a recurring record that is not in the partition log yet. ok is
// false after the last run.
func (s *Schedule) nextRun(
	e entry.Entry, d *staging.Decision, r staging.Recurrence,
) (next entry.Key, ok bool, err error) {
	next = e.Key
	scheduled, err := s.scheduledFor(e, d)
	if err != nil {
		return next, false, err
	}
	flight := s.step.inFlight[e.Position]
	if flight == nil && !e.Flags.Has(entry.Landed) {
		if !e.Flags.Has(entry.Moved) {
			next.Due = scheduled // The index has a first time in the past under its append time.
		}
		return next, true, nil
	}
	delivered := s.wall()
	if flight != nil {
		delivered = flight.landing.at
	} else if l := s.step.awaiting.entries[e.Position].landing; l.known {
		delivered = l.at
	}
	next.Occurrence++
	next.Due, ok, _ = r.Next(next.Occurrence, scheduled, delivered) // An error ends the job.
	return next, ok, nil
}

// hold holds a run back. A producer whose batch is refused again and again cannot prolong that.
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

// holdSweep is how often the holds are checked while there are any.
const holdSweep = time.Second

// releaseHolds lets those runs be delivered that no record has taken over in time.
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
		if e := st.awaiting.entries[p]; e.until == untilHoldEnds {
			st.awaiting.remove(p)
			st.window.Arrive(e.Entry)
		}
	}
}
