package flow

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// reportLifetime is how long the permits and the ready topics of a silent leader count. A leader
	// that has either reports at least every pollMax.
	reportLifetime = 5 * pollMax
	// brokersMax bounds Controller.brokers, far above the size of a cluster.
	brokersMax = 1024
	// A topic's lead is limited to leadWindows windows. Members that serve only one topic could
	// otherwise build up a lead that would stall the topic after they have left.
	leadWindows = 8
)

// Controller is the coordinator's state of one group. The zero value lets one job start at once. It
// is not stored, so a new coordinator has no permits, and calls EmptyAt if jobs may have started.
type Controller struct {
	tokens     float64 // jobs that the rate limit allows now
	refilledAt time.Time
	brokers    map[uint64]*broker
	turns      uint64
	starts     int // the sum of all reports
	leads      map[TopicID]float64
}

type broker struct {
	wants, permits int
	turn           uint64 // Controller.turns when it last got permits
	starts         int    // Controller.starts after its last report
	ready          []TopicID
	window         float64
	reportedAt     time.Time
}

// Group is what the Controller needs to know of a group.
type Group struct {
	// Running counts the acquired jobs in all partitions, including the report's starts.
	Running int
	// IsCommon reports whether all members subscribe to a topic.
	IsCommon func(TopicID) bool
}

// Advise checks the starts of a report against the limits, and returns the leader's permits.
func (c *Controller) Advise(r *Report, g Group, now time.Time) (a Advice) {
	b := c.register(r, now)
	c.refill(PaceOf(r.Rate, r.HasNoBurst), now)
	overRate := r.Rate > 0 && float64(r.Starts) > c.tokens
	overConcurrency := r.Concurrency > 0 && g.Running > r.Concurrency
	a.IsRefused = r.Starts > 0 && (overRate || overConcurrency)
	if !a.IsRefused && r.Rate > 0 {
		c.tokens -= float64(r.Starts)
	}
	a.OthersStarted = r.Wants > 0 && b.starts != c.starts
	if !a.IsRefused {
		c.starts += r.Starts
	}
	b.starts = c.starts
	b.permits = min(max(b.permits-r.Starts, 0), b.wants)
	if r.isSet() {
		c.distribute(c.free(r.Limits, g.Running))
		a.Permits = b.permits
	}
	for _, other := range c.brokers {
		for _, id := range other.ready {
			if other != b && !slices.Contains(a.Ready, id) && g.IsCommon(id) {
				a.Ready = append(a.Ready, id)
			}
		}
	}
	a.Leads = c.addRounds(r.Rounds)
	return a
}

// register records a leader's report, and forgets the leaders that have fallen silent.
func (c *Controller) register(r *Report, now time.Time) *broker {
	maps.DeleteFunc(c.brokers, func(_ uint64, b *broker) bool {
		return now.Sub(b.reportedAt).Abs() > reportLifetime
	})
	if c.brokers == nil || len(c.brokers) >= brokersMax {
		c.brokers, c.leads = map[uint64]*broker{}, map[TopicID]float64{}
	}
	b := c.brokers[r.Broker]
	if b == nil {
		b = &broker{}
		c.brokers[r.Broker] = b
	}
	b.wants, b.ready, b.window, b.reportedAt = r.Wants, r.Ready, r.Window, now
	return b
}

// EmptyAt makes the rate limit count as used up at a time in the past.
func (c *Controller) EmptyAt(at time.Time) { c.tokens, c.refilledAt = 0, at }

func (c *Controller) refill(p Pace, now time.Time) {
	if p.Rate == 0 {
		return // A rate that is set later counts the time without one as idle.
	}
	if c.refilledAt.IsZero() {
		c.tokens, c.refilledAt = 1, now
	}
	elapsed := max(now.Sub(c.refilledAt), 0)
	c.tokens, c.refilledAt = min(c.tokens+p.Rate*elapsed.Seconds(), 1+p.Rate*p.Saved.Seconds()), now
}

// free returns how many more jobs the limits allow now.
func (c *Controller) free(l Limits, running int) int {
	free := math.MaxInt32
	if l.Rate > 0 {
		free = min(free, int(c.tokens))
	}
	if l.Concurrency > 0 {
		free = min(free, l.Concurrency-running)
	}
	return max(free, 0)
}

// distribute makes the permits of all leaders add up to at most free. New permits go first to the
// leader that has waited longest, so that a leader cannot keep the slots that its own jobs free.
func (c *Controller) distribute(free int) {
	queue := slices.SortedFunc(maps.Values(c.brokers), func(a, b *broker) int {
		return cmp.Compare(a.turn, b.turn)
	})
	for _, b := range queue {
		b.permits = min(b.permits, free)
		free -= b.permits
	}
	queue = slices.DeleteFunc(queue, func(b *broker) bool { return b.permits >= b.wants })
	for i, b := range queue {
		waiting := len(queue) - i
		if n := min((free+waiting-1)/waiting, b.wants-b.permits); n > 0 {
			c.turns++
			b.permits, b.turn, free = b.permits+n, c.turns, free-n
		}
	}
}

// addRounds adds a leader's rounds to the leads, and returns the leads. A topic without ready jobs
// does not fall behind, so it cannot save up a claim while it is idle.
func (c *Controller) addRounds(rounds []Rounds) (leads []Rounds) {
	for _, r := range rounds {
		c.leads[r.Topic] += r.Rounds
	}
	least, window := math.Inf(1), 1.0
	for _, b := range c.brokers {
		window = max(window, b.window)
		for _, id := range b.ready {
			least = min(least, c.leads[id])
		}
	}
	for id, lead := range c.leads {
		c.leads[id] = min(lead-least, leadWindows*window)
		if c.leads[id] > 0 {
			leads = append(leads, Rounds{id, c.leads[id]})
		} else {
			delete(c.leads, id)
		}
	}
	return leads
}
