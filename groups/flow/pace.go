package flow

import "time"

// Unused capacity of a rate limit is saved up for burstTime, or for slackTime without the burst.
// Some is always needed, to cover the time that a leader takes to collect its permits.
const burstTime, slackTime = 200 * time.Millisecond, 50 * time.Millisecond

// Pace is a token bucket. It gains Rate tokens a second, and holds one token and those of Saved.
type Pace struct {
	Rate  float64
	Saved time.Duration
}

// PaceOf returns the bucket of a rate limit. Without the burst, the bucket fills more slowly to pay
// for what it saves up. No second, and no longer period, then has more starts than the rate allows.
func PaceOf(rate float64, hasNoBurst bool) Pace {
	if !hasNoBurst {
		return Pace{rate, burstTime}
	}
	return Pace{rate * (1 - slackTime.Seconds()*min(rate, 1)), slackTime}
}
