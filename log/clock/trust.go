package clock

import (
	"math"
	"time"
)

// trust is what a Guard thinks of the time of day. It is a pure structure: every call says how far
// the time of day is ahead of the elapsed time (apart), and what the latter is. The server's time
// is followed+elapsed: the time of day where that is believed, else what it would be by the time
// that has passed.
type trust struct {
	limits Limits

	followed time.Duration // the server's time minus the elapsed time
	trusted  time.Duration // the greatest that followed was since the clock was last accepted
	began    UnixMs        // the least that the server's time was since the elapsed time goes on
	// believed are the ranges of apart in which the time of day is followed again.
	believed [2]span
	history
	offAt time.Duration // the elapsed time when the clock went off
	told  time.Duration // what followed was with the last Change, or at the start
	made  int           // steps so far, with those that are forgotten
	// everywhere is how many of made are settled in partitions that are out of service, too: those are
	// for the next start.
	everywhere int
}

// Limits say how far a Guard follows the time of day.
type Limits struct {
	// Jump is how far the time of day may go ahead of the time that has passed; 0: it is always
	// followed.
	Jump time.Duration
	// Downtime is how much time may seem to have passed between the last record of an earlier start of
	// the machine and this one; 0: any.
	Downtime time.Duration
}

// Doubt says why the time of day is not followed.
type Doubt uint8

// The reasons for a doubt.
const (
	NoDoubt Doubt = iota
	// DoubtJump: it went ahead while the machine ran.
	DoubtJump
	// DoubtStart: at a start it was far from the newest recorded time, and nobody can tell a long rest
	// from a wrong clock.
	DoubtStart
)

// span is a range, both ends included.
type span struct{ low, high time.Duration }

func (s span) has(d time.Duration) bool { return s.low <= d && d <= s.high }

// setBackMax is how long a clock may have been set back for a start of the machine to expect it
// where it was before: one that stays back was put right.
const setBackMax = 24 * time.Hour

// nowhere has nothing in it.
var nowhere = span{low: 1}

// begin follows a clock of which nothing is known, or nothing that still counts.
func (t *trust) begin(apart, elapsed time.Duration) {
	t.followed, t.trusted, t.began, t.told = apart, apart, timeAt(apart, elapsed), apart
	t.doubt, t.since = NoDoubt, notOff
	t.believeRunning()
}

// believeRunning is the rule while the machine runs: to be set back is no jump, nor is it to come
// again to where it was trusted.
func (t *trust) believeRunning() {
	t.believed = [2]span{{math.MinInt64, add(t.trusted, t.limits.Jump)}, nowhere}
}

func (t *trust) believes(apart time.Duration) bool {
	return t.believed[0].has(apart) || t.believed[1].has(apart)
}

// look takes a reading of the clock.
func (t *trust) look(apart, elapsed time.Duration) Change {
	if t.believes(apart) {
		was := t.history
		change := t.changed(was, t.follow(apart, elapsed, t.since))
		if change != Unchanged {
			t.told = t.followed
		}
		return change
	}
	if t.doubt != NoDoubt {
		return Unchanged
	}
	t.doubt = DoubtJump
	t.goOff(timeAt(t.followed, elapsed), elapsed)
	return Jumped
}

// changed says what to tell of a clock that was followed. Small changes add up until they are told.
func (t *trust) changed(was history, stepped bool) Change {
	moved := t.followed - t.told
	switch {
	case was.doubt != NoDoubt:
		return Agreed
	case t.since != notOff && (was.since == notOff || t.since < was.since):
		return SetBack
	case stepped:
		return Returned
	case moved <= -apartSlack || moved >= apartSlack:
		return Adjusted
	}
	return Unchanged
}

// goOff takes note that the clock is off from a time of the server on.
func (t *trust) goOff(now UnixMs, elapsed time.Duration) {
	if t.since == notOff {
		t.line, t.offAt = Line{t.line.after(2), now}, elapsed
	}
	t.since = min(t.since, now)
}

// follow takes the time of day for the server's. It reports whether that makes a step of which
// others have to know. To be set back while it was believed is none: what is due later then waits
// until the clock gets there. from is Step.From.
func (t *trust) follow(apart, elapsed time.Duration, from UnixMs) (stepped bool) {
	at, to := timeAt(t.followed, elapsed), timeAt(apart, elapsed)
	ahead := apart - t.followed
	stepped = t.since != notOff && (ahead > t.limits.Jump || ahead < -t.limits.Jump)
	if stepped {
		t.step(Step{From: from, Line: t.line, At: at, To: to, By: ahead})
		t.line = Line{t.line.after(1), to}
	}
	t.began = min(t.began, to)
	t.doubt, t.followed, t.trusted = NoDoubt, apart, max(t.trusted, apart)
	if t.trusted-apart > t.limits.Jump {
		t.goOff(to, elapsed)
	} else {
		t.since = notOff
	}
	t.believeRunning()
	return stepped
}

