package log

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// paceWindow is the period over which commits are evaluated. It spans several of the time slices
	// (100 ms on Linux) in which disk operations are throttled.
	paceWindow = 500 * time.Millisecond
	// stallMin is the duration at which a small commit counts as stalled, because its own write cannot
	// explain the delay. It also bounds the number of stalls per window.
	stallMin = 5 * time.Millisecond
	// A window indicates throttling if it has at least stallsMin stalls that take at least
	// 1/stallParts of its time. The time and the number of commits between stalls must also be within
	// the fraction stallSpread of their means.
	stallsMin   = 4
	stallParts  = 10
	stallSpread = 0.2
	// paceShare is the fraction of the measured rate that commits may use. The rest allows for
	// write-back and measurement error.
	paceShare = 0.9
	// paceBoundMin is the lowest rate limit, in commits per second. On a disk that is simply slow,
	// commits grow without pacing.
	paceBoundMin = 200
	// paceReductionsMax is how often a limit is lowered before pacing is considered ineffective.
	paceReductionsMax = 2
	// paceSlack is how far commits may catch up with their schedule, because timers fire about a
	// millisecond late.
	paceSlack = 5 * time.Millisecond
	// A decision to pace or not to pace holds for paceHoldMin. Each time the same decision is
	// repeated, it holds paceHoldFactor times as long, up to paceHoldMax.
	paceHoldFactor = 8
	paceHoldMin    = time.Second
	paceHoldMax    = 128 * time.Second
)

// pacer detects a disk that throttles its operations per time slice, and limits the commit rate to
// match. On such a disk, unpaced commits use up the quota early and then stall until the next
// slice. Evenly spaced commits carry the same records in fewer writes, and none of them waits long.
//
// Stalls have other causes too, so every decision is provisional. If a rate limit does not end the
// stalls, the pacer abandons it. If it does, the pacer periodically suspends it to test whether it
// is still needed.
//
// The caller passes in all times, as durations since an arbitrary origin. The zero value imposes no
// limit.
type pacer struct {
	bound       float64       // limit in commits per second; 0 means no limit
	reductions  int           // how often the current limit has been lowered
	next        time.Duration // when the next commit may begin
	until       time.Duration // when the decision to pace or not to pace expires
	pacedHold   time.Duration // hold time of the last decision to pace
	unpacedHold time.Duration // hold time of the last decision not to pace
	window      stallWindow
}

// stallWindow accumulates the commits and stalls of one paceWindow.
type stallWindow struct {
	began   time.Duration
	commits int
	stalled time.Duration
	stalls  []stall
}

// stall is a small commit that took at least stallMin.
type stall struct {
	ended, took time.Duration
	commits     int // commits in the window so far, including this one
}

// admit schedules a commit that is ready at now, and returns how long it must wait.
func (p *pacer) admit(now time.Duration) time.Duration {
	if now >= p.until {
		p.lift()
	}
	if p.bound == 0 {
		return 0
	}
	begin := max(p.next, now-paceSlack)
	p.next = begin + time.Duration(float64(time.Second)/p.bound)
	return max(begin-now, 0)
}

// lift removes an expired limit and starts a new window, which then contains only unpaced commits.
func (p *pacer) lift() {
	if p.bound > 0 {
		p.bound, p.unpacedHold, p.window = 0, 0, stallWindow{}
	}
}

// observe records a finished commit. Only a small commit can count as a stall, because a large one
// may be slow from its size alone.
func (p *pacer) observe(began, ended time.Duration, small bool) {
	w := &p.window
	w.commits++
	if w.commits == 1 {
		w.began = began
	}
	if took := ended - began; small && took >= stallMin {
		w.stalled += took
		w.stalls = append(w.stalls, stall{ended, took, w.commits})
	}
	if ended-w.began >= paceWindow {
		p.evaluate(ended)
		p.window = stallWindow{}
	}
}

// evaluate sets, lowers or drops the limit at the end of a window.
func (p *pacer) evaluate(now time.Duration) {
	if p.window.stalled*stallParts < now-p.window.began {
		if p.bound == 0 {
			p.pacedHold = 0
		}
		return
	}
	bound := paceShare * p.window.throttledRate(now)
	switch {
	case bound == 0, p.bound == 0 && (now < p.until || bound < paceBoundMin):
	case p.bound == 0:
		p.bound, p.reductions, p.pacedHold = bound, 0, longerHold(p.pacedHold)
		p.until = now + p.pacedHold
	case p.reductions < paceReductionsMax && bound >= paceBoundMin:
		// The disk's quota has shrunk, perhaps only briefly.
		p.bound, p.reductions, p.pacedHold = min(bound, paceShare*p.bound), p.reductions+1, paceHoldMin
		p.until = now + p.pacedHold
	default:
		p.bound, p.pacedHold, p.unpacedHold = 0, 0, longerHold(p.unpacedHold)
		p.until = now + p.unpacedHold
	}
}

func longerHold(last time.Duration) time.Duration {
	return min(max(paceHoldFactor*last, paceHoldMin), paceHoldMax)
}

// throttledRate returns the commits per second that the disk allowed, if the stalls recur regularly
// throughout the window. Otherwise it returns 0.
func (w *stallWindow) throttledRate(now time.Duration) float64 {
	longest := slices.MaxFunc(w.stalls, func(a, b stall) int { return cmp.Compare(a.took, b.took) })
	// Ignore much shorter stalls, which are noise from the machine.
	stalls := slices.DeleteFunc(w.stalls, func(s stall) bool { return 3*s.took < longest.took })
	if len(stalls) < stallsMin {
		return 0
	}
	first, last, slicesSeen := stalls[0], stalls[len(stalls)-1], float64(len(stalls)-1)
	slice := (last.ended - first.ended).Seconds() / slicesSeen
	commits := float64(last.commits-first.commits) / slicesSeen
	if (first.ended-w.began).Seconds() > 2*slice || (now-last.ended).Seconds() > slice {
		return 0
	}
	near := func(v, mean float64) bool { return math.Abs(v-mean) <= stallSpread*mean }
	for i, s := range stalls[1:] {
		before := stalls[i]
		if !near((s.ended-before.ended).Seconds(), slice) ||
			!near(float64(s.commits-before.commits), commits) {
			return 0
		}
	}
	return commits / slice
}
