package clock

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// This file implements the clock guard. Server time is the time that the guard returns. The clock
// is skewed while it is untrusted or set back by more than Limits.Jump. A step is a sudden change
// of server time from a skewed state. It is settled once the partitions have corrected the due
// times that it affects.

// Guard is a Clock that protects a broker from a wrong system clock. Its result, the server time,
// normally equals wall time. The guard stops trusting the wall clock if that jumps ahead of elapsed
// time, or is far from the last recorded time after a reboot. Server time then advances with
// elapsed time until the wall clock is corrected or an operator accepts it. DESIGN.md has the
// rules, and doc.go defines the terms.
//
// Now costs little more than a clock read. It takes the lock only if wall time has moved relative
// to running time since the last check.
type Guard struct {
	clock Clock
	o     GuardOptions
	view  atomic.Pointer[view] // nil if the guard is disabled
	// heldAt is the time of Hold, or nil. It applies to a disabled guard too.
	heldAt atomic.Pointer[UnixMs]

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		trust
	}
}

// GuardOptions configure a Guard.
type GuardOptions struct {
	Limits
	// Boot identifies the boot of the machine from which the clock's Elapsed counts. It is empty if
	// unknown.
	Boot string
	// Last is the state saved by the previous run, or nil.
	Last *Record
	// OnChange runs on the goroutine that detected the change, which may hold locks. It must not block
	// or call the guard.
	OnChange func(c Change, jump time.Duration)
}

// view is the immutable result of the last check. Readers use it without a lock.
type view struct {
	offset       time.Duration // wall time minus running time
	serverOffset time.Duration // server time minus running time
	stepCount    int           // total number of steps
	history
}

// disabledView is the view of a disabled guard, which always trusts the wall clock.
var disabledView = view{since: notSkewed}

// driftSlack is how far wall time must move relative to running time to trigger a check, and the
// smallest adjustment reported as a Change. It equals the resolution of due times: delays are
// corrected by the recorded steps, so any unobserved or unsaved movement would make them early.
const driftSlack = time.Millisecond

// Change is the state transition that a check of the clock detected.
type Change uint8

// The changes.
const (
	Unchanged     Change = iota
	Jumped               // the clock became untrusted
	TrustRestored        // the clock is trusted again
	SetBack              // set back by more than Limits.Jump; still trusted
	Returned             // stepped again after being set back
	Adjusted             // moved within the limit; must be saved in case of a later jump
)

// NewGuard returns a guard that resumes from o.Last. If o.Last is nil, it trusts the current wall
// time. A Jump of zero disables the guard.
func NewGuard(c Clock, o GuardOptions) *Guard {
	if o.OnChange == nil {
		o.OnChange = func(Change, time.Duration) {}
	}
	g := &Guard{clock: c, o: o}
	if o.Jump <= 0 {
		return g
	}
	g.mu.limits = o.Limits
	at := g.read()
	if o.Last == nil {
		g.mu.reset(at.offset, at.elapsed)
	} else {
		g.mu.resume(*o.Last, o.Boot, at.offset, at.elapsed)
	}
	g.check(nil)
	return g
}

// reading is one sample of the wall, elapsed and running clocks.
type reading struct {
	elapsed       time.Duration
	offset        time.Duration // wall time minus elapsed time
	runningOffset time.Duration // wall time minus running time
}

func (g *Guard) read() reading {
	// Read wall time first. Preemption between the two reads then understates the offset. An
	// overstated offset would persist, because trust keeps the maximum.
	now, running := g.clock.Read()
	elapsed := g.clock.Elapsed()
	wall := time.Duration(now.UnixNano())
	return reading{elapsed: elapsed, offset: wall - elapsed, runningOffset: wall - running}
}

// check samples the clock, updates the trust state and publishes a new view. If then is not nil, it
// runs under the lock before the view is built.
func (g *Guard) check(then func(t *trust, at reading)) *view {
	g.mu.Lock()
	at, t := g.read(), &g.mu.trust
	change := t.check(at.offset, at.elapsed)
	jump := t.jump(at.offset)
	if then != nil {
		then(t, at)
	}
	v := &view{
		offset: at.runningOffset, serverOffset: t.serverOffset + at.runningOffset - at.offset,
		stepCount: t.stepCount,
		history:   t.history,
	}
	g.view.Store(v)
	g.mu.Unlock()
	if change != Unchanged {
		g.o.OnChange(change, jump)
	}
	return v
}

// readFast returns the server time, the running time and the current view. It calls check only if
// the wall clock has moved by at least driftSlack.
func (g *Guard) readFast() (now time.Time, running time.Duration, v *view) {
	now, running = g.clock.Read()
	if v = g.view.Load(); v == nil {
		return now, running, &disabledView
	}
	offset := time.Duration(now.UnixNano()) - running - v.offset
	if offset <= -driftSlack || offset >= driftSlack {
		v = g.check(nil)
	}
	if v.distrust != NoDistrust {
		now = time.Unix(0, int64(v.serverOffset+running))
	}
	return now, running, v
}

// Now implements Clock.
func (g *Guard) Now() time.Time {
	now, _ := g.Read()
	return now
}

// Read implements Clock. now carries a monotonic reading only while the wall clock is trusted.
func (g *Guard) Read() (now time.Time, running time.Duration) {
	now, running, _ = g.readFast()
	return now, running
}

// NowFor implements Clock. The result does not advance while the clock is untrusted or held, so no
// data expires.
func (g *Guard) NowFor(keep time.Duration) UnixMs {
	now, _, v := g.readFast()
	if at := g.heldAt.Load(); at != nil {
		return v.nowFor(keep, min(ToMs(now), *at))
	}
	return v.nowFor(keep, ToMs(now))
}

