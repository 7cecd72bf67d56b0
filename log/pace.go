package log

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// paceWindow is over how long commits are judged: several of the slices, 100 ms on Linux, in
	// which a disk's operations are rationed.
	paceWindow = 500 * time.Millisecond
	// stallMin is from when on a small commit has waited for something else than its own write. It
	// bounds the stalls of a window, too.
	stallMin = 5 * time.Millisecond
	// A window looks rationed with so many stalls, which take one part of its time in stallParts, and
	// lie evenly within stallSpread, by time and by the commits between them.
	stallsMin   = 4
	stallParts  = 10
	stallSpread = 0.2
	// paceShare is how much of the ration commits get. The rest is for drains, and for the error.
	paceShare = 0.9
	// paceBoundMin is the least bound. On a disk that is just slow, commits grow by themselves.
	paceBoundMin = 200
	// paceCutsMax is how often a bound is lowered before it counts as no help.
	paceCutsMax = 2
	// paceSlack is how far commits may catch up, for timers are a millisecond late.
	paceSlack = 5 * time.Millisecond
	// A verdict stands for paceHoldMin, and paceHoldFactor times as long each time it is found again.
	paceHoldFactor = 8
	paceHoldMin    = time.Second
	paceHoldMax    = 128 * time.Second
)

// pace finds out whether the disk rations its operations, and how many commits a second it takes.
// Who uses up the ration stands still until the next slice; spread evenly, fewer commits take the
// same records, and none of them waits for long.
//
// Stalls have other causes too, so each verdict is on trial: a bound that does not end them is
// dropped, and one that does is lifted now and then to see whether they come back.
//
// It has no clock: times are since any one moment. The zero value knows of no bound.
type pace struct {
	bound   float64       // commits a second; 0: none
	cuts    int           // of this bound
	next    time.Duration // when the next commit may begin
	until   time.Duration // how long the bound stands, or that none helps
	helps   time.Duration // for how long the last bound was to stand
	useless time.Duration // for how long it last stood that none helps
	window  stallWindow
}

// stallWindow is what is known of the commits since a time.
type stallWindow struct {
	began   time.Duration
	commits int
	stalled time.Duration
	stalls  []stall
}

// stall is a small commit that took long.
type stall struct {
	ended, took time.Duration
	commits     int // of its window, with this one
}

// admit returns how long a commit has to wait that could begin now, and counts it.
func (p *pace) admit(now time.Duration) time.Duration {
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

// lift ends a bound that has stood for its time. What comes now is judged without it.
func (p *pace) lift() {
	if p.bound > 0 {
		p.bound, p.useless, p.window = 0, 0, stallWindow{}
	}
}

// observe takes note of a commit. One that is not small may take long for its bytes.
func (p *pace) observe(began, ended time.Duration, small bool) {
	w := &p.window
	if w.commits++; w.commits == 1 {
		w.began = began
	}
	if took := ended - began; small && took >= stallMin {
		w.stalled += took
		w.stalls = append(w.stalls, stall{ended, took, w.commits})
	}
	if ended-w.began >= paceWindow {
		p.judge(ended)
		p.window = stallWindow{}
	}
}

// judge ends a window.
func (p *pace) judge(now time.Duration) {
	if p.window.stalled*stallParts < now-p.window.began {
		if p.bound == 0 {
			p.helps = 0
		}
		return
	}
	bound := paceShare * p.window.ration(now)
	switch {
	case bound == 0, p.bound == 0 && (now < p.until || bound < paceBoundMin):
	case p.bound == 0:
		p.bound, p.cuts, p.helps = bound, 0, longerHold(p.helps)
		p.until = now + p.helps
	case p.cuts < paceCutsMax && bound >= paceBoundMin:
		// The ration is smaller than it was, perhaps not for long.
		p.bound, p.cuts, p.helps = min(bound, paceShare*p.bound), p.cuts+1, paceHoldMin
		p.until = now + p.helps
	default:
		p.bound, p.helps, p.useless = 0, 0, longerHold(p.useless)
		p.until = now + p.useless
	}
}

func longerHold(last time.Duration) time.Duration {
	return min(max(paceHoldFactor*last, paceHoldMin), paceHoldMax)
}

// ration returns the commits a second that the disk has let through, if the window's stalls end
// where slices would begin, from its beginning to its end; else 0.
func (w *stallWindow) ration(now time.Duration) float64 {
	longest := slices.MaxFunc(w.stalls, func(a, b stall) int { return cmp.Compare(a.took, b.took) })
	// Short ones beside them are the machine's own.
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
