package groups

import (
	"iter"
	"sync/atomic"
)

// Metrics is a snapshot of the coordinator's metrics. Counters start at zero with each process.
type Metrics struct {
	// Groups is the number of groups by state name.
	Groups map[string]int64
	// Members and Offsets are the current numbers of members and committed offsets.
	Members, Offsets int64
	// Rebalances counts completed rebalances. SessionTimeouts counts members that fell silent.
	Rebalances, SessionTimeouts int64
	// Commits counts durable offset commits, one per partition. CommitFailures counts those whose
	// write failed.
	Commits, CommitFailures int64
	// ExpiredOffsets counts offsets removed by retention.
	ExpiredOffsets int64
	// MemoryBytes is the memory used by all groups.
	MemoryBytes int64
	// ShardsLoading is how many shards are not loaded yet.
	ShardsLoading int64
}

// counters holds the live counters of Metrics.
type counters struct {
	rebalances, sessionTimeouts      atomic.Int64
	commits, commitFailures, expired atomic.Int64
}

// Metrics returns a snapshot. It takes each shard's lock once, for as long as it takes
// to count its groups.
func (c *Coordinator) Metrics() Metrics {
	m := Metrics{
		Groups:          make(map[string]int64, len(stateNames)),
		Rebalances:      c.count.rebalances.Load(),
		SessionTimeouts: c.count.sessionTimeouts.Load(),
		Commits:         c.count.commits.Load(),
		CommitFailures:  c.count.commitFailures.Load(),
		ExpiredOffsets:  c.count.expired.Load(),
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

// GroupStats describes one group to the callback of EachGroup. It is valid only during the
// callback.
type GroupStats struct {
	ID      string
	Members int
	// OffsetCount is how many offsets the group has committed; Offsets yields them, in no order.
	OffsetCount int
	Offsets     iter.Seq[CommittedOffset]
	// A share group's lag cannot be computed from Offsets. The caller fills in ShareLags with data
	// from the partition leaders.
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
func (c *Coordinator) EachGroup(visit func(g GroupStats)) {
	c.run.Visit(func(g *group) {
		stats := GroupStats{
			ID: g.id, Members: g.size(), OffsetCount: g.offsets.count, Offsets: g.offsets.all,
			IsShare: g.shares != nil,
		}
		if g.shares != nil {
			stats.OffsetCount, stats.Offsets = g.shares.PartitionCount(), g.shareOffsets
		}
		visit(stats)
	})
}

// shareOffsets yields, for each partition of a share group, the committed offset at which a
// consumer group would have the same lag.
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

// ShareStats counts the unfinished records in a share group's stored state.
type ShareStats struct {
	Waiting int64 // waiting for redelivery
	Dead    int64 // waiting for their dead letters
}

// ShareStats returns the statistics of all share groups, by group ID.
func (c *Coordinator) ShareStats() map[string]ShareStats {
	all := map[string]ShareStats{}
	c.run.Visit(func(g *group) {
		if g.shares == nil {
			return
		}
		var sum ShareStats
		for _, p := range g.shares.Progress(g.env.o.Topics()) {
			t := p.State.Stats(0)
			sum.Waiting += t.Ready + t.Waiting
			if g.shares.Size() == 0 {
				// Without members, only leases are running. Other locks are left over from a leader crash.
				sum.Waiting += t.Acquired - p.State.Leased()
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
