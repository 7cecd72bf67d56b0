package timer

import (
	"errors"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/window"
)

// The schedule of a replica is in one of three roles. One that follows does what a start does,
// again and again: it catches up with both logs, as far as they are committed. So it is always what
// a start would make of them, and to lead it has only to load what is due.

// role says what a step does.
type role uint8

const (
	leads role = iota
	follows
	// rests is before the first Follow, after Forget, and for a leader whose Sink has refused it.
	rests
)

// ends are an offset of each log.
type ends struct{ staging, visible Offset }

// follower is what the step keeps while the schedule follows.
type follower struct {
	removed int  // entries that went since the index's lowest key was looked up
	isLost  bool // a want of something has ended a catch-up half way: the next begins at the index
}

// lowEvery is after how many removals a follower looks up where its index begins. A leader knows it
// from its window.
const lowEvery = 1024

// Follow forgets all that is in memory, and brings the index up to offsets that are committed, and
// of one moment; it may be further already. From then on steps follow Advance, and deliver nothing.
// It is for Options.Replicated.
func (s *Schedule) Follow(staging, visible Offset) error {
	s.step.Lock()
	defer s.step.Unlock()
	st := &s.step
	if st.failed != nil {
		return st.failed
	}
	if st.role == leads { // so that less is read again
		if err := s.checkpointLocked(); err != nil {
			return err
		}
	}
	s.futures.reopen()
	s.fence.follow(math.MaxInt64)
	if err := s.followAnew(ends{staging, visible}); err != nil {
		st.role = rests
		return s.failUnlessTransient(err)
	}
	return nil
}

func (s *Schedule) followAnew(to ends) error {
	s.forgetMemory()
	s.step.role = follows
	if err := s.recover(to); err != nil {
		s.step.follower.isLost = true
		return err
	}
	return nil
}

// forgetMemory empties what steps keep.
func (s *Schedule) forgetMemory() {
	st := &s.step
	st.window = window.New(s.o.WindowMax, s.o.WheelSlots, s.o.TickMs)
	st.awaiting, st.inFlight = newAwaiting(), map[entry.Position]*termsInFlight{}
	st.dueNow, st.dueNowUnlanded = window.Outstanding{}, window.Outstanding{}
	st.readAhead.drop()
	st.drops, st.follower = nil, follower{}
	st.rewinding, st.stalled, st.retryAt, st.backoff, st.followAt = false, false, 0, 0, 0
	st.wakeAt = entry.Never
}

// Forget drops the index, and lets the schedule rest until Follow: its logs are about to be
// replaced. The caller flushes the index.
func (s *Schedule) Forget() error {
	s.step.Lock()
	defer s.step.Unlock()
	s.forgetMemory()
	s.step.role, s.step.applied = rests, index.Applied{}
	s.settledTo.Store(0)
	s.setMarks(ends{})
	s.publishFollowed()
	return s.index.Drop(s.partition)
}

// CatchUp brings a schedule that follows up to what Advance has told it.
func (s *Schedule) CatchUp() error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil || s.step.role != follows || mutant.On(mutant.LeadBeforeFollowed) {
		return s.step.failed
	}
	_, err := s.catchUpAgain()
	return s.failUnlessTransient(err)
}

// Lead lets a schedule deliver that has caught up with the ends of both logs. lastDeliveryMs is as
// in Options.
func (s *Schedule) Lead(lastDeliveryMs UnixMs) {
	s.step.Lock()
	defer s.step.Unlock()
	st := &s.step
	if st.role != follows {
		return
	}
	st.role, st.found, st.lives = leads, st.applied.Visible, lives{}
	s.o.LastDeliveryMs = lastDeliveryMs
	s.lastMs.Store(int64(lastDeliveryMs))
	s.arm()
	s.nudge()
}

// Resign tells who waits for a command that no answer will come. It waits for no step. The Sink
// refuses from now on, and Follow comes later.
func (s *Schedule) Resign() { s.futures.close(ErrNotLeader) }

// stepAsFollower is Step for one that does not lead.
func (s *Schedule) stepAsFollower() (worked bool, err error) {
	st := &s.step
	st.wakeAt = entry.Never
	if st.role == rests {
		return false, nil
	}
	if worked, err = s.catchUpAgain(); log.IsTransient(err) {
		s.retryLater(s.wall(), err)
		st.wakeAt = st.retryAt
		return false, nil
	}
	return worked, err
}

// catchUpAgain takes in what was committed since the last time.
func (s *Schedule) catchUpAgain() (worked bool, err error) {
	st := &s.step
	to := s.marks()
	if st.follower.isLost {
		return true, s.followAnew(to)
	}
	if to.staging <= st.applied.Staging && to.visible <= st.applied.Visible {
		return false, nil
	}
	c := s.newCatcher(st.applied, to)
	c.applier, c.isAgain = st.applier, true
	if err = c.run(); err == nil {
		err = s.lookUpLow()
	}
	if err != nil {
		st.follower.isLost = true
		return false, err
	}
	st.applier.count = settledCount{} // The leader has counted them.
	if l := st.awaiting; len(l.due) > 2*len(l.entries)+lowEvery {
		l.due = slices.DeleteFunc(l.due, func(p entry.Position) bool { return !l.has(p) })
	}
	s.publishFollowed()
	return true, nil
}

// lookUpLow moves Applied.Low up, so that the first load of a new leader does not have to pass all
// that was ever removed.
func (s *Schedule) lookUpLow() error {
	st := &s.step
	if st.follower.removed < lowEvery {
		return nil
	}
	low := entry.MaxKey
	err := s.index.Scan(s.partition, st.applied.Low, 1, func(e entry.Entry) bool {
		low = e.Key
		return false
	})
	if err == nil {
		st.applied.Low, st.follower.removed = low, 0
	}
	return err
}

// publishFollowed is publish for one that does not lead.
func (s *Schedule) publishFollowed() {
	st := &s.step
	raise(&s.settledTo, st.applied.SettledTo)
	s.landedTo.Store(int64(st.applied.Visible))
	s.nowDone.Store(int64(st.dueNow.Low(st.applied.Staging)))
	s.publishPending()
	// Where nothing waits, nothing is delivered: plain records need not wake it.
	next, landing := entry.Never, Offset(math.MaxInt64)
	if st.applied.Pending > 0 {
		next, landing = st.applied.Low.Due, st.applied.Visible+1
	}
	s.stats.nextDue.Store(int64(next))
	s.landing.Store(int64(landing))
	if Offset(s.visibleHW.Load()) >= landing {
		s.nudge()
	}
}

// failUnlessTransient is failLocked for what a follower can begin again.
func (s *Schedule) failUnlessTransient(err error) error {
	if err == nil || log.IsTransient(err) {
		return err
	}
	return s.failLocked(err)
}

// isDeposed says whether the Sink has refused a leader, which then rests.
func (s *Schedule) isDeposed(err error) bool {
	if !errors.Is(err, ErrNotLeader) {
		return false
	}
	s.step.role, s.step.wakeAt = rests, entry.Never
	return true
}
