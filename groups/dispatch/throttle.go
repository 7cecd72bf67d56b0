package dispatch

import (
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file applies a group's limits and priorities (package flow) to its fetches, and keeps the
// group coordinator informed. A record that has to wait is simply not acquired, so it loses no
// attempt.

// wantsKeptFor is how long the demand of a fetch counts after its response. A fetch with
// acknowledgements returns at once, and the next fetch can then use the permits that it asked for.
const wantsKeptFor = 10 * time.Millisecond

// unreadableFor is how long a partition whose read has failed does not count as ready, so that it
// does not hold back the topics of lower priority.
const unreadableFor = time.Second

// throttle is the state of a group's limits and priorities at this broker. group.mu guards it.
type throttle struct {
	gate flow.Gate
	// needsReport makes the writer goroutine send an exchange even without changes.
	needsReport bool
	timer       clock.Timer // sets needsReport
	armedAt     time.Duration
}

// candidates collects what one Poll finds in each topic.
type candidates struct {
	ready     []flow.TopicID // topics with records for some member
	available map[flow.TopicID]int
	sharers   int // the largest number of sessions that fetch one of the partitions
	held      int // records that the member holds
}

func (c *candidates) add(q *queue, available int) {
	id := q.partition.Topic
	if !slices.Contains(c.ready, id) {
		c.ready = append(c.ready, id)
	}
	if c.available == nil {
		c.available = map[flow.TopicID]int{}
	}
	c.available[id], c.sharers = c.available[id]+available, max(c.sharers, q.sharers)
}

// throttleLocked decides how many of the candidates the fetch may acquire, and corrects found.
func (c *Call) throttleLocked(found *PollResult, all *candidates, records int, at ledger.Moment) {
	s, gate := c.session, &c.g.mu.throttle.gate
	if limit := c.policy.Concurrency; limit > 0 {
		s.slots = all.held + min(records, limit)
		records = max(min(records, c.g.slotsOfLocked(s, limit, all.sharers)-all.held), 0)
	}
	permits := gate.Permits(&c.policy, at.Running)
	c.allowance = records
	c.shares = gate.Shares(&c.policy, all.ready, min(records, max(permits, 1)), at.Running)
	hadSome, wants := found.HasSome && records > 0, 0
	for id, available := range all.available {
		if c.shares[id] > 0 {
			wants += available
		}
	}
	s.wants, s.wantedAt = min(wants, records), at.Running
	found.HasSome = min(s.wants, permits) > 0
	found.HasEnough, s.isHeldBack = found.HasSome, hadSome && !found.HasSome
	isAdvised := gate.IsAdvised(at.Running)
	if s.isHeldBack && wants == 0 && isAdvised {
		// Another topic comes first. A client that asks its brokers in turn should move on.
		found.limitWait(gate.PollInterval(at.Running))
	}
	if s.isHeldBack && (s.wants > 0 || !isAdvised) && !c.hasAsked {
		c.hasAsked, c.g.mu.throttle.needsReport = true, true
	}
	c.g.armThrottleLocked(&c.policy, s.isHeldBack, at)
}

// slotsOfLocked returns how many records a member may hold under a concurrency limit: an equal
// share, or more if the others ask for less. Clients fetch ahead, so one member would otherwise
// take all slots and use one at a time.
func (g *group) slotsOfLocked(s *session, limit, sharers int) int {
	equal, left := (limit-1)/max(sharers, 1)+1, limit
	for _, other := range g.mu.sessions {
		if other != s {
			left -= min(other.slots, equal)
		}
	}
	return max(equal, left)
}

// permitLocked limits the next acquisition from q to what the policy allows.
func (c *Call) permitLocked(q *queue, demand *ledger.Demand, at ledger.Moment) {
	demand.HasPermits = c.policy.IsActive()
	if demand.HasPermits {
		demand.Permits = min(c.allowance, c.shares[q.partition.Topic],
			c.g.mu.throttle.gate.Permits(&c.policy, at.Running))
	}
}

// startedLocked records that the call has acquired records from q.
func (c *Call) startedLocked(q *queue, records int, at ledger.Moment) {
	q.starts += records
	if id := q.partition.Topic; c.policy.IsActive() {
		c.allowance, c.shares[id], c.session.wants = c.allowance-records, c.shares[id]-records, 0
		c.g.mu.throttle.gate.Start(id, records, at.Running)
	}
}

// reportFlowLocked returns the report for an exchange whose changes contain the given number of
// acquisitions, or nil if the group has neither limits nor priorities.
func (g *group) reportFlowLocked(starts int, at ledger.Moment) *flow.Report {
	policy := g.d.o.Host.Policy(g.id)
	if !policy.IsActive() {
		g.mu.throttle.gate = (flow.Gate{})
		if g.mu.throttle.needsReport {
			for _, s := range g.mu.sessions { // The limits have just been lifted.
				s.wake()
			}
		}
		return nil
	}
	r := &flow.Report{Broker: g.d.id, Lock: g.d.o.Host.Settings(g.id).Lock, Starts: starts}
	for _, s := range g.mu.sessions {
		if s.parked != nil || at.Running-s.wantedAt < wantsKeptFor {
			r.Wants += s.wants
		}
	}
	if len(policy.Topics) > 0 {
		demand := ledger.Demand{NoNew: g.d.atMemoryLimit()}
		for _, q := range g.mu.queues {
			if id := q.partition.Topic; !slices.Contains(r.Ready, id) && g.hasReadyLocked(q, &demand, at) {
				r.Ready = append(r.Ready, id)
			}
		}
	}
	g.mu.throttle.gate.Report(&policy, r)
	return r
}

// hasReadyLocked reports whether q has records that its sessions could fetch.
func (g *group) hasReadyLocked(q *queue, demand *ledger.Demand, at ledger.Moment) bool {
	return q.ledger != nil && q.sharers > 0 && !g.isSuspended(q) && q.log.Check() == nil &&
		int64(at.Running) >= q.unreadableUntil.Load() && !q.isHeldByRemote(*demand, at) &&
		q.ledger.HasReady(demand, q.log.End(q.settings.ReadsCommitted))
}

// receiveAdviceLocked applies the response to a report, and wakes the fetches that it may help. a
// is nil if the exchange has failed.
func (g *group) receiveAdviceLocked(a *flow.Advice, at ledger.Moment) {
	policy, gate, isWaiting := g.d.o.Host.Policy(g.id), &g.mu.throttle.gate, false
	gate.Receive(a, at.Running)
	hasPermits := gate.Permits(&policy, at.Running) > 0
	for _, s := range g.mu.sessions {
		if s.isHeldBack && s.parked != nil {
			if isWaiting = true; hasPermits || s.wants == 0 {
				s.wake()
			}
		}
	}
	g.armThrottleLocked(&policy, isWaiting, at)
}

// armThrottleLocked sets the timer for the next report. A timer that fires earlier stays unchanged.
func (g *group) armThrottleLocked(policy *flow.Policy, isWaiting bool, at ledger.Moment) {
	t := &g.mu.throttle
	wait, ok := t.gate.NextReport(policy, isWaiting, at.Running)
	if !ok || len(g.mu.sessions) == 0 || t.armedAt != 0 && t.armedAt <= at.Running+wait {
		return
	}
	t.armedAt = at.Running + wait
	if t.timer != nil {
		t.timer.Reset(wait)
		return
	}
	t.timer = g.d.o.Clock.AfterFunc(wait, func() {
		g.mu.Lock()
		defer g.unlock()
		t.armedAt, t.needsReport = 0, !g.mu.isRemoved
	})
}
