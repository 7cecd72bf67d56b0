package timer

import (
	"time"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file lets the small batches of a busy schedule share one change of the index. While the loop
// rests, a commit that nobody waits for does not wake it. Nothing else changes: each step applies
// all committed batches, the fence covers them until then, and readers call UpdateIndex.

const (
	// restTime bounds a rest.
	restTime = 100 * time.Millisecond
	// restRecordsMax bounds the records that wait, so that the step which applies them is short.
	restRecordsMax = shortRecordsMax * 3 / 4
	// restLead is the least time before its due time with which a record may wait.
	restLead = 3 * restTime
)

// rest decides which commits wake the loop. Schedule.watermarkMu guards it.
type rest struct {
	isOn, isFollower bool
	since            ends // what the index had when the rest began
	// from and to enclose the last run of staged batches that may wait. None is due before due.
	from, to Offset
	due      UnixMs
	// busyUntil is a Clock.Elapsed time that each step with work moves ahead by restTime.
	busyUntil time.Duration
}

// covers reports whether all that is committed below hw may wait. hasDelivery is set if that may
// include a delivery.
func (r *rest) covers(hw ends, hasDelivery bool, now UnixMs) bool {
	records := hw.staging - r.since.staging
	if hasDelivery {
		records += hw.partitionLog - r.since.partitionLog
	}
	isInRun := r.from <= r.since.staging && hw.staging <= r.to
	hasTime := r.due > now.Add(restLead)
	mayWait := r.isFollower || !hasDelivery && isInRun && hasTime
	return r.isOn && mayWait && records <= restRecordsMax
}

// Staged reports a produced batch at [base, end) for which the partition needs no prompt count.
// Like Fence, it is called under the lock of the append. now is the append time.
func (s *Schedule) Staged(base, end Offset, info *staging.Info, now UnixMs) {
	if info.Voids&staging.VoidsHere != 0 { // Queues wait for its cutoffs.
		return
	}
	s.watermarkMu.Lock()
	defer s.watermarkMu.Unlock()
	r := &s.rest
	if r.to != base || r.due <= now.Add(restLead) {
		r.from, r.due = base, info.MinDue
	}
	r.to, r.due = end, min(r.due, info.MinDue)
}

// beginRest follows a step of the loop, and reports whether the loop rests. A quiet schedule never
// does, so its metrics are current.
func (s *Schedule) beginRest(worked bool) bool {
	st, r, now := &s.step, &s.rest, s.o.Clock.Elapsed()
	st.Lock()
	defer st.Unlock()
	s.watermarkMu.Lock()
	defer s.watermarkMu.Unlock()
	busy := now + time.Duration(s.limits.BusySteps-1)*restTime
	if worked {
		r.busyUntil = min(max(r.busyUntil, now), busy+restTime) + restTime
	}
	isBusy := s.limits.BusySteps > 0 && r.busyUntil > busy
	r.isOn = isBusy && st.deferred.fenced == 0 // A fenced record is due, and waits for its batch.
	r.isFollower, r.since = st.role == roleFollower, ends{st.applied.Staging, st.applied.PartitionLog}
	return r.isOn
}

// endRest precedes each step of the loop.
func (s *Schedule) endRest() {
	s.watermarkMu.Lock()
	defer s.watermarkMu.Unlock()
	s.rest.isOn = false
}

// StepUnlessResting is Step for a simulation of the loop with a Manual schedule.
func (s *Schedule) StepUnlessResting() (worked bool, err error) {
	select {
	case <-s.wake:
	default:
		// The loop's wake time is rounded up to a tick, for which a simulation does not wait.
		end := min(s.restBegan.Add(restTime), s.wakeAt()-UnixMs(s.o.TickMs-1))
		if now := s.wall(); s.restBegan <= now && now < end {
			return false, nil
		}
	}
	s.endRest()
	worked, err = s.Step()
	// Nor does a simulation wait for the poll that finds the clock trusted, or the disk free again.
	polls := !s.o.ClockTrusted() || !s.o.HasRoom()
	s.restBegan = 0
	if !polls && s.beginRest(worked) {
		s.restBegan = s.wall()
	}
	return worked, err
}
