package share

import (
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Description is a group as it is shown. Nobody changes what its slices hold.
type Description struct {
	State      string
	Epoch      int32
	Members    []MemberDescription // by id
	Partitions []Progress          // by topic id and index
}

// MemberDescription is one member.
type MemberDescription struct {
	MemberID, RackID, ClientID, ClientHost string
	MemberEpoch                            int32
	TopicNames                             []string
	Assignment                             assignor.Assignment
}

// Progress is the durable state of one partition.
type Progress struct {
	Partition Partition
	State     State
}

// Describe returns the group, with what its members have or get with their next heartbeats.
func (g *Group) Describe(topics consumer.Topics) Description {
	g.assign(topics)
	d := Description{State: g.State(), Epoch: g.epoch}
	for _, m := range g.sorted() {
		d.Members = append(d.Members, MemberDescription{
			MemberID: m.id, RackID: m.rackID, ClientID: m.clientID, ClientHost: m.clientHost,
			MemberEpoch: m.epoch, TopicNames: m.topics, Assignment: m.target,
		})
	}
	d.Partitions = g.Progress()
	return d
}

// PartitionCount is no less than the length of Progress.
func (g *Group) PartitionCount() int { return len(g.partitions) }

// Progress returns that of all partitions, by topic id and index.
func (g *Group) Progress() (all []Progress) {
	for _, p := range g.sortedPartitions() {
		if s := g.partitions[p]; s.exists {
			all = append(all, Progress{p, s.State})
		}
	}
	return all
}
