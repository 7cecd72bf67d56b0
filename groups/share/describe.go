package share

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Description describes a group for the admin APIs. Its slices must not be modified.
type Description struct {
	State      string              `json:"State"`
	Epoch      int32               `json:"Epoch"`
	Members    []MemberDescription `json:"Members"`    // sorted by ID
	Partitions []Progress          `json:"Partitions"` // sorted by topic ID and index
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
	IsBraking   bool                `json:"IsBraking,omitempty"`
}

// IsBraking reports whether a member takes the destination of its jobs for down.
func (g *Group) IsBraking() bool {
	for _, m := range g.members {
		if m.isBraking {
			return true
		}
	}
	return false
}

// Progress is the durable state of one partition.
type Progress struct {
	Partition Partition `json:"Partition"`
	State     State     `json:"State"`
	Totals    Totals    `json:"Totals"`
	// StateEpoch is 0 for an added partition without a stored state.
	StateEpoch Token `json:"Round,omitempty"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
}

// Describe returns a description of the group. It shows the target assignments, which members may
// receive only with their next heartbeat.
func (g *Group) Describe(topics consumer.Topics) Description {
	g.assign(topics)
	d := Description{State: g.State(), Epoch: g.epoch}
	for _, m := range g.sorted() {
		d.Members = append(d.Members, MemberDescription{
			MemberID: m.id, RackID: m.rackID, ClientID: m.clientID, ClientHost: m.clientHost,
			MemberEpoch: m.epoch, TopicNames: m.topics, Assignment: m.target, IsBraking: m.isBraking,
		})
	}
	d.Partitions = g.Progress(topics)
	return d
}

// PartitionCount returns an upper bound on the number of partitions with a stored state.
func (g *Group) PartitionCount() int { return len(g.partitions) }

// Progress returns the state of every partition in which the group has a position, sorted by topic
// ID and index. These are the partitions with a stored state, and the partitions added to their
// topics later.
func (g *Group) Progress(topics consumer.Topics) (all []Progress) {
	isListed := map[assignor.TopicID]bool{}
	for p, s := range g.partitions {
		if !s.exists {
			continue
		}
		all = append(all, Progress{p, s.State, s.Totals, s.stateEpoch, s.baseline})
		if !isListed[p.Topic] {
			all, isListed[p.Topic] = append(all, g.added(topics, p.Topic)...), true
		}
	}
	slices.SortFunc(all, func(a, b Progress) int { return a.Partition.Compare(b.Partition) })
	return all
}
