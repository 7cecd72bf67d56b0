package log

import "time"

const (
	// paceWindow is over how long commits are judged: several of the slices, 100 ms on Linux, in
	// which a disk's operations are rationed.
	paceWindow = 500 * time.Millisecond
	// stallMin is from when on a small commit has waited for something else than its own write.
	stallMin = 5 * time.Millisecond
	// A window looks rationed with so many stalls, which take one part of its time in stallParts, and
	// have runs of so many commits between them. On a disk that is just slow, commits grow by themselves.
	stallsMin  = 3
	stallParts = 10
	stallRun   = 5
	// paceShare is how much of the ration commits get. The rest is for drains, and for the error.
	paceShare = 0.9
	// paceCutsMax is how often in a row a bound is lowered before the stalls count as none of its matter.
	paceCutsMax = 2
	// paceSlack is how far commits may catch up, for timers are a millisecond late.
	paceSlack = 5 * time.Millisecond
	// A verdict stands for paceHoldMin, and paceHoldFactor times as long each time it is found again.
	paceHoldFactor = 8
	paceHoldMin    = time.Second
	paceHoldMax    = 128 * time.Second
)

// pace finds out whether the disk rations its operations, and how many commits a second it takes. Who
// uses up the ration stands still until the next slice; spread evenly, as many commits take the same
// records, and none of them waits for long.
//
// Stalls have other causes too, so each verdict is on trial: a bound that does not end them is
// dropped, and one that does is lifted now and then to see whether they come back.
//
// It has no clock: times are since any one moment. The zero value knows of no bound.
type pace struct {
	bound  float64       // commits a second; 0: none
	next   time.Duration // when the next commit may begin
	until  time.Duration // how long the bound stands, or that none helps
	hold   time.Duration // for how long the last verdict stood
	cuts   int           // of the bound, since it was last seen to help
	window stallWindow
}

// stallWindow is what is known of the commits since a time.
type stallWindow struct {
	began       time.Duration
	commits     int
	stalls      int
	stalled     time.Duration
	first, last commitCount // at the ends of stalls, where slices begin
}

// commitCount is how many commits of a window had ended at a time.
type commitCount struct {
	at      time.Duration
	commits int
}

// admit returns how long a commit has to wait that could begin now, and counts it.
func (p *pace) admit(now time.Duration) time.Duration {
	if p.bound == 0 {
		return 0
	}
	begin := max(p.next, now-paceSlack)
	p.next = begin + time.Duration(float64(time.Second)/p.bound)
	return max(begin-now, 0)
}

// observe takes note of a commit. One that is not small may take long for its bytes.
func (p *pace) observe(began, ended time.Duration, small bool) {
	w := &p.window
	if w.commits++; w.commits == 1 {
		w.began = began
	}
	if took := ended - began; small && took >= stallMin {
		w.stalled += took
		w.last = commitCount{ended, w.commits}
		if w.stalls++; w.stalls == 1 {
			w.first = w.last
		}
	}
	if ended-w.began >= paceWindow {
		p.judge(ended, w.ration(ended))
		p.window = stallWindow{}
	}
}

// ration returns the commits a second that the disk has let through, if it looks rationed; else 0.
func (w *stallWindow) ration(now time.Duration) float64 {
	between := w.last.commits - w.first.commits
	if w.stalls < stallsMin || w.stalled*stallParts < now-w.began || between < stallRun*(w.stalls-1) {
		return 0
	}
	return float64(between) / (w.last.at - w.first.at).Seconds()
}

// judge ends a window.
func (p *pace) judge(now time.Duration, ration float64) {
	switch {
	case p.bound == 0 && now < p.until: // No bound has helped lately.
	case p.bound == 0 && ration == 0:
		p.hold = 0
	case p.bound == 0:
		p.bound, p.cuts = paceShare*ration, 0
		p.stand(now)
	case ration == 0:
		if p.cuts = 0; now >= p.until {
			p.bound = 0
		}
	case p.cuts < paceCutsMax:
		p.bound *= paceShare
		p.cuts++
	default:
		p.bound = 0
		p.stand(now)
	}
}

// stand lets a verdict stand for longer than the one before.
func (p *pace) stand(now time.Duration) {
	p.hold = min(max(paceHoldFactor*p.hold, paceHoldMin), paceHoldMax)
	p.until = now + p.hold
}
