package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// RunOnce makes one step: it takes in what is below the high watermarks, loads the near future
// from the index, and delivers what is due. worked says whether it did anything, so that another
// step may find more to do. An error is final: the partition must go offline.
func (s *Schedule) RunOnce() (worked bool, err error) {
	s.step.Lock()
	defer s.step.Unlock()
	t := &s.step
	if t.failed != nil {
		return false, t.failed
	}
	if worked, err = s.stepLocked(); err != nil {
		return worked, s.failLocked(err)
	}
	return worked, nil
}

// stepLocked is one step, as DESIGN.md numbers its parts.
func (s *Schedule) stepLocked() (worked bool, err error) {
	t := &s.step
	now := s.wall()
	if t.window.MustRewind(now) {
		t.rewinding = true
	}
	t.window.Advance(now)
	worked, err = s.follow()
	if err != nil {
		return worked, err
	}
	s.checkSuspended()
	if t.rewinding {
		if t.window.InFlight() > 0 {
			// What is in flight is still in the index: only its landing tells it from what waits.
			s.publish(now, worked)
			return worked, nil
		}
		t.window.Reset(now, t.applied.Low)
		t.rewinding = false
		s.stats.rewinds.Add(1)
		worked = true
	}
	for range deliveriesMax {
		if t.suspended {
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
	t := &s.step
	t.doubted = !s.o.Trusts()
	suspended := t.applied.Paused || t.doubted
	t.rewinding = t.rewinding || suspended && !t.suspended
	t.suspended = suspended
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
	t := &s.step
	t.window.Shrink()
	s.publishNowDone(now)
	s.stats.paused.Store(t.applied.Paused)
	pending := t.applied.Pending - int64(t.window.InFlight())
	s.stats.pending.Store(pending)
	s.stats.pendingBytes.Store(t.applied.PendingBytes)
	s.waiting.Lock()
	s.waiting.pending, s.waiting.followed = pending, t.applied.Staging
	s.waiting.low = t.applied.Low
	s.waiting.Unlock()
	waiting := t.window.NextDue()
	s.stats.nextDue.Store(int64(waiting))
	s.stats.windowLength.Store(int64(t.window.Len()))
	s.stats.windowBytes.Store(t.window.Bytes())
	s.stats.inFlight.Store(int64(t.window.InFlight()))
	t.wakeAt = s.nextWake(now)
	// The order matters: Advance raises visibleHW before it looks at landing, so that one of the
	// two sees the other.
	landing := t.window.NextLanding()
	s.landing.Store(int64(landing))
	if worked || Offset(s.visibleHW.Load()) >= landing {
		s.nudge()
	}
}

// nextWake returns when a step has something to do if nothing new arrives.
func (s *Schedule) nextWake(now UnixMs) UnixMs {
	wake := entry.Never
	if pause := s.followPause(); pause > 0 {
		wake = now + UnixMs(pause.Milliseconds()) + 1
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
	t := &s.step
	switch {
	case e.Flags.Has(entry.Moved) && t.inFlight[e.Position] != nil:
		// It was moved while it was on its way, past what is in memory.
	case e.Flags.Has(entry.Doomed):
		t.drops = append(t.drops, e)
	case t.awaiting.has(e.Position):
	case !e.Flags.Has(entry.HasTerms):
		t.window.Add(e)
	case e.Flags.Has(entry.Landed):
		t.awaiting.put(awaitingEntry{Entry: e, verb: staging.VerbNext})
	default:
		t.window.Add(e)
	}
}
