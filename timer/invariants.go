package timer

import (
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file asserts the rules of DESIGN.md. Every call is behind invariant.Enabled, so a release
// has none of this code. No check visits the entries, because simulations run millions of steps.

// checkInvariants runs after each step that has not failed. The caller has the step lock.
func (s *Schedule) checkInvariants() {
	st := &s.step
	checkTakeover(s)
	if st.role == roleIdle || st.follower.needsRecovery {
		return // The next recovery replaces the state of the steps.
	}
	s.jobFloor.CheckInvariants(st.role == roleLeader)
	checkApplied(s)
	if st.role == roleLeader {
		checkLeader(s)
	} else {
		checkFollower(s)
	}
}

func checkTakeover(s *Schedule) {
	s.progress.Lock() // A takeover begins and ends its recovery under this lock.
	t, isRecovering := s.progress.takeover, s.IsRecovering()
	s.progress.Unlock()
	invariant.Check(t.state != takeoverFinishing,
		"the takeover is %v after a step, want none", t.state)
	invariant.Check(isRecovering == t.isOn(), "recovering is %v while the takeover is %v, want %v",
		isRecovering, t.state, t.isOn())
	if s.step.role == roleLeader {
		invariant.Check(!t.isOn(), "a leader's takeover is %v, want none", t.state)
	}
}

// checkApplied checks the counts of the index, and that nothing published is ahead of it.
func checkApplied(s *Schedule) {
	a, deferred := &s.step.applied, s.step.deferred
	invariant.Check(a.Pending >= 0, "the index counts %d entries, want at least 0", a.Pending)
	invariant.Check(a.PendingBytes >= 0, "the index counts %d bytes, want at least 0", a.PendingBytes)
	if a.Pending == 0 {
		invariant.Check(a.PendingBytes == 0, "an empty index counts %d bytes, want 0", a.PendingBytes)
	}
	nowDone, committedTo := s.NowDone(), Offset(s.committedTo.Load())
	invariant.Check(nowDone <= a.Staging,
		"NowDone is %d, want at most the applied staging offset %d", nowDone, a.Staging)
	invariant.Check(committedTo <= a.PartitionLog,
		"a settlement may reach %d, want at most the applied offset %d", committedTo, a.PartitionLog)
	invariant.Check(deferred.fenced <= deferred.entries.Len(),
		"%d entries are fenced, want at most the %d deferred", deferred.fenced, deferred.entries.Len())
}

func checkLeader(s *Schedule) {
	st, hw := &s.step, s.watermarks()
	a, inFlight := &st.applied, st.window.InFlight()
	// These two do not hold for a follower, whose step can overtake the Advance in Follow.
	invariant.Check(a.Staging <= hw.staging,
		"the staging log is applied to %d, want at most its high watermark %d", a.Staging, hw.staging)
	invariant.Check(a.PartitionLog <= hw.partitionLog,
		"the partition log is applied to %d, want at most its high watermark %d",
		a.PartitionLog, hw.partitionLog)

	invariant.Check(st.window.NextCommit() > a.PartitionLog,
		"a delivery in flight ends at %d, want more than the applied offset %d",
		st.window.NextCommit(), a.PartitionLog)
	invariant.Check(int64(inFlight) <= a.Pending,
		"%d entries are in flight, want at most the %d of the index", inFlight, a.Pending)
	invariant.Check(st.inFlight.Len() <= inFlight,
		"%d deliveries are tracked, want at most the %d in flight", st.inFlight.Len(), inFlight)
	invariant.Check(s.LastDeliveryMs() >= s.o.LastDeliveryMs,
		"the last delivery has the timestamp %d, want at least the previous leader's %d",
		s.LastDeliveryMs(), s.o.LastDeliveryMs)
	if st.suspended && !st.rewinding {
		invariant.Check(st.window.Len() == 0,
			"a suspended schedule has %d entries in its window, want 0", st.window.Len())
	}
}

func checkFollower(s *Schedule) {
	entries := s.step.window.Len()
	invariant.Check(entries == 0, "a follower has %d entries in its window, want 0", entries)
	invariant.Check(!s.rows.hasSummary(), "a follower has a summary of its rows, want none")
}

// checkRowsRise asserts that no cutoff or pin falls. It runs before the index stores the changed
// rows, because their old values are gone after the step.
func (s *storage) checkRowsRise(changed []index.Row) {
	for i := range changed {
		r := &changed[i]
		old, err := s.index.Row(s.partition, r.ID)
		if err != nil {
			return // The change reports a failed index.
		}
		const falls = "the %s of the ID %q falls to %v, want at least %v"
		invariant.Check(r.Cancelled.Compare(old.Cancelled) >= 0,
			falls, "cancellation's cutoff", r.ID, r.Cancelled, old.Cancelled)
		invariant.Check(r.Replaced.Compare(old.Replaced) >= 0,
			falls, "replacement's cutoff", r.ID, r.Replaced, old.Replaced)
		invariant.Check(r.Prefixed.Compare(old.Prefixed) >= 0,
			falls, "prefix's cutoff", r.ID, r.Prefixed, old.Prefixed)
		invariant.Check(r.PinnedAt >= old.PinnedAt, falls, "pin", r.ID, r.PinnedAt, old.PinnedAt)
	}
}
