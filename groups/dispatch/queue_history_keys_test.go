package dispatch_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
)

// This file has the part of TestQueueHistories that checks turns, the limits of keys, and rates.

// randomKeyRules lets the keys take turns in half of the histories.
func randomKeyRules(rng *rand.Rand, hasNoBurst bool) (r ledger.KeyRules) {
	r.IsFair = rng.IntN(2) == 0
	if r.IsFair {
		r.Concurrency = []int{0, 1, 2}[rng.IntN(3)]
		r.Pace = flow.PaceOf([]float64{0, 0, 0.5, 10}[rng.IntN(4)], hasNoBurst)
	}
	return r
}

// start is a delivery, whose acquisition lies between the request and the response. claims has those of
// the job's partition at both times.
type start struct {
	job                 *queueJob
	requested, received time.Time
	claims              [2]int
}

func (j *queueJob) hasKeyOf(other *queueJob) bool {
	return j.part == other.part && j.key != "" && j.key == other.key
}

// checkKeyConcurrency is called before j starts.
func (h *queueHistory) checkKeyConcurrency(j *queueJob) {
	running := 1 + len(h.all(func(other *queueJob) bool { return j.hasKeyOf(other) && other.isRunning() }))
	switch limit := h.settings.Keys.Concurrency; {
	case limit > 0 && running > limit:
		h.fail(j, "%d jobs of the key are running", running)
	case running == limit && limit > 1:
		h.seen["at the limit of a key"]++
	}
}

// probeTurns checks that a new key's job does not wait for the backlog of another key.
func (h *queueHistory) probeTurns(p *partition) {
	h.settle()
	busy, from := fmt.Sprint("busy ", p.end), p.end
	for range 3 {
		h.append(p, slices.Repeat([]jobSpec{{key: busy}}, 4)...)
	}
	h.append(p, jobSpec{key: fmt.Sprint("new ", p.end)})
	probe, m, overtaken := h.jobs[p.key.Index][p.end-1], h.members[slices.Index(h.nodes[:], p.leader)], 0
	for i := 0; i < 60 && probe.deliveries == 0; i++ {
		for _, j := range h.fetchAndAccept(m, 1) {
			if j.key == busy && j.offset >= from {
				overtaken++
			}
		}
		if overtaken > 3 { // A start that the coordinator refuses costs its key a turn.
			h.fail(probe, "the job has waited for %d jobs of a busy key", overtaken)
		}
	}
	h.seen["turn probes"] += probe.deliveries
}

// checkRates checks the starts in every interval. A limit saves up one job, and those of 200 ms or,
// without the burst, 50 ms. Each new leader saves up anew for the rate of a key.
func (h *queueHistory) checkRates() {
	saved, keyRate := 0.2, h.settings.Keys.Pace.Rate
	if h.policy.HasNoBurst {
		saved = 0.05
	}
	for _, first := range h.starts {
		from, started, ofKey := first.requested, 0.0, 0.0
		for _, s := range h.starts {
			if s.requested.Before(from) {
				continue
			}
			seconds := s.received.Sub(from).Seconds()
			allowed := 1.001 + h.policy.Rate*(seconds+saved)
			started++
			if h.policy.Rate > 0 && started > allowed {
				h.fail(nil, "%v jobs have started in %v s from %v", started, seconds, from.Sub(h.clock.began))
			}
			if keyRate == 0 || !s.job.hasKeyOf(first.job) {
				continue
			}
			leaders := float64(1 + s.claims[1] - h.claimsAt(first))
			ofKey++
			if ofKey > leaders*(1.001+keyRate*saved)+keyRate*seconds {
				h.fail(s.job, "%v jobs of the key have started in %v s from %v", ofKey, seconds, from.Sub(h.clock.began))
			}
			h.seen["starts under the rate of a key"]++
		}
	}
}

// claimsAt returns the fewest claims that any request in the instant of first's has seen.
func (h *queueHistory) claimsAt(first start) int {
	claims := first.claims[0]
	for _, s := range h.starts {
		if s.requested.Equal(first.requested) && s.job.part == first.job.part {
			claims = min(claims, s.claims[0])
		}
	}
	return claims
}
