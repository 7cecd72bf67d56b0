package metadata

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
)

type (
	// Version counts the proposals that a cluster has applied.
	Version int64
	// DiskIncarnation identifies one disk of one broker, like Kafka's directory ID. A replica that is
	// rebuilt on the same disk also gets a new incarnation, for its Raft group only. A number is
	// never reused.
	DiskIncarnation uint32
	// ReplicaGroupID identifies a Raft group.
	ReplicaGroupID uint32
)

// MetadataGroup is the Raft group that replicates the metadata itself. Brokers that are not among
// its members follow it as learners. It has no topic partitions.
const MetadataGroup ReplicaGroupID = 0

// Broker is an immutable description of a registered broker.
type Broker struct {
	Node        int32           `json:"node"`
	Incarnation DiskIncarnation `json:"life"`
	// Token is the token from the broker's join request. It identifies retries of that request.
	Token    string `json:"token,omitempty"`
	PeerAddr string `json:"peer_addr"`
	// ClientAddr is the advertised address of DefaultListener. It is empty if the broker has only
	// other listeners.
	ClientAddr string         `json:"client_addr"`
	Rack       string         `json:"rack,omitempty"`
	Weight     int32          `json:"weight"`
	Security   BrokerSecurity `json:"security,omitzero"`
}

// DefaultListener is the name of the listener that --kafka-addr configures.
const DefaultListener = "default"

// Listener is an endpoint on which a broker accepts Kafka clients.
type Listener struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol"` // Kafka's security protocol, in lower case
	Addr     string `json:"addr"`     // advertised to clients
}

// BrokerSecurity describes how a broker admits clients. The zero value is a broker with a single
// plaintext listener and no authorization.
type BrokerSecurity struct {
	// Protocol is the protocol of DefaultListener. It is empty for plaintext.
	Protocol string `json:"protocol,omitempty"`
	// Listeners holds the listeners other than DefaultListener.
	Listeners []Listener `json:"listeners,omitempty"`
	// Authorization is "audit" or "enforce". It is empty if authorization is off.
	Authorization string `json:"authorization,omitempty"`
}

// IsZero reports whether no security setting is in use.
func (s BrokerSecurity) IsZero() bool {
	return s.Protocol == "" && len(s.Listeners) == 0 && s.Authorization == ""
}

// AddrOn returns the broker's advertised address on the named listener, or "" if the broker has no
// such listener.
func (b *Broker) AddrOn(listener string) string {
	if listener == DefaultListener {
		return b.ClientAddr
	}
	for _, l := range b.Security.Listeners {
		if l.Name == listener {
			return l.Addr
		}
	}
	return ""
}

// Listeners returns all listeners of the broker. DefaultListener comes first if the broker has it.
func (b *Broker) Listeners() (all []Listener) {
	if b.ClientAddr != "" {
		all = []Listener{{DefaultListener, cmp.Or(b.Security.Protocol, "plaintext"), b.ClientAddr}}
	}
	return append(all, b.Security.Listeners...)
}

// Authorization returns the broker's authorization mode: "off", "audit" or "enforce".
func (b *Broker) Authorization() string { return cmp.Or(b.Security.Authorization, "off") }

// Member identifies a broker's replica in a Raft group.
type Member struct {
	Node        int32           `json:"node"`
	Incarnation DiskIncarnation `json:"life"`
}

// Member returns the identity that the broker has in every Raft group in which its replica has not
// been rebuilt.
func (b *Broker) Member() Member { return Member{b.Node, b.Incarnation} }

