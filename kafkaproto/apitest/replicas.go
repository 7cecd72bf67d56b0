package apitest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// Node is the ID of the fake node.
const Node = 7

// ClusterID is the ID of the fake cluster.
const ClusterID = "apitest-cluster-id-abc"

// Replicas holds topics in memory.
type Replicas struct {
	// Auto makes every append durable immediately. Otherwise the test must call Partition.Commit.
	Auto bool

	mu struct {
		sync.Mutex
		topics   map[string]*metadata.Topic
		parts    map[metadata.TopicID][]*Partition
		next     batch.ProducerID
		nextID   byte
		groups   map[string]*metadata.Group
		defaults map[string]string
		brokers  map[int32]map[string]string
		quotas   map[metadata.QuotaEntity]metadata.Quotas
		security *metadata.Image // holds only users and ACLs
	}
}

// NewReplicas returns a node without topics, whose appends are durable at once.
func NewReplicas() *Replicas {
	r := &Replicas{Auto: true}
	r.mu.topics = map[string]*metadata.Topic{}
	r.mu.parts = map[metadata.TopicID][]*Partition{}
	r.mu.groups = map[string]*metadata.Group{}
	r.mu.brokers = map[int32]map[string]string{}
	r.mu.quotas = map[metadata.QuotaEntity]metadata.Quotas{}
	r.mu.security = new(metadata.Image)
	r.mu.next = 1000
	return r
}

// image is a snapshot of the metadata that implements api.Image.
type image struct {
	topics []*metadata.Topic
	groups map[string]*metadata.Group

	defaults map[string]string
	brokers  map[int32]map[string]string
	quotas   map[metadata.QuotaEntity]metadata.Quotas
	security *metadata.Image
}

func (m image) ClusterID() string { return ClusterID }

func (m image) Topics() []*metadata.Topic { return m.topics }

func (m image) Group(id string) *metadata.Group { return m.groups[id] }

func (m image) Defaults() map[string]string { return m.defaults }

func (image) InheritedDefaults() map[string]string { return nil }

func (m image) BrokerConfigs(node int32) map[string]string { return m.brokers[node] }

func (image) Starts() int32 { return 1 }

func (image) Version() metadata.Version { return 0 }

func (m image) Quotas() map[metadata.QuotaEntity]metadata.Quotas { return m.quotas }

func (m image) Groups() []*metadata.Group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *metadata.Group) int {
		return strings.Compare(a.ID, b.ID)
	})
}

func (m image) Topic(name string) *metadata.Topic {
	for _, t := range m.topics {
		if t.Name == name {
			return t
		}
	}
	return nil
}

func (m image) TopicByID(id metadata.TopicID) *metadata.Topic {
	for _, t := range m.topics {
		if t.ID == id {
			return t
		}
	}
	return nil
}

// Image implements api.Replicas.
func (r *Replicas) Image() api.Image {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := image{
		groups: maps.Clone(r.mu.groups), defaults: maps.Clone(r.mu.defaults), quotas: r.mu.quotas,
		security: r.mu.security, brokers: maps.Clone(r.mu.brokers),
	}
	m.topics = slices.SortedFunc(maps.Values(r.mu.topics), func(a, b *metadata.Topic) int {
		return strings.Compare(a.Name, b.Name)
	})
	return m
}

// NodeID implements api.Replicas.
func (r *Replicas) NodeID() int32 { return Node }

// CountPending implements api.Replicas. The fake does not schedule records.
func (r *Replicas) CountPending(context.Context, string) ([]pending.Count, error) {
	return nil, nil
}

// ClockState implements api.Replicas. The fake does not schedule records.
func (r *Replicas) ClockState() replication.ClockState { return replication.ClockState{} }

