package clock

import (
	"math"
	"slices"
	"time"
)

// history is what has to be known of the server's time to tell the age of a stamp by it. It is
// copied where others may read it: nobody changes the steps in place.
type history struct {
	doubt Doubt
	// since is the least that the server's time was since the clock went off: doubted, or set back by
	// more than the bound. notOff: neither is so. What is counted by it may have to be put off.
	since UnixMs
	line  Line   // on which the server's time is, if it is off
	steps []Step // the last ones, at most stepsMax
	// settled is how many of steps need no more attention: what they would have brought forward was
	// put off.
	settled int
}

const (
	// stepsMax bounds the steps that are remembered; of more, the oldest are forgotten. It is below
	// LineMax, so that their lines have different numbers.
	stepsMax = 12
	// notOff is history.since while there is nothing to doubt.
	notOff UnixMs = math.MaxInt64
)

// Step is a moment at which the server's time went from At to To at once. No time has passed, as
// far as the machine can tell, so stamps of before are younger than they seem.
type Step struct {
	// From is the first stamp of which that is certain. One of before the machine's start, or of
	// before the clock was set back, tells its age rightly.
	From UnixMs
	// Line is the one that has ended with the step.
	Line   Line
	At, To UnixMs
	By     time.Duration // the same exactly: what is put off by it must not come a fraction early
}

// Line is the server's time from one step to the next while the clock is off, in the order of the
// numbers 1 to LineMax, which begin again. What was counted from a time of a line comes too early
// by the step that ends it, and by those that follow until the clock is believed again. What was
// counted from a clock that was believed, line 0, keeps its time.
type Line struct {
	Number uint8
	Since  UnixMs // what the server's time was when it began
}

// LineMax is the greatest number of a Line.
const LineMax = 15

// after returns the number of the line that comes some lines later. One is left out where the clock
// was believed in between.
func (l Line) after(n uint8) uint8 { return (l.Number+n-1)%LineMax + 1 }

// nowFor is Clock.NowFor. Stamps from Step.From to Step.To count as given at the step: so they are
// kept for the whole time after it.
func (h *history) nowFor(keep time.Duration, now UnixMs) UnixMs {
	if h.doubt != NoDoubt {
		now = min(now, h.since) // it stands still
	}
	whole := now.Add(-keep)
	before := whole
	for i := len(h.steps) - 1; i >= 0; i-- {
		if s := h.steps[i]; s.From <= before && before < s.To {
			before = s.From - 1
		}
	}
	return now - (whole - before)
}

// late returns by how much what was counted from a stamp comes too early, as the server's time has
// made steps since. before are the times by which it may have been put off so far: by the settled
// steps, and by some of the others if those were settled without its partition. It is empty if
// there is nothing to put off.
func (h *history) late(line uint8, stamp UnixMs) (all time.Duration, before []time.Duration) {
	at := len(h.steps) - 1
	for at >= 0 && !h.steps[at].ends(line, stamp) {
		at--
	}
	for i := max(at, 0); at >= 0 && i < len(h.steps); i++ {
		if i > at && h.steps[i].Line.Number != h.steps[i-1].Line.after(1) {
			break // the clock was believed in between
		}
		if i >= h.settled {
			before = append(before, all)
		}
		all += h.steps[i].By
	}
	return all, slices.DeleteFunc(before, func(d time.Duration) bool { return d == all })
}

// lineSlack is how far outside of a line a stamp of it may be: the time goes back a little on it
// now and then, and who comes after a crash does not know to the second when it began. It is the
// number that tells the last lines apart; the time only has to tell those that had the same one
// long ago.
const lineSlack = 24 * time.Hour

// ends says whether the stamp was given on the line that the step has ended.
func (s Step) ends(line uint8, stamp UnixMs) bool {
	return s.Line.Number == line && s.Line.Since.Add(-lineSlack) <= stamp &&
		stamp <= s.At.Add(lineSlack)
}
