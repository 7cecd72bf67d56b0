package groups

import (
	"iter"
	"sync/atomic"
)

// Metrics is a snapshot of what the coordinator counts. Counters start at zero with
// each process.
type Metrics struct {
	// Groups is the number of groups by state name.
	Groups map[string]int64
	// Members and Offsets are how many are held now.
	Members, Offsets int64
	// Rebalances counts completed ones; SessionTimeouts and RebalanceTimeouts count
	// members that were dropped for one of them.
	Rebalances, SessionTimeouts, RebalanceTimeouts int64
	// Commits counts durable offset commits (one per partition); CommitFailures those
	// that the log refused or lost.
	Commits, CommitFailures int64
	// ExpiredOffsets counts offsets removed by retention.
	ExpiredOffsets int64
	// MemoryBytes is what the groups take.
	MemoryBytes int64
	// ShardsLoading is how many shards are not loaded yet.
	ShardsLoading int64
}

// counters are the moving parts behind Metrics.
type counters struct {
	rebalances, sessionTimeouts, rebalanceTimeouts atomic.Int64
	commits, commitFailures, expired               atomic.Int64
}

// Metrics returns a snapshot. It takes each shard's lock once, for as long as it takes
// to count its groups.
func (c *Coordinator) Metrics() Metrics {
	m := Metrics{
		Groups:            make(map[string]int64, len(stateNames)),
		Rebalances:        c.count.rebalances.Load(),
		SessionTimeouts:   c.count.sessionTimeouts.Load(),
		RebalanceTimeouts: c.count.rebalanceTimeouts.Load(),
		Commits:           c.count.commits.Load(),
		CommitFailures:    c.count.commitFailures.Load(),
		ExpiredOffsets:    c.count.expired.Load(),
	}
	for _, name := range stateNames {
		m.Groups[name] = 0
	}
	m.ShardsLoading = c.run.Visit(func(g *group) {
		m.Groups[g.stateName()]++
		m.Members += int64(g.size())
		m.Offsets += int64(g.offsets.count)
		m.MemoryBytes += g.Memory().Total()
	})
	return m
}

// GroupFigures is one group as EachGroup shows it. It is only valid during the visit.
type GroupFigures struct {
	ID      string
	Members int
	// OffsetCount is how many offsets the group has committed; Offsets yields them, in no order.
	OffsetCount int
	Offsets     iter.Seq[CommittedOffset]
	// The lag of a share group does not follow from Offsets. Whoever has asked the partitions' leaders
	// fills in ShareLags.
	IsShare   bool
	ShareLags []ShareLag
}

// CommittedOffset is one durable offset of a group.
type CommittedOffset struct {
	Topic string
	// TopicID is zero if the offset was committed by name only.
	TopicID   TopicID
	Partition int32
	Offset    int64
}

// EachGroup calls visit for every group that is loaded, in no order. It holds the lock of the
// group's shard meanwhile, so visit must be quick and must not call the coordinator.
func (c *Coordinator) EachGroup(visit func(g GroupFigures)) {
	c.run.Visit(func(g *group) {
		figures := GroupFigures{
			ID: g.id, Members: g.size(), OffsetCount: g.offsets.count, Offsets: g.offsets.all,
			IsShare: g.shares != nil,
		}
		if g.shares != nil {
			figures.OffsetCount, figures.Offsets = g.shares.PartitionCount(), g.shareOffsets
		}
		visit(figures)
	})
}

// shareOffsets yields those at which a consumer group would have a share group's lag.
func (g *group) shareOffsets(yield func(CommittedOffset) bool) {
	topics := g.env.o.Topics()
	for _, p := range g.shares.Progress(topics) {
		name, ok := topics.Name(p.Partition.Topic)
		offset := int64(p.State.Next) - p.State.Lag(p.State.Next)
		if ok && !yield(CommittedOffset{name, TopicID(p.Partition.Topic), p.Partition.Index, offset}) {
			return
		}
	}
}

// ShareTally counts stored records of a share group.
type ShareTally struct {
	Waiting int64 // come again, now or later
	Dead    int64 // wait for their letters
}

// ShareTallies returns those of all share groups, by id.
func (c *Coordinator) ShareTallies() map[string]ShareTally {
	all := map[string]ShareTally{}
	c.run.Visit(func(g *group) {
		if g.shares == nil {
			return
		}
		var sum ShareTally
		for _, p := range g.shares.Progress(g.env.o.Topics()) {
			t := p.State.Tally(0)
			if sum.Waiting += t.Ready + t.Waiting; g.shares.Size() == 0 {
				sum.Waiting += t.Held // A leader has crashed, and nobody has come since.
			}
			sum.Dead += t.Dead
		}
		all[g.id] = sum
	})
	return all
}

// all yields the durable offsets.
func (o *offsets) all(yield func(CommittedOffset) bool) {
	for topic, partitions := range o.byTopic {
		for p, c := range partitions {
			one := CommittedOffset{Topic: topic, TopicID: c.topicID, Partition: p, Offset: c.offset}
			if !yield(one) {
				return
			}
		}
	}
}