// Hold keeps NowFor from passing at until Release. Data that had not expired by then is kept.
func (g *Guard) Hold(at UnixMs) { g.heldAt.Store(&at) }

// Release ends a Hold, and reports whether there was one.
func (g *Guard) Release() (wasHeld bool) { return g.heldAt.Swap(nil) != nil }

// IsHeld reports whether a Hold is in effect.
func (g *Guard) IsHeld() bool { return g.heldAt.Load() != nil }

// Trusts reports whether records that are due at Now may be delivered. That requires a trusted
// clock, and that all due times affected by a step have been postponed.
func (g *Guard) Trusts() bool { return g.TrustsAfter(0) }

// TrustsAfter is like Trusts for a partition that has already postponed its records for stepCount,
// a result of Unsettled. That partition need not wait for the others.
func (g *Guard) TrustsAfter(stepCount int) bool {
	_, _, v := g.readFast()
	return v.distrust == NoDistrust &&
		(v.settled == len(v.steps) || stepCount != 0 && stepCount == v.stepCount)
}

// Elapsed implements Clock.
func (g *Guard) Elapsed() time.Duration { return g.clock.Elapsed() }

// NewTimer implements Clock.
func (g *Guard) NewTimer(d time.Duration) Timer { return g.clock.NewTimer(d) }

// AfterFunc implements Clock.
func (g *Guard) AfterFunc(d time.Duration, f func()) Timer { return g.clock.AfterFunc(d, f) }

// Accept trusts the current wall time, and returns the size of the jump. The jump is negative if
// the clock was behind the last recorded time. Accept has no effect on a trusted clock. It is
// therefore idempotent, and a clock that was set back can still return to its earlier value without
// that counting as a jump.
func (g *Guard) Accept() (jump time.Duration) {
	if g.view.Load() != nil {
		g.check(func(t *trust, at reading) { jump = t.accept(at.offset, at.elapsed) })
	}
	return jump
}

// State is a snapshot of a guard's assessment of the clock.
type State struct {
	Wall   time.Time // the system clock
	Server time.Time // the time that the broker uses
	// Offset is wall time minus the time extrapolated from the highest trusted reading. It is negative
	// after the clock was set back.
	Offset   time.Duration
	Jump     time.Duration // Offset while the clock is untrusted, otherwise 0
	Distrust Distrust
}

// State checks the clock and returns the result.
func (g *Guard) State() (s State) {
	if g.view.Load() == nil {
		now := g.clock.Now()
		return State{Wall: now, Server: now}
	}
	g.check(func(t *trust, at reading) {
		s = State{
			Wall:   time.Unix(0, int64(at.offset+at.elapsed)),
			Server: time.Unix(0, int64(t.serverOffset+at.elapsed)),
			Offset: at.offset - t.trusted, Jump: t.jump(at.offset), Distrust: t.distrust,
		}
	})
	return s
}

// Record returns the state to save for the next run. ok is false if the guard is disabled.
func (g *Guard) Record() (r Record, ok bool) {
	if g.view.Load() == nil {
		return r, false
	}
	g.check(func(t *trust, at reading) {
		r = Record{
			Boot: g.o.Boot, Elapsed: at.elapsed, ServerOffset: t.serverOffset, Trusted: t.trusted,
			Began: t.began, Jump: t.jump(at.offset), Distrust: t.distrust, Allowed: t.allowed,
			Since: t.since, Epoch: t.epoch, SkewedAt: t.skewedAt,
			Steps: t.steps, Settled: max(0, len(t.steps)-(t.stepCount-t.settledEverywhere)),
		}
	})
	return r, true
}

// Stamp returns Now and the number of the current Epoch, which is 0 unless the clock is skewed. A
// due time computed in a nonzero epoch needs correction after the clock steps.
func (g *Guard) Stamp() (now UnixMs, epoch uint8) {
	at, _, v := g.readFast()
	if v.since != notSkewed {
		epoch = v.epoch.Number
	}
	return ToMs(at), epoch
}

// IsSkewed reports whether the clock is untrusted, is set back, or has an unsettled step.
func (g *Guard) IsSkewed() bool {
	v := g.view.Load()
	return v != nil && (v.since != notSkewed || v.settled != len(v.steps))
}

// Correction returns the total by which to postpone a due time that was computed from a result of
// Stamp. applied lists the corrections that may already have been applied. If applied is empty, the
// due time needs no change.
func (g *Guard) Correction(
	epoch uint8, stamp UnixMs,
) (total time.Duration, applied []time.Duration) {
	v := g.view.Load()
	if v == nil {
		return 0, nil
	}
	return v.correction(epoch, stamp)
}

// Unsettled returns the number of steps so far if some step still requires due times to be
// postponed, and otherwise 0. Trusts returns false until the result is passed to Settle.
func (g *Guard) Unsettled() (stepCount int) {
	if v := g.view.Load(); v == nil || v.settled == len(v.steps) {
		return 0
	}
	g.check(func(t *trust, _ reading) { stepCount = t.stepCount })
	return stepCount
}

// Settle records that due times have been postponed for the first stepCount steps. everywhere is
// false if some partitions were offline. The next run then repeats the postponement to include
// them.
func (g *Guard) Settle(stepCount int, everywhere bool) {
	g.check(func(t *trust, _ reading) {
		t.settled = max(t.settled, len(t.steps)-(t.stepCount-stepCount))
		if everywhere {
			t.settledEverywhere = max(t.settledEverywhere, stepCount)
		}
	})
}
