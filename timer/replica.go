package timer

import (
	"errors"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/window"
)

// The schedule of a replica is a leader, a follower, or neither (roleIdle), in which case its steps
// do nothing. A follower repeats the catch-up of crash recovery in every step, up to the committed
// offsets of both logs. Its state therefore always equals the state after a restart, and to become
// leader it only has to load the due entries.

// role determines the work of a step.
type role uint8

const (
	roleLeader role = iota
	roleFollower
	// roleIdle applies before the first Follow, after Forget, and after the Sink returned
	// ErrNotLeader. Steps do nothing.
	roleIdle
)

// ends holds one offset for each of the two logs.
type ends struct{ staging, partitionLog Offset }

// follower is the step state that only a follower uses.
type follower struct {
	removed       int  // entries removed since Applied.Low was refreshed
	needsRecovery bool // a catch-up failed midway, so the next one restarts from the index
}

// lowEvery is the number of removals after which a follower looks up the lowest key in its index. A
// leader gets that key from its window.
const lowEvery = 1024

// Follow makes a replicated schedule a follower. It discards the in-memory state and brings the
// index up to the given offsets, unless the index is already beyond them. The offsets must be
// committed and must have been read together. Later steps apply the logs up to the offsets passed
// to Advance, and deliver nothing.
func (s *Schedule) Follow(staging, partitionLog Offset) error {
	if s.abandonTakeover(ends{staging, partitionLog}) {
		s.forgetAppends()
		s.forgetJobs()
		s.Advance(staging, partitionLog)
		s.wakeLoop()
		return nil
	}
	s.step.Lock()
	defer s.step.Unlock()
	st := &s.step
	if st.failed != nil {
		return st.failed
	}
	if st.role == roleLeader { // A checkpoint shortens the replay below.
		if err := s.checkpointLocked(); err != nil {
			return err
		}
	}
	s.forgetAppends()
	if err := s.recoverAsFollower(ends{staging, partitionLog}); err != nil {
		st.role = roleIdle
		return s.failUnlessTransient(err)
	}
	return nil
}

// forgetAppends discards what the appends of a leadership have registered.
func (s *Schedule) forgetAppends() {
	s.futures.reopen()
	s.fence.release(math.MaxInt64)
	s.rows.expectNone()
}

func (s *Schedule) recoverAsFollower(to ends) error {
	s.resetMemory()
	s.step.role = roleFollower
	if err := s.recover(to); err != nil {
		s.step.follower.needsRecovery = true
		return err
	}
	return nil
}

// resetMemory discards the in-memory state of the steps.
func (s *Schedule) resetMemory() {
	st := &s.step
	st.window = window.New(s.o.WindowMax, s.o.WheelSlots, s.o.TickMs)
	st.deferred, st.inFlight = newDeferredSet(), entry.Table[*inFlightRecord]{}
	st.dueNow, st.dueNowUncommitted = window.Outstanding{}, window.Outstanding{}
	s.resetJournal()
	s.readAhead.reset()
	s.shares.entries.Hold(0)
	s.shares.flight.Hold(0)
	s.forgetJobs()
	st.drops, st.follower, st.holds = nil, follower{}, holds{}
	st.rewinding, st.stalled, st.retryAt, st.backoff, st.tailAt = false, false, 0, 0, 0
	st.wakeAt, st.loadAt = entry.Never, entry.Never
}

// Forget drops the partition's index and leaves the schedule neither leader nor follower until
// Follow. It is called before the logs are replaced. The caller must flush the index.
func (s *Schedule) Forget() error {
	s.step.Lock()
	defer s.step.Unlock()
	s.resetMemory()
	s.step.role, s.step.applied = roleIdle, index.Applied{}
	s.endTakeover()
	s.settledTo.Store(0)
	s.setWatermarks(ends{})
	s.publishAsFollower()
	s.DropCopies()
	return s.index.Drop(s.partition)
}

// CatchUp brings a follower's index up to the high watermarks passed to Advance.
func (s *Schedule) CatchUp() error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil || s.step.role != roleFollower {
		return s.step.failed
	}
	_, err := s.catchUpAgain()
	return s.failUnlessTransient(err)
}

// Lead makes a follower the leader, so that it starts delivering. It must follow Prepare or
// CatchUp. For lastDeliveryMs, see Options.LastDeliveryMs.
func (s *Schedule) Lead(lastDeliveryMs UnixMs) {
	if s.allowTakeover(lastDeliveryMs) {
		s.wakeLoop()
		return
	}
	s.step.Lock()
	defer s.step.Unlock()
	s.leadLocked(lastDeliveryMs)
}

