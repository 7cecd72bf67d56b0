package clock

import (
	"math"
	"time"
)

// This file decides whether the wall clock is trusted. Server time is the time that the guard
// returns. The clock is skewed while it is untrusted or set back by more than Limits.Jump. A step
// is a sudden change of server time from a skewed state. It is settled once the partitions have
// corrected the due times that it affects.

// trust is the state machine of a Guard. It reads no clock: callers pass the elapsed time and
// offset, which is wall time minus elapsed time. The offset stays constant unless the wall clock is
// set. Server time is serverOffset+elapsed, and serverOffset tracks offset while the clock is
// trusted.
type trust struct {
	limits Limits

	serverOffset time.Duration // server time minus elapsed time
	trusted      time.Duration // maximum serverOffset since the clock was last accepted
	began        UnixMs        // minimum server time during this boot
	// allowed holds the ranges of offset in which the wall clock is trusted.
	allowed [2]span
	history
	skewedAt  time.Duration // elapsed time when the clock became skewed
	reported  time.Duration // serverOffset at the last Change, or at startup
	stepCount int           // total number of steps, including dropped ones
	// settledEverywhere is the number of steps, out of stepCount, that were settled with no partition
	// offline. The next run settles the later steps again.
	settledEverywhere int
}

// Limits bound the clock changes that a Guard trusts.
type Limits struct {
	// Jump is how far wall time may jump ahead of elapsed time. 0 disables the guard.
	Jump time.Duration
	// Downtime is the longest trusted gap between the last recorded time and the wall time after a
	// reboot. 0 means no limit.
	Downtime time.Duration
}

// Distrust is the reason why the wall clock is not trusted.
type Distrust uint8

// The reasons for distrust.
const (
	NoDistrust Distrust = iota
	// DistrustJump means that the clock jumped forward while the machine was running.
	DistrustJump
	// DistrustStart means that the clock was far from the last recorded time after a reboot, when a
	// long downtime cannot be distinguished from a wrong clock.
	DistrustStart
)

// span is a range, both ends included.
type span struct{ low, high time.Duration }

func (s span) has(d time.Duration) bool { return s.low <= d && d <= s.high }

// setBackMax is how long after the clock was set back a reboot may still restore its earlier value.
// A clock that stays back for longer is assumed to have been corrected.
const setBackMax = 24 * time.Hour

// emptySpan contains no value.
var emptySpan = span{low: 1}

// reset trusts the current wall time, regardless of earlier readings.
func (t *trust) reset(offset, elapsed time.Duration) {
	t.serverOffset, t.trusted, t.began, t.reported = offset, offset, timeAt(offset, elapsed), offset
	t.distrust, t.since = NoDistrust, notSkewed
	t.allowRunning()
}

// allowRunning sets the trusted range for a running machine. The clock may move back by any amount,
// and forward to Limits.Jump beyond its highest trusted offset.
func (t *trust) allowRunning() {
	t.allowed = [2]span{{math.MinInt64, add(t.trusted, t.limits.Jump)}, emptySpan}
}

func (t *trust) allows(offset time.Duration) bool {
	return t.allowed[0].has(offset) || t.allowed[1].has(offset)
}

// check updates the state with a clock reading and returns the transition.
func (t *trust) check(offset, elapsed time.Duration) Change {
	if t.allows(offset) {
		was := t.history
		change := t.classify(was, t.adopt(offset, elapsed, t.since))
		if change != Unchanged {
			t.reported = t.serverOffset
		}
		return change
	}
	if t.distrust != NoDistrust {
		return Unchanged
	}
	t.distrust = DistrustJump
	t.markSkewed(timeAt(t.serverOffset, elapsed), elapsed)
	return Jumped
}

// classify returns the Change to report after a trusted reading. Small adjustments accumulate until
// they reach driftSlack.
func (t *trust) classify(was history, stepped bool) Change {
	moved := t.serverOffset - t.reported
	switch {
	case was.distrust != NoDistrust:
		return TrustRestored
	case t.since != notSkewed && (was.since == notSkewed || t.since < was.since):
		return SetBack
	case stepped:
		return Returned
	case moved <= -driftSlack || moved >= driftSlack:
		return Adjusted
	}
	return Unchanged
}

// markSkewed records that the clock is skewed from server time now. It starts an epoch if the clock
// was not skewed before.
func (t *trust) markSkewed(now UnixMs, elapsed time.Duration) {
	if t.since == notSkewed {
		t.epoch, t.skewedAt = Epoch{t.epoch.after(2), now}, elapsed
	}
	t.since = min(t.since, now)
}

// adopt sets server time to wall time, and reports whether that recorded a Step, with from as
// Step.From. Setting back a clock that is not skewed is not a step: pending records wait until the
// clock reaches their due time.
func (t *trust) adopt(offset, elapsed time.Duration, from UnixMs) (stepped bool) {
	at, to := timeAt(t.serverOffset, elapsed), timeAt(offset, elapsed)
	ahead := offset - t.serverOffset
	stepped = t.since != notSkewed && (ahead > t.limits.Jump || ahead < -t.limits.Jump)
	if stepped {
		t.addStep(Step{From: from, Epoch: t.epoch, At: at, To: to, By: ahead})
		t.epoch = Epoch{t.epoch.after(1), to}
	}
	t.began = min(t.began, to)
	t.distrust, t.serverOffset, t.trusted = NoDistrust, offset, max(t.trusted, offset)
	if t.trusted-offset > t.limits.Jump {
		t.markSkewed(to, elapsed)
	} else {
		t.since = notSkewed
	}
	t.allowRunning()
	return stepped
}