// ReplicaGroup is an immutable description of a Raft group: a set of brokers that replicate the
// same partitions.
type ReplicaGroup struct {
	ID ReplicaGroupID `json:"id"`
	// Members is the desired membership, in the order of leader preference.
	Members []Member `json:"members"`
	// InitialMembers is the membership with which every member bootstraps the group. Members must not
	// be used for that: replicas that started from different lists could form two quorums.
	InitialMembers []Member `json:"first"`
	// Joining lists the learners that copy the partitions and will then become Members.
	Joining []Member `json:"joining,omitempty"`
	// Leaving lists former members and cancelled learners. They run until the Raft group has
	// committed their removal.
	Leaving []Member `json:"leaving,omitempty"`
	// Demoting lists the brokers in Members of MetadataGroup that should become learners. They leave
	// Members when Raft has demoted them.
	Demoting []int32 `json:"demoting,omitempty"`
	// IsTemporary is set on a Raft group that was split off to move its partitions. It gets no new
	// partitions, and is merged into a Raft group on the same brokers after the move.
	IsTemporary bool `json:"temporary,omitempty"`
	// AdoptTerm, if not 0, is the Raft term in which the sole initial member starts the group from
	// its existing logs.
	AdoptTerm int32 `json:"adopts_at,omitempty"`
	// Origin is set by the regroup that has created the group, and never changes.
	Origin Origin `json:"origin,omitempty"`
	// Restored is set if the initial members start from the files of a restored topic.
	Restored *RestoredLogs `json:"restored,omitempty"`
	// IsForced is set if a disaster recovery has made the sole initial member the only voter, in the
	// term AdoptTerm. The member keeps its logs.
	IsForced bool `json:"forced,omitempty"`
	// ReplicationFactor is the size to which the group grows as brokers join. It is 0 if a user
	// assigned the replicas explicitly.
	ReplicationFactor int `json:"copies,omitempty"`
	Partitions        int `json:"partitions,omitempty"` // counted by Apply
}

// MemberOn returns the group's member on the given broker.
func (g *ReplicaGroup) MemberOn(node int32) (Member, bool) {
	i := slices.IndexFunc(g.Members, func(m Member) bool { return m.Node == node })
	if i < 0 {
		return Member{}, false
	}
	return g.Members[i], true
}

// AllMembers returns every member that runs: Members, Joining and Leaving.
func (g *ReplicaGroup) AllMembers() []Member {
	return slices.Concat(g.Members, g.Joining, g.Leaving)
}

// ReplicaOn returns the member on the given broker, even if it is joining or leaving.
func (g *ReplicaGroup) ReplicaOn(node int32) (Member, bool) {
	return (&ReplicaGroup{Members: g.AllMembers()}).MemberOn(node)
}

// IsChanging reports whether a member is joining or leaving.
func (g *ReplicaGroup) IsChanging() bool { return len(g.Joining)+len(g.Leaving) > 0 }

// Nodes returns the broker IDs of the members, in order.
func (g *ReplicaGroup) Nodes() []int32 {
	nodes := make([]int32, len(g.Members))
	for i, m := range g.Members {
		nodes[i] = m.Node
	}
	return nodes
}

// Proposal is a list of commands that a broker has validated against the metadata version After.
// The commands are applied atomically, and only to that version. Replicas therefore need to compare
// only the version, and a duplicate proposal has no effect.
type Proposal struct {
	ID       string    `json:"id"`
	After    Version   `json:"after"`
	Commands []Command `json:"commands"`
}

// Bootstrap turns a single node into a cluster of one broker. All later commands are wrapped in a
// Proposal.
type Bootstrap struct {
	Level    int                          `json:"level"`
	Broker   Broker                       `json:"broker"`
	Groups   []ReplicaGroup               `json:"groups"`
	GroupsOf map[TopicID][]ReplicaGroupID `json:"groups_of,omitempty"` // by partition index
}

// SetBroker registers a broker or updates its registration.
type SetBroker struct {
	Broker Broker `json:"broker"`
}

// SetReplicaGroups creates Raft groups or changes their desired membership.
type SetReplicaGroups struct {
	Groups []ReplicaGroup `json:"groups"`
	// Truncation is set if groups restart without some of their acknowledged records.
	Truncation *Truncation `json:"truncation,omitempty"`
}

func applyProposal(m *Image, c Proposal) (*Image, Result, error) {
	if c.After != m.version {
		return m, Result{}, fmt.Errorf(
			"%w: the proposal is for version %d, but the current version is %d", ErrVersionConflict, c.After,
			m.version)
	}
	next := m.clone()
	next.version++
	for i, one := range c.Commands {
		var err error
		if next, _, err = Apply(next, one); err != nil {
			return m, Result{}, fmt.Errorf("%w: cannot apply command %d of version %d, which another "+
				"broker has accepted (%v); run the same version on all brokers", ErrCorruptCommand, i,
				c.After+1,
				err.Error())
		}
	}
	next.dropOrphanedConfigs()
	return next, Result{}, nil
}