func (s *Schedule) leadLocked(lastDeliveryMs UnixMs) {
	st := &s.step
	if st.role != roleFollower {
		return
	}
	st.role, st.endAtStart, st.leaderSpans = roleLeader, st.applied.PartitionLog, leaderSpans{}
	s.o.LastDeliveryMs = lastDeliveryMs
	s.lastMs.Store(int64(lastDeliveryMs))
	s.initStep()
	s.wakeLoop()
}

// Resign fails all command futures with ErrNotLeader, without waiting for a step. The Sink must
// reject appends from now on, and the caller calls Follow later.
func (s *Schedule) Resign() {
	s.futures.close(ErrNotLeader)
	s.watermarkMu.Lock()
	defer s.watermarkMu.Unlock()
	s.rest.from, s.rest.to = 0, 0 // Other batches may get these offsets.
}

// stepAsFollower implements Step for the roles roleFollower and roleIdle.
func (s *Schedule) stepAsFollower() (worked bool, err error) {
	st := &s.step
	st.wakeAt = entry.Never
	if st.role == roleIdle {
		return false, nil
	}
	if worked, err = s.catchUpAgain(); log.IsTransient(err) {
		s.retryLater(s.wall(), err)
		st.wakeAt = st.retryAt
		return false, nil
	}
	if s.holdsLog.Swap(false) && s.o.OnLogRead != nil {
		s.o.OnLogRead()
	}
	return err == nil && s.finishTakeover() || worked, err
}

// catchUpAgain applies the batches committed since the previous catch-up.
func (s *Schedule) catchUpAgain() (worked bool, err error) {
	st := &s.step
	to := s.followTo()
	if st.follower.needsRecovery {
		return true, s.recoverAsFollower(to)
	}
	if to.staging <= st.applied.Staging && to.partitionLog <= st.applied.PartitionLog {
		return false, nil
	}
	c := s.newCatchUpReplay(st.applied, to)
	c.applier, c.incremental, c.changeMax = st.applier, true, index.ChangeOperationsMax
	if err = c.run(); err == nil {
		err = s.refreshLow()
	}
	if err != nil {
		st.follower.needsRecovery = true
		return false, err
	}
	st.applier.count = outcomeCounts{} // Only the leader counts these events.
	if ds := st.deferred; len(ds.needCommand) > 2*ds.entries.Len()+lowEvery {
		ds.needCommand = slices.DeleteFunc(ds.needCommand, func(p entry.Position) bool {
			return !ds.has(p)
		})
	}
	s.shrinkTables()
	s.publishAsFollower()
	return true, nil
}

// refreshLow advances Applied.Low, so that the first load after an election does not scan Pebble's
// tombstones of all removed entries. That scan would make following dearer than leading, so it is
// left out while the follower is behind.
func (s *Schedule) refreshLow() error {
	st := &s.step
	if st.follower.removed < lowEvery || s.IndexLag() > s.shortLagMax() {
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

// publishAsFollower is the non-leader's version of publish.
func (s *Schedule) publishAsFollower() {
	st := &s.step
	raise(&s.settledTo, st.applied.SettledTo)
	s.committedTo.Store(int64(st.applied.PartitionLog))
	s.nowDone.Store(int64(st.dueNow.Low(st.applied.Staging)))
	s.publishPending()
	// Without pending records there are no deliveries, so appends to the partition log need not wake
	// the loop.
	next, nextCommit := entry.Never, Offset(math.MaxInt64)
	if st.applied.Pending > 0 {
		next, nextCommit = st.applied.Low.Due, st.applied.PartitionLog+1
	}
	s.stats.nextDue.Store(int64(next))
	s.nextCommit.Store(int64(nextCommit))
	if Offset(s.partitionHW.Load()) >= nextCommit {
		s.wakeLoop()
	}
}

// failUnlessTransient fails the schedule unless err is nil or transient. A follower can retry after
// a transient error.
func (s *Schedule) failUnlessTransient(err error) error {
	if err == nil || log.IsTransient(err) {
		return err
	}
	return s.failLocked(err)
}

// idleIfDeposed reports whether err is ErrNotLeader, and if so sets the role to roleIdle.
func (s *Schedule) idleIfDeposed(err error) bool {
	if !errors.Is(err, ErrNotLeader) {
		return false
	}
	s.step.role, s.step.wakeAt = roleIdle, entry.Never
	s.wakeProducers(false)
	return true
}