// step remembers one.
func (t *trust) step(s Step) {
	t.steps = append(t.steps[:len(t.steps):len(t.steps)], s) // others may hold the old ones
	if len(t.steps) > stepsMax {
		t.steps = t.steps[1:]
		t.settled = max(0, t.settled-1)
	}
	t.made++
}

// jump is how far the time of day is ahead of the trusted time while it is not believed, else 0.
func (t *trust) jump(apart time.Duration) time.Duration {
	if t.doubt == NoDoubt {
		return 0
	}
	return apart - t.trusted
}

// accept trusts the clock as it is, and returns by how much it was ahead of the time that was
// trusted; behind it if negative. Of one that is trusted already it changes nothing.
func (t *trust) accept(apart, elapsed time.Duration) (jump time.Duration) {
	if jump = t.jump(apart); jump != 0 {
		t.trusted = apart
		t.follow(apart, elapsed, t.began)
		t.told = t.followed
	}
	return jump
}

// resume goes on where an earlier process has stopped.
func (t *trust) resume(r Record, boot string, apart, elapsed time.Duration) {
	defer func() { t.told = t.followed }()
	t.steps, t.settled, t.made, t.everywhere = r.Steps, r.Settled, len(r.Steps), r.Settled
	t.since, t.line = r.Since, r.Line
	if r.Boot != "" && r.Boot == boot {
		t.resumeRunning(&r, apart, elapsed)
		return
	}
	near, again := t.believeStarting(&r, elapsed)
	t.followed = r.Followed + r.Elapsed - elapsed
	t.trusted, t.began, t.doubt = t.followed, timeAt(t.followed, elapsed), NoDoubt
	t.offAt = elapsed - (r.Elapsed - r.OffAt)
	switch {
	case again.has(apart):
		t.follow(apart, elapsed, t.since)
	case near.has(apart):
		// What has passed is the rest between the two starts.
		t.begin(apart, elapsed)
		if again != nowhere {
			t.trusted, t.since = apart+r.Trusted-r.Followed, r.Since // it stays set back
			t.believeRunning()
		}
	default:
		t.doubt, t.believed = DoubtStart, [2]span{near, again}
		t.goOff(timeAt(t.followed, elapsed), elapsed)
	}
}

// resumeRunning goes on in the same start of the machine: the elapsed time has gone on, and nothing
// has happened but that nobody looked. What the clock has come to since may have begun just behind
// the record.
func (t *trust) resumeRunning(r *Record, apart, elapsed time.Duration) {
	t.followed, t.trusted, t.began, t.offAt = r.Followed, r.Trusted, r.Began, r.OffAt
	t.doubt, t.believed = r.Doubt, r.Believed
	if t.doubt != DoubtStart {
		t.believeRunning()
	}
	if seen := timeAt(apart, r.Elapsed); t.believes(apart) {
		t.began = min(t.began, seen)
		if t.since != notOff {
			t.since = min(t.since, seen)
		}
	}
	switch {
	case t.doubt != NoDoubt:
	case !t.believes(apart):
		t.doubt = DoubtJump
		t.goOff(timeAt(t.followed, r.Elapsed), elapsed)
	case t.since == notOff && t.trusted-apart > t.limits.Jump:
		t.followed = apart // To be set back while it was believed is no step.
		t.goOff(timeAt(apart, r.Elapsed), elapsed)
	}
}

// believeStarting is the rule after a start of the machine, which lets nobody tell a long rest from
// a wrong clock: near the newest recorded time, or again where the clock was before it was set
// back.
func (t *trust) believeStarting(r *Record, elapsed time.Duration) (near, again span) {
	base, rest := r.Followed+r.Elapsed-elapsed, t.limits.Downtime
	if rest == 0 {
		rest = math.MaxInt64
	}
	most := rest
	if r.Doubt != NoDoubt && r.Jump > 0 {
		// The clock that was wrong has gone on meanwhile. One that is right again is behind it.
		most = min(rest, max(0, r.Jump-t.limits.Jump-1))
	}
	near = span{base - t.limits.Jump, add(base, most)}
	back := r.Trusted - r.Followed
	if r.Doubt != NoDoubt || back <= t.limits.Jump || r.Elapsed-r.OffAt > setBackMax {
		return near, nowhere
	}
	return near, span{base + back - t.limits.Jump, add(base+back, rest)}
}

// timeAt is a time of day, given how far it is ahead of the elapsed time.
func timeAt(apart, elapsed time.Duration) UnixMs {
	at := apart + elapsed
	ms := at / time.Millisecond
	if at%time.Millisecond < 0 {
		ms-- // rounded down, also before 1970
	}
	return UnixMs(ms)
}

// add saturates: the bounds may be as long as one likes.
func add(a, b time.Duration) time.Duration {
	if sum := a + b; b < 0 || sum >= a {
		return sum
	}
	return math.MaxInt64
}