// addStep appends s to the history, and drops the oldest step beyond stepsMax.
func (t *trust) addStep(s Step) {
	t.steps = append(t.steps[:len(t.steps):len(t.steps)], s) // Copy: views share the slice.
	if len(t.steps) > stepsMax {
		t.steps = t.steps[1:]
		t.settled = max(0, t.settled-1)
	}
	t.stepCount++
}

// jump returns how far an untrusted clock is ahead of the trusted time, or 0 if the clock is
// trusted.
func (t *trust) jump(offset time.Duration) time.Duration {
	if t.distrust == NoDistrust {
		return 0
	}
	return offset - t.trusted
}

// accept implements Guard.Accept.
func (t *trust) accept(offset, elapsed time.Duration) (jump time.Duration) {
	if jump = t.jump(offset); jump != 0 {
		t.trusted = offset
		t.adopt(offset, elapsed, t.began)
		t.reported = t.serverOffset
	}
	return jump
}

// resume restores the state that the previous run saved in r, and applies the current reading.
func (t *trust) resume(r Record, boot string, offset, elapsed time.Duration) {
	defer func() { t.reported = t.serverOffset }()
	t.steps, t.settled, t.stepCount, t.settledEverywhere = r.Steps, r.Settled, len(r.Steps), r.Settled
	t.since, t.epoch = r.Since, r.Epoch
	if r.Boot != "" && r.Boot == boot {
		t.resumeRunning(&r, offset, elapsed)
		return
	}
	near, restored := t.rebootRanges(&r, elapsed)
	t.serverOffset = r.ServerOffset + r.Elapsed - elapsed
	t.trusted, t.began, t.distrust = t.serverOffset, timeAt(t.serverOffset, elapsed), NoDistrust
	t.skewedAt = elapsed - (r.Elapsed - r.SkewedAt)
	switch {
	case restored.has(offset):
		t.adopt(offset, elapsed, t.since)
	case near.has(offset):
		// The gap since the record is a plausible downtime.
		t.reset(offset, elapsed)
		if restored != emptySpan {
			t.trusted, t.since = offset+r.Trusted-r.ServerOffset, r.Since // The clock is still set back.
			t.allowRunning()
		}
	default:
		t.distrust, t.allowed = DistrustStart, [2]span{near, restored}
		t.markSkewed(timeAt(t.serverOffset, elapsed), elapsed)
	}
}

// resumeRunning resumes after a process restart without a reboot, so elapsed time is comparable
// with the record's. Any change of the clock is assumed to have happened right after the record was
// saved.
func (t *trust) resumeRunning(r *Record, offset, elapsed time.Duration) {
	t.serverOffset, t.trusted, t.began, t.skewedAt = r.ServerOffset, r.Trusted, r.Began, r.SkewedAt
	t.distrust, t.allowed = r.Distrust, r.Allowed
	if t.distrust != DistrustStart {
		t.allowRunning()
	}
	if seen := timeAt(offset, r.Elapsed); t.allows(offset) {
		t.began = min(t.began, seen)
		if t.since != notSkewed {
			t.since = min(t.since, seen)
		}
	}
	switch {
	case t.distrust != NoDistrust:
	case !t.allows(offset):
		t.distrust = DistrustJump
		t.markSkewed(timeAt(t.serverOffset, r.Elapsed), elapsed)
	case t.since == notSkewed && t.trusted-offset > t.limits.Jump:
		t.serverOffset = offset // Setting back a clock that is not skewed is not a step.
		t.markSkewed(timeAt(offset, r.Elapsed), elapsed)
	}
}

// rebootRanges returns the offsets to trust after a reboot, when a long downtime cannot be
// distinguished from a wrong clock. near starts at the last recorded time. restored starts where
// the clock would be had it not recently been set back, and may be empty.
func (t *trust) rebootRanges(r *Record, elapsed time.Duration) (near, restored span) {
	base, downtime := r.ServerOffset+r.Elapsed-elapsed, t.limits.Downtime
	if downtime == 0 {
		downtime = math.MaxInt64
	}
	limit := downtime
	if r.Distrust != NoDistrust && r.Jump > 0 {
		// A clock that is still wrong is at least r.Jump ahead, so trust only earlier values.
		limit = min(downtime, max(0, r.Jump-t.limits.Jump-1))
	}
	near = span{base - t.limits.Jump, add(base, limit)}
	back := r.Trusted - r.ServerOffset
	if r.Distrust != NoDistrust || back <= t.limits.Jump || r.Elapsed-r.SkewedAt > setBackMax {
		return near, emptySpan
	}
	return near, span{base + back - t.limits.Jump, add(base+back, downtime)}
}

// timeAt returns offset+elapsed as a Unix time.
func timeAt(offset, elapsed time.Duration) UnixMs {
	at := offset + elapsed
	ms := at / time.Millisecond
	if at%time.Millisecond < 0 {
		ms-- // rounded down, also before 1970
	}
	return UnixMs(ms)
}

// add returns a+b, saturating on positive overflow, because the limits may be arbitrarily large.
func add(a, b time.Duration) time.Duration {
	if sum := a + b; b < 0 || sum >= a {
		return sum
	}
	return math.MaxInt64
}