func applyBootstrap(m *Image, c Bootstrap) (*Image, Result, error) {
	if err := checkLevel(c.Level); err != nil {
		return m, Result{}, err
	}
	next, _, _ := applyBroker(m, SetBroker{c.Broker})
	next, _, _ = applyReplicaGroups(next, SetReplicaGroups{Groups: c.Groups})
	next.level = c.Level
	for old := range m.EachTopic() {
		t, groups := *old, c.GroupsOf[old.ID]
		if err := next.checkGroups(groups); err != nil || len(groups) != len(t.Partitions) {
			return m, Result{}, fmt.Errorf("%w: not every partition of topic %s has a replica group",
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
	next.lastIncarnation = max(next.lastIncarnation, c.Broker.Incarnation)
	return next, Result{}, nil
}

func applyReplicaGroups(m *Image, c SetReplicaGroups) (*Image, Result, error) {
	next := m.clone()
	next.replicaGroups = make(map[ReplicaGroupID]*ReplicaGroup, len(m.replicaGroups)+len(c.Groups))
	maps.Copy(next.replicaGroups, m.replicaGroups)
	for _, g := range c.Groups {
		if len(g.Members) == 0 {
			return m, Result{}, fmt.Errorf("%w: replica group %d has no member", ErrInvalidReplicaAssignment,
				g.ID)
		}
		next.supersede(&g)
		for _, member := range g.AllMembers() {
			next.lastIncarnation = max(next.lastIncarnation, member.Incarnation)
		}
		next.nextReplicaGroup = max(next.nextReplicaGroup, g.ID+1)
		next.replicaGroups[g.ID] = &g
	}
	if c.Truncation != nil {
		next.addTruncation(*c.Truncation)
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

// checkGroups returns an error unless all the Raft groups exist and can hold partitions.
func (m *Image) checkGroups(groups []ReplicaGroupID) error {
	for _, id := range groups {
		if id == MetadataGroup || m.replicaGroups[id] == nil {
			return fmt.Errorf("%w: there is no replica group %d", ErrInvalidReplicaAssignment, id)
		}
	}
	return nil
}

// countInGroups updates the partition counts of the Raft groups. sign is 1 for added partitions and
// -1 for removed ones.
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

// IsCluster reports whether the metadata belongs to a cluster rather than a single node.
func (m *Image) IsCluster() bool { return len(m.brokers) > 0 }

// Version returns how many proposals were applied.
func (m *Image) Version() Version { return m.version }

// NextIncarnation returns an unused disk incarnation.
func (m *Image) NextIncarnation() DiskIncarnation { return m.lastIncarnation + 1 }

// NextReplicaGroup returns an unused Raft group ID. The ID of a deleted group is not reused.
func (m *Image) NextReplicaGroup() ReplicaGroupID { return m.nextReplicaGroup }

// NextPartition returns the number that the next new partition gets.
func (m *Image) NextPartition() PartitionNumber { return m.nextPartition }

// Broker returns the broker of that ID, or nil.
func (m *Image) Broker(node int32) *Broker { return m.brokers[node] }

// Brokers returns all brokers, sorted by ID.
func (m *Image) Brokers() []*Broker {
	return slices.SortedFunc(maps.Values(m.brokers), func(a, b *Broker) int {
		return cmp.Compare(a.Node, b.Node)
	})
}

// EachBroker iterates over the registered brokers in no particular order.
func (m *Image) EachBroker() iter.Seq[*Broker] { return maps.Values(m.brokers) }

// BrokerCount returns the number of registered brokers.
func (m *Image) BrokerCount() int { return len(m.brokers) }

// ReplicaGroup returns the group of that ID, or nil.
func (m *Image) ReplicaGroup(id ReplicaGroupID) *ReplicaGroup { return m.replicaGroups[id] }

// ReplicaGroups returns all Raft groups sorted by ID, so MetadataGroup comes first.
func (m *Image) ReplicaGroups() []*ReplicaGroup {
	return slices.SortedFunc(maps.Values(m.replicaGroups), func(a, b *ReplicaGroup) int {
		return cmp.Compare(a.ID, b.ID)
	})
}

// HasOneReplica reports whether no other broker could rebuild a member. g may be nil.
func (g *ReplicaGroup) HasOneReplica() bool {
	return g != nil && len(g.Members)+len(g.Leaving) == 1 && len(g.Joining) == 0
}
