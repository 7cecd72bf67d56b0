package clock

import (
	"math"
	"slices"
	"time"
)

// This file corrects timestamps for the steps of the clock guard. Server time is the time that the
// guard returns. The clock is skewed while it is untrusted or set back by more than Limits.Jump. A
// step is a sudden change of server time from a skewed state. It is settled once the partitions
// have corrected the due times that it affects.

// history holds the recent steps of server time, which are needed to determine the real age of a
// timestamp. Copies are read concurrently, so steps must not be modified in place.
type history struct {
	distrust Distrust
	// since is the minimum server time since the clock became skewed (untrusted, or set back by more
	// than Limits.Jump), or notSkewed. Due times computed from then on may need postponing.
	since UnixMs
	epoch Epoch  // the current epoch, if the clock is skewed
	steps []Step // the most recent steps, at most stepsMax
	// settled is the number of leading steps for which due times have been postponed.
	settled int
}

const (
	// stepsMax bounds the retained steps; the oldest are dropped. It is below EpochMax, so that
	// consecutive steps have distinct epoch numbers.
	stepsMax = 12
	// notSkewed is the value of history.since while the clock is not skewed.
	notSkewed UnixMs = math.MaxInt64
)

// Step is an instantaneous change of server time from At to To. No elapsed time passed, so after a
// forward step earlier timestamps look older than they are.
type Step struct {
	// From is the first timestamp whose age the step certainly distorts. Timestamps from before the
	// boot, or from before the clock was set back, show their real age.
	From UnixMs
	// Epoch is the epoch that the step ended.
	Epoch  Epoch
	At, To UnixMs
	By     time.Duration // To-At without rounding, so that postponed records are never early
}

// Epoch is a period of skewed server time between two steps. Epochs are numbered 1 to EpochMax, and
// the numbers wrap around. A due time computed in an epoch is wrong by the step that ends the
// epoch, plus all later steps until the skew ends. Number 0 means that the clock was not skewed;
// such due times are never corrected.
type Epoch struct {
	Number uint8
	Since  UnixMs // server time at the start of the epoch
}

// EpochMax is the highest Epoch number.
const EpochMax = 15

// after returns the number of the nth next epoch. Callers skip one number to show that the clock
// was not skewed between two epochs.
func (e Epoch) after(n uint8) uint8 { return (e.Number+n-1)%EpochMax + 1 }

// nowFor implements Clock.NowFor. It treats timestamps from Step.From to Step.To as taken at the
// step, so their data is kept for the full retention after the step.
func (h *history) nowFor(keep time.Duration, now UnixMs) UnixMs {
	if h.distrust != NoDistrust {
		now = min(now, h.since) // Nothing ages while the clock is untrusted.
	}
	cutoff := now.Add(-keep)
	before := cutoff
	for _, s := range slices.Backward(h.steps) {
		if s.From <= before && before < s.To {
			before = s.From - 1
		}
	}
	return now - (cutoff - before)
}

// correction returns the total of the steps that affect a due time computed from stamp in epoch.
// applied lists the corrections that a partition may already have made. It is empty if no change is
// needed.
//
// For example, take a settled step of 1 h, followed by unsettled steps of 2 h and 4 h. total is 7
// h. A partition has applied the first step and may have applied the second, so applied is [1 h, 3
// h].
func (h *history) correction(
	epoch uint8, stamp UnixMs,
) (total time.Duration, applied []time.Duration) {
	at := len(h.steps) - 1
	for at >= 0 && !h.steps[at].ends(epoch, stamp) {
		at--
	}
	for i := max(at, 0); at >= 0 && i < len(h.steps); i++ {
		if i > at && h.steps[i].Epoch.Number != h.steps[i-1].Epoch.after(1) {
			break // The skew ended between these two steps.
		}
		if i >= h.settled {
			applied = append(applied, total)
		}
		total += h.steps[i].By
	}
	return total, slices.DeleteFunc(applied, func(d time.Duration) bool { return d == total })
}

// epochSlack is how far outside an epoch's time range its timestamps may lie. Time can move back
// slightly within an epoch, and after a crash the epoch's start is known only approximately. The
// number distinguishes recent epochs, so the range only has to exclude old epochs with the same
// number.
const epochSlack = 24 * time.Hour

// ends reports whether stamp was taken in the epoch that s ended.
func (s Step) ends(epoch uint8, stamp UnixMs) bool {
	return s.Epoch.Number == epoch && s.Epoch.Since.Add(-epochSlack) <= stamp &&
		stamp <= s.At.Add(epochSlack)
}
