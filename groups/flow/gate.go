package flow

import (
	"math"
	"slices"
	"time"
)

const (
	// A leader that waits asks the coordinator again after 1/pollDivisor of the time since the
	// group last started a job, within these bounds. The delay thus stays small compared with the
	// jobs. The time since the leader's own last start would grow with the number of leaders.
	pollMin, pollMax = 5 * time.Millisecond, 100 * time.Millisecond
	pollDivisor      = 8
	// adviceLifetime is the age from which an advice counts as unknown.
	adviceLifetime = 10 * pollMax
	// roundingSlack keeps a share from being lost to floating-point rounding.
	roundingSlack = 1e-6
)

// Gate is a partition leader's state of one group. The zero value is ready to use. Times are
// monotonic.
type Gate struct {
	advice    Advice
	hasAdvice bool
	advisedAt time.Duration
	startedAt time.Duration
	// hasMissed means that permits were returned unused, and no job has started since.
	hasMissed bool
	// unreported and reported count the jobs of each topic that the advice does not include yet. The
	// reported ones are part of the exchange in progress.
	unreported, reported map[TopicID]int
	window               float64
}

// IsAdvised reports whether the leader has a recent advice.
func (g *Gate) IsAdvised(now time.Duration) bool {
	return g.hasAdvice && now-g.advisedAt < adviceLifetime
}

// Permits returns how many jobs the leader may start. Without a recent advice it may try one, which
// saves the first job after an idle time a round trip. It may also try one after it has missed its
// permits, because a client whose fetches do not wait could miss them every time.
func (g *Gate) Permits(p *Policy, now time.Duration) int {
	if !p.isSet() {
		return math.MaxInt32
	}
	permits := 1
	if g.IsAdvised(now) && (g.advice.Permits > 0 || !g.hasMissed) {
		permits = g.advice.Permits
	}
	for _, n := range g.unreported {
		permits -= n
	}
	for _, n := range g.reported {
		permits -= n
	}
	return max(permits, 0)
}

// Shares returns how many jobs each topic may add to a fetch of the given size. ready lists the
// topics in which the fetch's session has jobs at this leader. A topic gets 0 if it has to wait.
//
// A weighted topic may run ahead of the ready topic that is furthest behind by one window. The
// window is the number of rounds that fills the fetch, and at least 1.
func (g *Gate) Shares(p *Policy, ready []TopicID, records int, now time.Duration) map[TopicID]int {
	if len(p.Topics) > 0 && !g.IsAdvised(now) {
		return nil // Another leader may have more urgent jobs.
	}
	rivals := slices.Clone(ready)
	for _, id := range g.advice.Ready {
		if len(p.Topics) > 0 && !slices.Contains(ready, id) {
			rivals = append(rivals, id)
		}
	}
	top, least, weights := math.MaxInt, math.Inf(1), 0.0
	for _, id := range rivals {
		top, least, weights = min(top, p.rank(id)), min(least, g.lead(p, id)), weights+p.weight(id)
	}
	shares, window := map[TopicID]int{}, max(float64(records)/max(weights, 1), 1)
	for _, id := range ready {
		switch {
		case p.isWeighted():
			g.window = max(g.window, window)
			shares[id] = max(int((least+window-g.lead(p, id))*p.weight(id)+roundingSlack), 0)
		case p.rank(id) == top:
			shares[id] = records
		}
	}
	return shares
}

func (g *Gate) lead(p *Policy, id TopicID) float64 {
	lead := float64(g.unreported[id]+g.reported[id]) / p.weight(id)
	for _, r := range g.advice.Leads {
		if r.Topic == id {
			lead += r.Rounds
		}
	}
	return lead
}

// Start records that the leader has acquired jobs.
func (g *Gate) Start(id TopicID, jobs int, now time.Duration) {
	if g.unreported == nil {
		g.unreported = map[TopicID]int{}
	}
	g.unreported[id] += jobs
	g.startedAt, g.hasMissed = now, false
}

// Report adds the policy and the rounds to r, which has its other fields set. Only one report may
// await its advice.
func (g *Gate) Report(p *Policy, r *Report) {
	r.Limits, g.reported, g.unreported = p.Limits, g.unreported, nil
	g.hasMissed = g.hasMissed || g.advice.Permits > 0 && r.Wants == 0 && len(g.reported) == 0
	if !p.isWeighted() {
		return
	}
	r.Window = min(g.window, math.MaxInt32)
	for id, jobs := range g.reported {
		r.Rounds = append(r.Rounds, Rounds{id, float64(jobs) / p.weight(id)})
	}
}

// Receive applies the response to the last report. a is nil if the exchange has failed.
func (g *Gate) Receive(a *Advice, now time.Duration) {
	g.advice.Permits, g.reported = 0, nil
	if a != nil {
		if a.OthersStarted {
			g.startedAt = max(g.startedAt, g.advisedAt)
		}
		g.advice, g.hasAdvice, g.advisedAt = *a, true, now
	}
}

// PollInterval returns how long to wait for a change before asking again.
func (g *Gate) PollInterval(now time.Duration) time.Duration {
	return min(max((now-g.startedAt)/pollDivisor, pollMin), pollMax)
}

// NextReport returns the time until the leader should report even if it has no changes, or false if
// it need not. isWaiting means that a fetch has been held back.
func (g *Gate) NextReport(p *Policy, isWaiting bool, now time.Duration) (time.Duration, bool) {
	if isWaiting || g.advice.Permits > 0 { // The next report returns the permits that are not needed.
		return g.PollInterval(now), true
	}
	return pollMax, len(p.Topics) > 0 // The other leaders must learn of new jobs.
}
