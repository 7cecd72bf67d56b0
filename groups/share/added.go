package share

import (
	"cmp"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// A partition that is added to a topic after the group began to read the topic starts at offset 0,
// whatever share.auto.offset.reset says: all its records are newer than the group.

// initialCount returns how many partitions a topic had when the group began to read it, or 0.
func (g *Group) initialCount(topic assignor.TopicID) int32 {
	if s := g.partitions[Partition{Topic: topic}]; s != nil && s.initial > 0 {
		return s.initial
	}
	count := int32(0)
	for p, s := range g.partitions {
		if p.Topic == topic && s.initial > 0 {
			count = min(cmp.Or(count, s.initial), s.initial)
		}
	}
	return count
}

func (g *Group) isAdded(p Partition) bool {
	count := g.initialCount(p.Topic)
	return count > 0 && p.Index >= count
}

// partitionCount returns 0 for a topic that does not exist.
func partitionCount(topics consumer.Topics, id assignor.TopicID) int32 {
	if name, exists := topics.Name(id); exists {
		t, _ := topics.Topic(name)
		return t.Partitions
	}
	return 0
}

// accountOf returns the account for the next version of a partition, with the initial partition
// count filled in.
func (g *Group) accountOf(p Partition, topics consumer.Topics) account {
	a := g.partition(p).account
	if a.initial == 0 {
		a.initial = cmp.Or(g.initialCount(p.Topic), partitionCount(topics, p.Topic))
	}
	return a
}

// Migrate sets the initial partition count of states written by the first release, which did not
// store it. It uses the topic's current count. Call it after Loaded.
func (g *Group) Migrate(topics consumer.Topics) (writes []Write) {
	for _, p := range g.sortedPartitions() {
		if s := g.partitions[p]; s.initial == 0 && s.inFlight == 0 {
			next := s.version
			next.account = g.accountOf(p, topics)
			if next.initial > 0 {
				writes = append(writes, g.beginWrite(p, &next))
			}
		}
	}
	return writes
}

// added returns the added partitions of a topic that have no stored state yet.
func (g *Group) added(topics consumer.Topics, id assignor.TopicID) (all []Progress) {
	for i, end := g.initialCount(id), partitionCount(topics, id); i > 0 && i < end; i++ {
		if s := g.partitions[Partition{id, i}]; s == nil || !s.exists {
			all = append(all, Progress{Partition: Partition{id, i}})
		}
	}
	return all
}