// CreateTopic implements api.Replicas.
func (r *Replicas) CreateTopic(
	spec replication.TopicSpec, validateOnly bool,
) (*metadata.Topic, error) {
	if err := metadata.ValidTopicName(spec.Name); err != nil {
		return nil, err
	}
	config, err := metadata.ParseConfigs(spec.Configs)
	if err != nil {
		return nil, err
	}
	n := spec.Partitions
	if n == -1 {
		n = 1
	}
	if len(spec.Assignment) > 0 {
		n = int32(len(spec.Assignment))
	}
	if n < 1 {
		return nil, fmt.Errorf("%w: %d", metadata.ErrInvalidPartitions, n)
	}
	if spec.ReplicationFactor > 1 {
		return nil, fmt.Errorf("%w: %d", metadata.ErrInvalidReplicationFactor, spec.ReplicationFactor)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.topics[spec.Name] != nil {
		return nil, fmt.Errorf("%w: %s", metadata.ErrTopicExists, spec.Name)
	}
	t := &metadata.Topic{
		Name: spec.Name, Internal: spec.Internal, Configs: spec.Configs, Config: config,
	}
	for range n {
		t.Partitions = append(t.Partitions, metadata.PartitionMeta{
			Leader: Node, LeaderEpoch: 3, Replicas: []int32{Node}, ISR: []int32{Node},
		})
	}
	if validateOnly {
		return t, nil
	}
	r.mu.nextID++
	t.ID = metadata.TopicID{0xAA, 15: r.mu.nextID}
	r.mu.topics[t.Name] = t
	for range n {
		r.mu.parts[t.ID] = append(r.mu.parts[t.ID], newPartition(r.Auto, config))
	}
	return t, nil
}

// CreateTopicsContext implements api.Replicas.
func (r *Replicas) CreateTopicsContext(
	_ context.Context, specs []replication.TopicSpec, validateOnly bool,
) []replication.CreatedTopic {
	results := make([]replication.CreatedTopic, len(specs))
	for i, spec := range specs {
		results[i].Topic, results[i].Err = r.CreateTopic(spec, validateOnly)
	}
	return results
}

// AddPartitions implements api.Replicas.
func (r *Replicas) AddPartitions(
	_ context.Context, spec replication.GrowSpec, validateOnly bool,
) (*metadata.Topic, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.mu.topics {
		if t.ID != spec.ID {
			continue
		}
		next := *t
		next.Partitions = slices.Clone(t.Partitions)
		for int32(len(next.Partitions)) < spec.Partitions {
			next.Partitions = append(next.Partitions, t.Partitions[0])
			if !validateOnly {
				r.mu.parts[t.ID] = append(r.mu.parts[t.ID], newPartition(r.Auto, t.Config))
			}
		}
		if len(next.Partitions) == len(t.Partitions) {
			return nil, fmt.Errorf("%w: %d", metadata.ErrInvalidPartitions, spec.Partitions)
		}
		if !validateOnly {
			r.mu.topics[name] = &next
		}
		return &next, nil
	}
	return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, spec.ID)
}

// DeleteTopicContext implements api.Replicas.
func (r *Replicas) DeleteTopicContext(_ context.Context, id metadata.TopicID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.mu.topics {
		if t.ID == id {
			for _, p := range r.mu.parts[id] {
				p.close()
			}
			delete(r.mu.topics, name)
			delete(r.mu.parts, id)
			return nil
		}
	}
	return fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
}

// RecreateTopic atomically replaces a topic with an empty topic of the same name and a new ID.
func (r *Replicas) RecreateTopic(id metadata.TopicID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.mu.topics {
		if t.ID != id {
			continue
		}
		r.mu.nextID++
		next := *t
		next.ID = metadata.TopicID{0xAA, 15: r.mu.nextID}
		r.mu.topics[name] = &next
		for _, p := range r.mu.parts[id] {
			r.mu.parts[next.ID] = append(r.mu.parts[next.ID], newPartition(r.Auto, next.Config))
			p.close()
		}
		delete(r.mu.parts, id)
		return nil
	}
	return fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
}

// ChangeConfigs implements api.Replicas.
func (r *Replicas) ChangeConfigs(
	id metadata.TopicID, change replication.ConfigChange, validateOnly bool,
) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.mu.topics {
		if t.ID != id {
			continue
		}
		set, err := change(t.Configs)
		if err != nil {
			return err
		}
		next := *t
		next.Configs = changed(t.Configs, set)
		next.Config, err = metadata.ParseConfigs(next.Configs)
		if err != nil || validateOnly {
			return err
		}
		r.mu.topics[name] = &next
		return nil
	}
	return fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, id)
}

func changed(configs map[string]string, set map[string]*string) map[string]string {
	next := map[string]string{}
	maps.Copy(next, configs)
	for name, value := range set {
		delete(next, name)
		if value != nil {
			next[name] = *value
		}
	}
	return next
}

