package share

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Description is a group as it is shown. Nobody changes what its slices hold.
type Description struct {
	State      string              `json:"State"`
	Epoch      int32               `json:"Epoch"`
	Members    []MemberDescription `json:"Members"`    // by id
	Partitions []Progress          `json:"Partitions"` // by topic id and index
}

// MemberDescription is one member.
type MemberDescription struct {
	MemberID    string              `json:"MemberID"`
	RackID      string              `json:"RackID"`
	ClientID    string              `json:"ClientID"`
	ClientHost  string              `json:"ClientHost"`
	MemberEpoch int32               `json:"MemberEpoch"`
	TopicNames  []string            `json:"TopicNames"`
	Assignment  assignor.Assignment `json:"Assignment"`
}

// Progress is the durable state of one partition.
type Progress struct {
	Partition Partition `json:"Partition"`
	State     State     `json:"State"`
	Totals    Totals    `json:"Totals"`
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
	d.Partitions = g.Progress(topics)
	return d
}

// PartitionCount is no less than the number of partitions that have a stored state.
func (g *Group) PartitionCount() int { return len(g.partitions) }

// Progress returns that of all partitions in which the group has a position, by topic id and index.
// Those are the partitions with a stored state, and those that were added to their topics.
func (g *Group) Progress(topics consumer.Topics) (all []Progress) {
	isListed := map[assignor.TopicID]bool{}
	for p, s := range g.partitions {
		if !s.exists {
			continue
		}
		if all = append(all, Progress{p, s.State, s.Totals}); !isListed[p.Topic] {
			all, isListed[p.Topic] = append(all, g.added(topics, p.Topic)...), true
		}
	}
	slices.SortFunc(all, func(a, b Progress) int { return a.Partition.Compare(b.Partition) })
	return all
}
