package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/mutant"
)

type (
	// Version counts the proposals that a cluster has applied.
	Version int64
	// Life names one life of one disk, or of its part in one replica group. It is never used again.
	Life uint32
	// ReplicaGroupID names a replica group.
	ReplicaGroupID uint32
)

// MetadataGroup is the replica group of the metadata itself. Brokers that are none of its members
// are its learners. No partition of a cluster is in it.
const MetadataGroup ReplicaGroupID = 0

// Broker is an immutable description of one.
type Broker struct {
	Node int32 `json:"node"`
	Life Life  `json:"life"`
	// Token is what its disk has asked to be admitted with: a request that comes again is known by it.
	Token      string `json:"token,omitempty"`
	PeerAddr   string `json:"peer_addr"`
	ClientAddr string `json:"client_addr"`
	Rack       string `json:"rack,omitempty"`
	Weight     int32  `json:"weight"`
}

// Member is a broker in a replica group.
type Member struct {
	Node int32 `json:"node"`
	Life Life  `json:"life"`
}

// Member returns the broker as the member that it is until a group needs another life of it.
func (b *Broker) Member() Member { return Member{b.Node, b.Life} }

// ReplicaGroup is an immutable description of some brokers that have the same partitions.
type ReplicaGroup struct {
	ID ReplicaGroupID `json:"id"`
	// Members are those that it should have, in the order in which they are to lead.
	Members []Member `json:"members"`
	// First are those with which it is made. They are never taken from a later list: two that began
	// with different ones would be two majorities.
	First []Member `json:"first"`
	// AdoptsAt, if not 0, is the term at which the only first member begins with what it has.
	AdoptsAt int32 `json:"adopts_at,omitempty"`
	// IsForced says that a recovery has made the only first member the only voter, at the term
	// AdoptsAt. The member keeps its logs.
	IsForced bool `json:"forced,omitempty"`
	// Copies is how many members it gets as brokers come. It is 0 for a list that a user has given.
	Copies     int `json:"copies,omitempty"`
	Partitions int `json:"partitions,omitempty"` // counted by Apply
}

// MemberOn returns the member that a broker is.
func (g *ReplicaGroup) MemberOn(node int32) (Member, bool) {
	i := slices.IndexFunc(g.Members, func(m Member) bool { return m.Node == node })
	if i < 0 {
		return Member{}, false
	}
	return g.Members[i], true
}

// Nodes returns the brokers of the members, in their order.
func (g *ReplicaGroup) Nodes() []int32 {
	nodes := make([]int32, len(g.Members))
	for i, m := range g.Members {
		nodes[i] = m.Node
	}
	return nodes
}

// Proposal is commands that a broker has checked against one version. All are applied to that
// version, or none. So nothing is judged but a number, and one that comes again changes nothing.
type Proposal struct {
	ID       string    `json:"id"`
	After    Version   `json:"after"`
	Commands []Command `json:"commands"`
}

// Found makes a cluster of a single node. It is the last command outside of a Proposal.
type Found struct {
	Level    int                          `json:"level"`
	Broker   Broker                       `json:"broker"`
	Groups   []ReplicaGroup               `json:"groups"`
	GroupsOf map[TopicID][]ReplicaGroupID `json:"groups_of,omitempty"` // by partition index
}

// SetBroker admits a broker, or changes what is known of one.
type SetBroker struct {
	Broker Broker `json:"broker"`
}

// SetReplicaGroups makes replica groups, or changes which members they should have.
type SetReplicaGroups struct {
	Groups []ReplicaGroup `json:"groups"`
}

func applyProposal(m *Image, c Proposal) (*Image, Result, error) {
	if c.After != m.version && !mutant.On(mutant.ProposalAnyVersion) {
		return m, Result{}, fmt.Errorf("%w: it is for version %d, and this is %d", ErrOvertaken, c.After,
			m.version)
	}
	next := m.clone()
	next.version++
	level, _ := LevelOf(c.Commands)
	next.level = max(next.level, level)
	for i, one := range c.Commands {
		var err error
		if next, _, err = Apply(next, one); err != nil {
			return m, Result{}, fmt.Errorf("%w: another broker has accepted change %d of version %d, and"+
				" this one cannot (%v); run the same version everywhere", ErrCorruptCommand, i, c.After+1,
				err.Error())
		}
	}
	return next, Result{}, nil
}

