package metadata

import (
	"iter"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Image is one immutable state of the metadata. Nothing in it may be changed by a reader.
type Image struct {
	clusterID      string
	node           int32 // whose data directory this is
	byName         table[string, *Topic]
	byID           table[TopicID, *Topic]
	byCollision    table[string, string]  // collision key -> topic name
	deleted        table[TopicID, *Topic] // deleted, but perhaps still on disk
	groups         map[string]*Group      // by id; those that something is configured for
	defaults       map[string]string      // of topics that do not set a config themselves
	quotas         map[QuotaOwner]Quotas
	nextPartition  PartitionNumber
	nextProducerID batch.ProducerID
	starts         int32 // of the node that leads
	partitions     int   // of all topics

	// These are a cluster's.
	level         int
	version       Version
	lastLife      Life
	recoveryLife  Life // the first life after the last Recover, or 0
	brokers       map[int32]*Broker
	replicaGroups map[ReplicaGroupID]*ReplicaGroup
}

func newImage() *Image {
	return &Image{
		groups:        map[string]*Group{},
		quotas:        map[QuotaOwner]Quotas{},
		nextPartition: 1,
	}
}

// ClusterID is chosen at the first start of a data directory and never changes.
func (m *Image) ClusterID() string { return m.clusterID }

// Node returns the id of the node that the data directory was made for.
func (m *Image) Node() int32 { return m.node }

// Starts returns how often the node that leads has started, as far as this version knows.
func (m *Image) Starts() int32 { return m.starts }

// Topic returns the topic of that name, or nil.
func (m *Image) Topic(name string) *Topic { return m.byName.get(name) }

// TopicByID returns the topic of that id, or nil.
func (m *Image) TopicByID(id TopicID) *Topic { return m.byID.get(id) }

// Topics returns all topics, ordered by name.
func (m *Image) Topics() []*Topic {
	return slices.SortedFunc(m.EachTopic(), func(a, b *Topic) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// EachTopic yields them in no order, and at no cost.
func (m *Image) EachTopic() iter.Seq[*Topic] { return m.byName.values() }

// Defaults returns the configs that topics have which do not set them, as far as they were changed.
func (m *Image) Defaults() map[string]string { return m.defaults }

// Partitions returns how many partitions all topics have together.
func (m *Image) Partitions() int { return m.partitions }

// Deleted returns the topics whose files may still be on disk, in no order.
func (m *Image) Deleted() []*Topic { return slices.Collect(m.deleted.values()) }

// IsDeleted says whether a topic is one of those.
func (m *Image) IsDeleted(id TopicID) bool { return m.deleted.get(id) != nil }

// clone shares everything: a command copies what it changes.
func (m *Image) clone() *Image { return new(*m) }

func (m *Image) put(t *Topic) {
	if old := m.byID.get(t.ID); old != nil {
		m.partitions -= len(old.Partitions)
	} else {
		m.byCollision = m.byCollision.with(collisionKey(t.Name), t.Name)
	}
	m.byName, m.byID = m.byName.with(t.Name, t), m.byID.with(t.ID, t)
	m.partitions += len(t.Partitions)
}

func (m *Image) remove(t *Topic) {
	m.byName, m.byID = m.byName.without(t.Name), m.byID.without(t.ID)
	m.byCollision = m.byCollision.without(collisionKey(t.Name))
	m.partitions -= len(t.Partitions)
	m.countInGroups(t.Partitions, -1)
}