// ChangeBroker implements api.Replicas.
func (r *Replicas) ChangeBroker(change replication.BrokerChange, validateOnly bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	defaults := r.mu.defaults
	if change.Defaults != nil {
		set, err := change.Defaults(defaults)
		if err != nil {
			return err
		}
		defaults = changed(defaults, set)
	}
	if _, err := metadata.ParseConfigs(defaults); err != nil {
		return err
	}
	configs := r.mu.brokers[change.Node]
	set, err := change.Configs(configs)
	if err == nil {
		configs, err = (&metadata.SetBrokerConfigs{Set: set}).ApplyTo(configs)
	}
	if err == nil && !validateOnly {
		r.mu.defaults, r.mu.brokers[change.Node] = defaults, configs
	}
	return err
}

// MetadataEnd implements api.Replicas. It returns the number of topics.
func (r *Replicas) MetadataEnd() batch.Offset { return batch.Offset(len(r.Image().Topics())) }

// ChangeQuotas implements api.Replicas.
func (r *Replicas) ChangeQuotas(change metadata.SetQuotas, validateOnly bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, err := change.ApplyTo(r.mu.quotas)
	if err == nil && !validateOnly {
		r.mu.quotas = next
	}
	return err
}

// ChangeGroupConfigs implements api.Replicas.
func (r *Replicas) ChangeGroupConfigs(
	id string, change replication.ConfigChange, validateOnly bool,
) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := &metadata.Group{ID: id}
	if old := r.mu.groups[id]; old != nil {
		g.Configs = old.Configs
	}
	set, err := change(g.Configs)
	if err != nil {
		return err
	}
	g.Configs = changed(g.Configs, set)
	g.Config, err = metadata.ParseGroupConfigs(g.Configs)
	if err != nil || validateOnly {
		return err
	}
	r.mu.groups[id] = g
	return nil
}

// LogDir implements api.Replicas. It reports 100 bytes per offset.
func (r *Replicas) LogDir(wanted func(topic string, index int32) bool) replication.LogDir {
	d := replication.LogDir{Path: "/data", TotalBytes: 1 << 40, UsableBytes: 1 << 39}
	for _, t := range r.Image().Topics() {
		for i := range t.Partitions {
			if !wanted(t.Name, int32(i)) {
				continue
			}
			p := r.Of(t.Name, int32(i))
			f := replication.PartitionFiles{
				Topic: t.Name, Index: int32(i), Path: fmt.Sprintf("/data/%s-%d", t.Name, i),
				Bytes: 100 * int64(p.HighWatermark()-p.LogStart()),
			}
			if err := p.offlineError(); errors.As(err, &f.Offline) {
				f.Bytes = -1
			}
			d.Partitions = append(d.Partitions, f)
		}
	}
	return d
}

// Partition implements api.Replicas.
func (r *Replicas) Partition(id metadata.TopicID, index int32) (api.Partition, error) {
	p, err := r.find(id, index)
	if err != nil {
		return nil, err
	}
	if offline := p.offlineError(); offline != nil {
		return nil, offline
	}
	return p, nil
}

func (r *Replicas) find(id metadata.TopicID, index int32) (*Partition, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	parts := r.mu.parts[id]
	if index < 0 || int(index) >= len(parts) {
		return nil, fmt.Errorf("%w: %d", partition.ErrUnknownPartition, index)
	}
	return parts[index], nil
}

// NextProducerID implements api.Replicas.
func (r *Replicas) NextProducerID() (batch.ProducerID, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.next++
	return r.mu.next, nil
}

// NewWatcher implements api.Replicas.
func (r *Replicas) NewWatcher(bool) api.Watcher { return &watcher{c: make(chan struct{}, 1)} }

// Of returns the given partition, which must exist.
func (r *Replicas) Of(name string, index int32) *Partition {
	t := r.Image().Topic(name)
	p, err := r.find(t.ID, index)
	invariant.Check(err == nil, "the test did not create partition %d of topic %s", index, name)
	return p
}

// RemoteReports implements api.Replicas. No partition is tiered.
func (r *Replicas) RemoteReports(string) map[int32]*replication.RemoteReport { return nil }
