package timer

import "github.com/chronosdb/chronosdb/log/base/task"

// This file lets a follower whose index is far behind become leader without holding up the other
// partitions of its Raft group. Its partition leads at once. The schedule is recovering, as after a
// start (recover_later.go), until its steps have reached the log ends of the election.

// takeoverLagPart is the divisor of Limits.Unapplied that gives the lag up to which Prepare catches
// up by itself.
const takeoverLagPart = 128

func (s *Schedule) shortLagMax() int64 { return int64(s.limits.Unapplied / takeoverLagPart) }

// takeoverState says how far a takeover has come.
type takeoverState uint8

const (
	takeoverNone takeoverState = iota
	// takeoverPrepared follows a Prepare that has left the catch-up to the steps.
	takeoverPrepared
	// takeoverAllowed follows Lead. The schedule becomes the leader when it has caught up.
	takeoverAllowed
	// takeoverFinishing lasts while a step makes the schedule the leader.
	takeoverFinishing
	// takeoverAbandoned means that the leadership has ended first. The requests that wait for the
	// takeover still must not read the index before it has caught up.
	takeoverAbandoned
)

func (s takeoverState) String() string {
	return [...]string{"none", "prepared", "allowed", "finishing", "abandoned"}[s]
}

// takeover is the state of a schedule between a postponing Prepare and its leadership.
type takeover struct {
	state          takeoverState
	to             ends   // the offsets that the catch-up must reach
	lastDeliveryMs UnixMs // the argument of Lead
}

func (t takeover) isOn() bool { return t.state != takeoverNone }

// IndexLag returns roughly how many committed records the index lacks. It never waits for a step.
func (s *Schedule) IndexLag() int64 {
	s.progress.Lock()
	indexed, pending, isFollower := s.progress.indexed, s.progress.entries, s.progress.isFollower
	s.progress.Unlock()
	to := s.watermarks()
	lag := int64(max(to.staging-indexed.staging, 0))
	if isFollower { // Plain records have offsets too, but no more records are delivered than staged.
		lag += min(int64(max(to.partitionLog-indexed.partitionLog, 0)), pending+lag)
	}
	return lag
}

// isFarBehind reports whether the schedule follows, and a catch-up may take long. Even a short step
// can wait for an index that other topics have filled.
func (s *Schedule) isFarBehind() bool {
	if !s.isFollower() {
		return false
	}
	if !s.step.TryLock() {
		return true
	}
	s.step.Unlock()
	return s.IndexLag() > s.shortLagMax()
}

func (s *Schedule) isFollower() bool {
	s.progress.Lock()
	defer s.progress.Unlock()
	return s.progress.isFollower
}

// NeedsLogBelow reports whether a follower has yet to read deliveries below an offset of the
// partition log, which must then be neither deleted nor compacted. If so, a later step calls
// Options.OnLogRead. It never waits for a step.
func (s *Schedule) NeedsLogBelow(to Offset) bool {
	needs := s.isFollower() && Offset(s.committedTo.Load()) < to
	if needs {
		s.holdsLog.Store(true)
		s.wakeLoop()
	}
	return needs
}

// ExpectPause reports a follower's batch that pauses or resumes deliveries, and ends at a staging
// offset. A new leader must know at once whether its topic is paused.
func (s *Schedule) ExpectPause(end Offset) { raise(&s.pauseTo, end) }

// Prepare readies a follower for Lead. The high watermarks must be at the ends of both logs. A long
// catch-up is left to the steps: see IsRecovering.
func (s *Schedule) Prepare() error {
	isLong := s.isFarBehind()
	to, p := s.watermarks(), &s.progress
	p.Lock()
	postpones := isLong && int64(p.applied) >= s.pauseTo.Load() && !task.IsClosed(s.failed)
	if postpones || p.takeover.isOn() { // An abandoned takeover may be unfinished.
		p.takeover = takeover{state: takeoverPrepared, to: to}
		s.beginRecovery()
	}
	p.Unlock()
	if !postpones {
		return s.CatchUp()
	}
	s.o.Recoveries.renewGuesses()
	if s.limits.Paths != nil {
		s.limits.Paths.Takeovers.Add(1)
	}
	return nil
}

func (s *Schedule) currentTakeover() takeover {
	s.progress.Lock()
	defer s.progress.Unlock()
	return s.progress.takeover
}

// allowTakeover returns false if Prepare has postponed nothing.
func (s *Schedule) allowTakeover(lastDeliveryMs UnixMs) bool {
	s.progress.Lock()
	defer s.progress.Unlock()
	t := &s.progress.takeover
	if t.isOn() && t.state != takeoverFinishing {
		t.state, t.lastDeliveryMs = takeoverAllowed, lastDeliveryMs
	}
	return t.isOn()
}

// abandonTakeover returns true if the schedule has not become leader yet, and never will in this
// leadership. It then needs no recovery to follow, and so no wait for its step.
func (s *Schedule) abandonTakeover(to ends) bool {
	s.progress.Lock()
	defer s.progress.Unlock()
	t := &s.progress.takeover
	if !t.isOn() || t.state == takeoverFinishing {
		return false
	}
	*t = takeover{state: takeoverAbandoned, to: to}
	return true
}

// followTo returns the offsets up to which a follower's step applies the logs. The batches of its
// own leadership need a leader's step, which releases their fence and reports their outcomes.
func (s *Schedule) followTo() ends {
	to := s.watermarks() // The takeover begins before they pass its offsets, so read them first.
	if t := s.currentTakeover(); t.isOn() {
		return t.to
	}
	return to
}

// finishTakeover makes the schedule the leader if it is ready. The caller has the step lock.
func (s *Schedule) finishTakeover() bool {
	p, a := &s.progress, &s.step.applied
	p.Lock()
	t := p.takeover
	isReached := a.Staging >= t.to.staging && a.PartitionLog >= t.to.partitionLog
	leads := isReached && t.state == takeoverAllowed
	if leads {
		p.takeover.state = takeoverFinishing
	}
	if isReached && t.state == takeoverAbandoned {
		p.takeover = takeover{}
		s.endRecovery()
		s.wakeLoop() // More may have been committed.
	}
	p.Unlock()
	if !leads {
		return false
	}
	s.leadLocked(t.lastDeliveryMs)
	s.endTakeover()
	s.o.OnNowDone(s.NowDone(), s.partitionLog.End())
	return true
}

// endTakeover releases the requests that wait for a takeover. The caller has the step lock.
func (s *Schedule) endTakeover() {
	s.progress.Lock()
	defer s.progress.Unlock()
	if s.progress.takeover.isOn() {
		s.progress.takeover = takeover{}
		s.endRecovery()
	}
}
