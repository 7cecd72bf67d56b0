package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Step makes one step: it takes in what is below the high watermarks, loads what is due soon
// from the index, and delivers what is due. worked says whether it did anything, so that another
// step may find more to do. An error is final: the partition must go offline.
func (s *Schedule) Step() (worked bool, err error) {
	s.step.Lock()
	defer s.step.Unlock()
	st := &s.step
	if st.failed != nil {
		return false, st.failed
	}
	if st.role == leads {
		worked, err = s.stepLocked()
	} else {
		worked, err = s.stepAsFollower()
	}
	if err != nil && !s.isDeposed(err) {
		return worked, s.failLocked(err)
	}
	return worked, nil
}

// stepLocked is one step, as DESIGN.md numbers its parts.
func (s *Schedule) stepLocked() (worked bool, err error) {
	st := &s.step
	now := s.wall()
	if st.window.MustRewind(now) {
		st.rewinding = true
	}
	st.window.Advance(now)
	worked, err = s.follow()
	if err != nil {
		return worked, err
	}
	s.releaseHolds()
	s.checkSuspended()
	if st.rewinding {
		if st.window.InFlight() > 0 {
			// What is in flight is still in the index: only its landing tells it from what waits.
			s.publish(now, worked)
			return worked, nil
		}
		st.window.Reset(now, st.applied.Low)
		st.rewinding = false
		s.stats.rewinds.Add(1)
		worked = true
	}
	for range deliveriesMax {
		if st.suspended {
			break
		}
		loaded, err := s.load(now)
		if err != nil {
			return worked, err
		}
		delivered, err := s.deliver()
		if err != nil {
			return worked, err
		}
		if !loaded && !delivered {
			break
		}
		worked = true
	}
	commanded, err := s.sendCommands()
	if err != nil {
		return worked, err
	}
	worked = worked || commanded
	s.publish(s.wall(), worked)
	return worked, nil
}

// checkSuspended finds out whether deliveries are suspended. Then nothing waits in memory: it would
// fill it, and the schedule could follow no more, not even to the command that lets them go on.
func (s *Schedule) checkSuspended() {
	st := &s.step
	st.doubted = !s.o.Trusts()
	suspended := st.applied.Paused || st.doubted
	st.rewinding = st.rewinding || suspended && !st.suspended
	st.suspended = suspended
}

// doubtedMs is how soon a clock that is not trusted is looked at again.
const doubtedMs UnixMs = 1000

// load brings entries that are due soon from the index into memory.
func (s *Schedule) load(now UnixMs) (worked bool, err error) {
	want, ok := s.step.window.Wanted(now)
	if !ok {
		return false, nil
	}
	last, next, taken := entry.Key{}, entry.MaxKey, 0
	err = s.index.Scan(s.partition, want.From, want.Limit, func(e entry.Entry) bool {
		if e.Due > want.Horizon {
			next = e.Key
			return false
		}
		s.loaded(e)
		last, taken = e.Key, taken+1
		return true
	})
	if err != nil {
		return false, err
	}
	s.step.window.Loaded(want, taken, last, next)
	return taken > 0, nil
}

// publish ends a step: it tells others how far it got and when the next one is due.
func (s *Schedule) publish(now UnixMs, worked bool) {
	st := &s.step
	st.window.Shrink()
	s.publishNowDone(now)
	s.publishPending()
	waiting := st.window.NextDue()
	s.stats.nextDue.Store(int64(waiting))
	s.stats.windowLength.Store(int64(st.window.Len()))
	s.stats.windowBytes.Store(st.window.Bytes())
	s.stats.inFlight.Store(int64(st.window.InFlight()))
	st.wakeAt = s.nextWake(now)
	// The order matters: Advance raises visibleHW before it looks at landing, so that one of the
	// two sees the other.
	landing := st.window.NextLanding()
	s.landing.Store(int64(landing))
	if worked || Offset(s.visibleHW.Load()) >= landing {
		s.nudge()
	}
}

// publishPending tells others what waits.
func (s *Schedule) publishPending() {
	st := &s.step
	s.stats.paused.Store(st.applied.Paused)
	pending := st.applied.Pending - int64(st.window.InFlight())
	s.stats.pending.Store(pending)
	s.stats.pendingBytes.Store(st.applied.PendingBytes)
	s.waiting.Lock()
	s.waiting.pending, s.waiting.followed = pending, st.applied.Staging
	s.waiting.low = st.applied.Low
	s.waiting.Unlock()
}

// nextWake returns when a step has something to do if nothing new arrives.
func (s *Schedule) nextWake(now UnixMs) UnixMs {
	wake := entry.Never
	if pause := s.followPause(); pause > 0 {
		wake = now + UnixMs(pause.Milliseconds()) + 1
	}
	if len(s.step.holds.ends) > 0 {
		wake = min(wake, now.Add(holdSweep))
	}
	if s.step.rewinding {
		return wake // the landing of the last flight wakes, too
	}
	if s.step.stalled || len(s.step.awaiting.due) > 0 {
		wake = min(wake, max(s.step.retryAt, now), now+retryMaxMs)
	}
	if s.step.suspended {
		if s.step.doubted && s.step.applied.Pending > 0 {
			wake = min(wake, now+doubtedMs) // nobody tells when the clock agrees again
		}
		return wake
	}
	sendFrom := entry.Never
	if s.maySend() {
		sendFrom = min(s.step.retryAt, now+retryMaxMs)
	}
	return min(wake, s.step.window.NextWake(now, sendFrom))
}

// loaded takes an entry that a load has met in the index. After a start, or a clock that stepped
// back, it may be one whose delivery has landed.
func (s *Schedule) loaded(e entry.Entry) {
	st := &s.step
	switch {
	case e.Flags.Has(entry.Moved) && st.inFlight[e.Position] != nil:
		// It was moved while it was on its way, past what is in memory.
	case e.Flags.Has(entry.Doomed):
		st.drops = append(st.drops, e)
	case st.awaiting.has(e.Position):
	case !e.Flags.Has(entry.HasTerms):
		st.window.Add(e)
	case e.Flags.Has(entry.Landed):
		st.awaiting.put(awaitingEntry{Entry: e, verb: staging.VerbNext})
	default:
		st.window.Add(e)
	}
}