func applyFound(m *Image, c Found) (*Image, Result, error) {
	if err := checkLevel(c.Level); err != nil {
		return m, Result{}, err
	}
	next, _, _ := applyBroker(m, SetBroker{c.Broker})
	next, _, _ = applyReplicaGroups(next, SetReplicaGroups{c.Groups})
	next.level = c.Level
	for old := range m.EachTopic() {
		t, groups := *old, c.GroupsOf[old.ID]
		if err := next.checkGroups(groups); err != nil || len(groups) != len(t.Partitions) {
			return m, Result{}, fmt.Errorf("%w: topic %s has no group for each partition",
				ErrInvalidReplicaAssignment, t.Name)
		}
		t.Partitions = make([]PartitionMeta, len(groups))
		for i, id := range groups {
			t.Partitions[i] = PartitionMeta{Number: old.Partitions[i].Number, Group: id}
		}
		next.put(&t)
		next.countInGroups(t.Partitions, 1)
	}
	return next, Result{}, nil
}

func applyBroker(m *Image, c SetBroker) (*Image, Result, error) {
	next := m.clone()
	next.brokers = with(m.brokers, c.Broker.Node, &c.Broker)
	next.lastLife = max(next.lastLife, c.Broker.Life)
	return next, Result{}, nil
}

func applyReplicaGroups(m *Image, c SetReplicaGroups) (*Image, Result, error) {
	next := m.clone()
	next.replicaGroups = make(map[ReplicaGroupID]*ReplicaGroup, len(m.replicaGroups)+len(c.Groups))
	maps.Copy(next.replicaGroups, m.replicaGroups)
	for _, g := range c.Groups {
		if len(g.Members) == 0 {
			return m, Result{}, fmt.Errorf("%w: group %d has no member", ErrInvalidReplicaAssignment, g.ID)
		}
		if g.Partitions = 0; m.replicaGroups[g.ID] != nil {
			g.Partitions = m.replicaGroups[g.ID].Partitions
		}
		for _, member := range g.Members {
			next.lastLife = max(next.lastLife, member.Life)
		}
		next.replicaGroups[g.ID] = &g
	}
	return next, Result{}, nil
}

// with returns a copy of a map with one more key.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	next := make(map[K]V, len(m)+1)
	maps.Copy(next, m)
	next[key] = value
	return next
}

// checkGroups refuses partitions of groups that are not there.
func (m *Image) checkGroups(groups []ReplicaGroupID) error {
	for _, id := range groups {
		if id == MetadataGroup || m.replicaGroups[id] == nil {
			return fmt.Errorf("%w: there is no group %d", ErrInvalidReplicaAssignment, id)
		}
	}
	return nil
}

// countInGroups adds partitions to the counts of their groups, or takes them away.
func (m *Image) countInGroups(partitions []PartitionMeta, sign int) {
	if !m.IsCluster() {
		return
	}
	counts := map[ReplicaGroupID]int{}
	for i := range partitions {
		counts[partitions[i].Group] += sign
	}
	m.replicaGroups = maps.Clone(m.replicaGroups)
	for id, n := range counts {
		g := *m.replicaGroups[id]
		g.Partitions += n
		m.replicaGroups[id] = &g
	}
}

// IsCluster says that there are brokers and replica groups.
func (m *Image) IsCluster() bool { return m.level > 0 }

// Level returns the cluster's feature level; 0 on a single node.
func (m *Image) Level() int { return m.level }

// Version returns how many proposals were applied.
func (m *Image) Version() Version { return m.version }

// NextLife returns one that was never used.
func (m *Image) NextLife() Life { return m.lastLife + 1 }

// NextPartition returns the number of the next partition: all lower ones were made.
func (m *Image) NextPartition() PartitionNumber { return m.nextPartition }

// Broker returns the broker of that id, or nil.
func (m *Image) Broker(node int32) *Broker { return m.brokers[node] }

// Brokers returns all, by id.
func (m *Image) Brokers() []*Broker {
	return slices.SortedFunc(maps.Values(m.brokers), func(a, b *Broker) int {
		return cmp.Compare(a.Node, b.Node)
	})
}

// ReplicaGroup returns the group of that id, or nil.
func (m *Image) ReplicaGroup(id ReplicaGroupID) *ReplicaGroup { return m.replicaGroups[id] }

// ReplicaGroups returns all, by id: that of the metadata first.
func (m *Image) ReplicaGroups() []*ReplicaGroup {
	return slices.SortedFunc(maps.Values(m.replicaGroups), func(a, b *ReplicaGroup) int {
		return cmp.Compare(a.ID, b.ID)
	})
}
