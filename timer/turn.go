package timer

// RunOnce makes one turn: it takes in what is below the high watermarks, loads the near future
// from the index, and delivers what is due. worked says whether it did anything, so that another
// turn may find more to do. An error is final: the partition must go offline.
func (s *Schedule) RunOnce() (worked bool, err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	t := &s.turn
	if t.failed != nil {
		return false, t.failed
	}
	if worked, err = s.turnLocked(); err != nil {
		return worked, s.failLocked(err)
	}
	return worked, nil
}

func (s *Schedule) turnLocked() (worked bool, err error) {
	t := &s.turn
	now := s.wall()
	if t.near.MustRewind(now) {
		t.rewinding = true
	}
	t.near.advance(now)
	worked, err = s.follow()
	if err != nil {
		return worked, err
	}
	s.holdBack()
	if t.rewinding {
		if t.near.InFlight() > 0 {
			// What is in flight is still in the index: only its landing tells it from what waits.
			s.publish(now, worked)
			return worked, nil
		}
		t.near.reset(now, t.applied.Low)
		t.rewinding = false
		s.stats.rewinds.Add(1)
		worked = true
	}
	for range deliveriesMax {
		if t.held {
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

// holdBack finds out whether deliveries are held back. Then nothing waits in memory: it would fill
// it, and the schedule could follow no more, not even to the command that lets them go on.
func (s *Schedule) holdBack() {
	t := &s.turn
	t.doubted = !s.o.Trusts()
	held := t.applied.Paused || t.doubted
	t.rewinding = t.rewinding || held && !t.held
	t.held = held
}

// doubtedMs is how soon a clock that is not trusted is looked at again.
const doubtedMs UnixMs = 1000

// load brings entries that are due soon from the index into memory.
func (s *Schedule) load(now UnixMs) (worked bool, err error) {
	want, ok := s.turn.near.Wanted(now)
	if !ok {
		return false, nil
	}
	last, next, taken := Key{}, maxKey, 0
	err = s.o.Index.Scan(s.o.Partition, want.From, want.Limit, func(e Entry) bool {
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
	s.turn.near.loaded(want, taken, last, next)
	return taken > 0, nil
}

// publish ends a turn: it tells others how far it got and when the next one is due.
func (s *Schedule) publish(now UnixMs, worked bool) {
	t := &s.turn
	t.near.shed()
	s.publishNowDone(now)
	s.stats.paused.Store(t.applied.Paused)
	pending := t.applied.Pending - int64(t.near.InFlight())
	s.stats.pending.Store(pending)
	s.stats.pendingBytes.Store(t.applied.PendingBytes)
	s.waiting.Lock()
	s.waiting.pending, s.waiting.followed = pending, t.applied.Staging
	s.waiting.low = t.applied.Low
	s.waiting.Unlock()
	waiting := t.near.waiting()
	s.stats.nextDue.Store(int64(waiting))
	s.stats.nearLength.Store(int64(t.near.length()))
	s.stats.nearBytes.Store(t.near.bytes())
	s.stats.inFlight.Store(int64(t.near.InFlight()))
	t.wakeAt = s.nextWake(now)
	// The order matters: Advance raises visibleHW before it looks at landing, so that one of the
	// two sees the other.
	landing := t.near.nextLanding()
	s.landing.Store(int64(landing))
	if worked || Offset(s.visibleHW.Load()) >= landing {
		s.nudge()
	}
}

// nextWake returns when a turn has something to do if nothing new arrives.
func (s *Schedule) nextWake(now UnixMs) UnixMs {
	wake := never
	if pause := s.followPause(); pause > 0 {
		wake = now + UnixMs(pause.Milliseconds()) + 1
	}
	if s.turn.rewinding {
		return wake // the landing of the last flight wakes, too
	}
	if s.turn.stalled || len(s.turn.limbo.due) > 0 {
		wake = min(wake, max(s.turn.retryAt, now), now+retryMaxMs)
	}
	if s.turn.held {
		if s.turn.doubted && s.turn.applied.Pending > 0 {
			wake = min(wake, now+doubtedMs) // nobody tells when the clock agrees again
		}
		return wake
	}
	sendFrom := never
	if s.mayTakeOff() {
		sendFrom = min(s.turn.retryAt, now+retryMaxMs)
	}
	return min(wake, s.turn.near.NextWake(now, sendFrom))
}

// loaded takes an entry that a load has met in the index. After a start, or a clock that stepped
// back, it may be one whose delivery has landed.
func (s *Schedule) loaded(e Entry) {
	t := &s.turn
	switch {
	case e.Flags.has(EntryMoved) && t.flying[e.Position] != nil:
		// It was moved while it was on its way, past what is in memory.
	case e.Flags.has(EntryDoomed):
		t.drops = append(t.drops, e)
	case t.limbo.has(e.Position):
	case !e.Flags.has(EntryTerms):
		t.near.hold(e)
	case e.Flags.has(EntryLanded):
		t.limbo.put(limboEntry{Entry: e, verb: VerbNext})
	default:
		t.near.hold(e)
	}
}
