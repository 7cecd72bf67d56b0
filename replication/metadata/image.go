package metadata

import (
	"iter"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Image is one immutable state of the metadata. Nothing in it may be changed by a reader.
type Image struct {
	clusterID      string
	node           int32 // the node that owns the data directory
	byName         table[string, *Topic]
	byID           table[TopicID, *Topic]
	byCollision    table[string, string]  // collision key -> topic name
	deleted        table[TopicID, *Topic] // deleted, but perhaps still on disk
	groups         map[string]*Group      // the groups that have configs, by ID
	defaults       map[string]string      // the defaults for topic configs
	quotas         map[QuotaEntity]Quotas
	brokerConfigs  map[int32]map[string]string // by node ID, or AllBrokers
	nextPartition  PartitionNumber
	nextProducerID batch.ProducerID
	starts         int32              // the number of RaiseEpochs commands
	partitions     int                // the total over all topics
	created        table[string, int] // the sums of Topic.Creators

	restore           *Restore // nil unless a restore is unfinished
	inheritedDefaults map[string]string
	truncations       []Truncation // oldest first

	retiredAreas []string // one for each tiered topic that is not purged from the store yet

	incoming []*Topic               // the topics whose files are being restored
	held     table[TopicID, *Topic] // the topics in byID that have a Restore

	acls           acl.Set
	users          table[string, *User]
	lastUserSerial int64
	saltSecret     []byte

	level int // the feature level; see level.go

	// The following fields are set only in a cluster.
	version             Version
	lastIncarnation     DiskIncarnation
	recoveryIncarnation DiskIncarnation // the first incarnation after the last Recover, or 0
	brokers             map[int32]*Broker
	replicaGroups       map[ReplicaGroupID]*ReplicaGroup
	nextReplicaGroup    ReplicaGroupID
	operations          []*Operation // sorted by ID
	lastOperation       OperationID
	seals               []*Seal
	drained             []int32 // sorted
	// removed has the first incarnation after the last removal of each node ID.
	removed map[int32]DiskIncarnation
}

func newImage() *Image {
	return &Image{
		groups:        map[string]*Group{},
		quotas:        map[QuotaEntity]Quotas{},
		nextPartition: 1,
	}
}

// ClusterID is chosen at the first start of a data directory and never changes.
func (m *Image) ClusterID() string { return m.clusterID }

// Node returns the id of the node that the data directory was made for.
func (m *Image) Node() int32 { return m.node }

// Starts returns the number of recorded starts of a single node.
func (m *Image) Starts() int32 { return m.starts }

// Topic returns the topic of that name, or nil.
func (m *Image) Topic(name string) *Topic { return m.byName.get(name) }

// TopicByID returns the topic of that ID, or nil.
func (m *Image) TopicByID(id TopicID) *Topic { return m.byID.get(id) }

// Topics returns all topics, ordered by name.
func (m *Image) Topics() []*Topic {
	return slices.SortedFunc(m.EachTopic(), func(a, b *Topic) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// EachTopic yields all topics in arbitrary order, without allocating.
func (m *Image) EachTopic() iter.Seq[*Topic] { return m.byName.values() }

// Defaults returns the defaults for topic configs that were set with SetDefaults.
func (m *Image) Defaults() map[string]string { return m.defaults }

// Partitions returns how many partitions all topics have together.
func (m *Image) Partitions() int { return m.partitions }

// Deleted returns the deleted topics whose files may still be on disk, in arbitrary order.
func (m *Image) Deleted() []*Topic { return slices.Collect(m.deleted.values()) }

// IsDeleted reports whether a topic is deleted and not yet purged.
func (m *Image) IsDeleted(id TopicID) bool { return m.deleted.get(id) != nil }

// clone returns a shallow copy. Each command copies the parts that it changes.
func (m *Image) clone() *Image { return new(*m) }

func (m *Image) put(t *Topic) {
	if old := m.byID.get(t.ID); old != nil {
		m.partitions -= len(old.Partitions)
		m.countCreated(old, -1)
	} else {
		m.byCollision = m.byCollision.with(collisionKey(t.Name), t.Name)
	}
	m.byName, m.byID = m.byName.with(t.Name, t), m.byID.with(t.ID, t)
	m.partitions += len(t.Partitions)
	m.countCreated(t, 1)
	m.trackHold(t.ID, t)
}

func (m *Image) remove(t *Topic) {
	m.byName, m.byID = m.byName.without(t.Name), m.byID.without(t.ID)
	m.byCollision = m.byCollision.without(collisionKey(t.Name))
	m.partitions -= len(t.Partitions)
	m.countCreated(t, -1)
	m.countInGroups(t.Partitions, -1)
	m.trackHold(t.ID, nil)
}
