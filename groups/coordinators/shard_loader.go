package coordinators

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// shardLoader loads and unloads coordinator shards as this broker gains and loses leadership. A
// shard is the coordinator state in one partition of an internal topic. The loader runs one
// goroutine, until stop is called.
type shardLoader struct {
	c      *Coordinators
	sets   [2]shardSet
	image  *metadata.Image // the last image that forgetDeleted has processed
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// shardSet tracks the shards of one coordinator. In shardLoader.sets, index 0 is the group
// coordinator and index 1 is the transaction coordinator.
type shardSet struct {
	topic  *stateTopic
	lead   func(index int32, log *stateLog)
	resign func(index int32)
	// loaded holds the logs that were passed to the coordinator, by shard. Only the loader's
	// goroutine writes it.
	loaded []atomic.Pointer[stateLog]
}

func startShardLoader(c *Coordinators) *shardLoader {
	m := &shardLoader{c: c, image: c.replicas.Image(), sets: [2]shardSet{
		{
			topic:  c.offsetsTopic,
			lead:   func(i int32, l *stateLog) { c.Groups.Lead(i, offsetsLog{l}) },
			resign: c.Groups.Resign,
		},
		{
			topic:  c.transactionsTopic,
			lead:   func(i int32, l *stateLog) { c.Transactions.Lead(i, l) },
			resign: c.Transactions.Resign,
		},
	}}
	for i := range m.sets {
		m.sets[i].loaded = make([]atomic.Pointer[stateLog], m.sets[i].topic.partitions())
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	// stop ends this goroutine and waits for it.
	m.done.Go(func() {
		for ctx.Err() == nil {
			changed := c.broker.Changed()
			m.reconcile(ctx)
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	return m
}

func (m *shardLoader) stop() {
	m.cancel()
	m.done.Wait()
}

// reconcile brings the loaded shards in line with the partitions that this broker leads.
func (m *shardLoader) reconcile(ctx context.Context) {
	gained := [2][]*stateLog{m.sets[0].refresh(), m.sets[1].refresh()}
	// A shard drops the offsets and abandons the markers of unknown topics. Before a shard loads, the
	// local metadata must therefore include every topic that the previous leader knew.
	if len(gained[0])+len(gained[1]) > 0 && m.c.broker.Sync(ctx) != nil {
		return
	}
	for i := range m.sets {
		for _, l := range gained[i] {
			m.sets[i].lead(l.index, l)
			m.sets[i].loaded[l.index].Store(l)
		}
	}
	m.forgetDeleted()
}

// refresh unloads the shards whose leadership has ended, and returns the logs of the shards that
// need loading.
func (s *shardSet) refresh() (gained []*stateLog) {
	topic := s.topic.replicas.Image().Topic(s.topic.name)
	for i := int32(0); topic != nil && int(i) < len(topic.Partitions); i++ {
		if l := s.loaded[i].Load(); l != nil && l.IsLeader() {
			continue
		} else if l != nil {
			s.resign(i)
			s.loaded[i].Store(nil)
		}
		if p, err := s.topic.replicas.Partition(topic.ID, i); err == nil && p.IsLeader() {
			l := &stateLog{topic: s.topic, index: i, epoch: new(p.LeaderEpoch())}
			l.found.Store(p)
			gained = append(gained, l)
		}
	}
	return gained
}

// AwaitsShards implements api.AwaitsShards.
func (c *Coordinators) AwaitsShards(ofTransactions bool) bool {
	if ofTransactions {
		return c.loader.sets[1].awaits(c.broker.View())
	}
	return c.loader.sets[0].awaits(c.broker.View())
}

// awaits reports whether the coordinator lacks a shard that this broker leads or may soon lead. It
// checks leadership directly, because clients can learn of a new leader before the loader does, and
// the loader then still has to sync the metadata. Once the coordinator has the shard, it reports
// the loading state itself.
func (s *shardSet) awaits(v *topology.View) bool {
	topic := s.topic.replicas.Image().Topic(s.topic.name)
	for i := int32(0); topic != nil && int(i) < len(topic.Partitions); i++ {
		if l := s.loaded[i].Load(); l != nil && l.IsLeader() {
			continue
		}
		p, err := s.topic.replicas.Partition(topic.ID, i)
		if err != nil {
			continue // This broker has no replica, so it cannot lead.
		}
		group := v.GroupOf(topic, i)
		if p.IsLeader() || v.Leadership(group).Node == v.Self || v.IsElecting(group) {
			return true
		}
	}
	return false
}

// forgetDeleted notifies the group coordinator of topics that were deleted through any broker. A
// shard that is still loading detects deleted topics itself.
func (m *shardLoader) forgetDeleted() {
	image := m.c.replicas.Image()
	if image == m.image {
		return
	}
	for _, t := range slices.AppendSeq(slices.Clone(m.image.Incoming()), m.image.EachTopic()) {
		if image.TopicByID(t.ID) == nil && image.IncomingByID(t.ID) == nil {
			_ = m.c.Groups.ForgetTopic(t.Name, groups.TopicID(t.ID))
		}
	}
	m.image = image
}

// leaderFor returns the broker that coordinates a group ID or a transactional ID.
func (t *stateTopic) leaderFor(id string) int32 {
	index := coordinator.PartitionFor(id, t.partitions())
	return t.replicas.Broker().View().LeaderOf(t.replicas.Image().Topic(t.name), index).Node
}

// leaderEpoch returns the leader epoch in which the log was loaded. On a single node, it returns
// the partition's current epoch.
func (l *stateLog) leaderEpoch() batch.LeaderEpoch {
	if l.epoch != nil {
		return *l.epoch
	}
	return l.found.Load().LeaderEpoch()
}

// IsLeader implements coordinator.LeaderLog.
func (l *stateLog) IsLeader() bool {
	p := l.found.Load()
	return p.IsLeader() && p.LeaderEpoch() == l.leaderEpoch()
}

// Confirm implements coordinator.LeaderLog.
func (l *stateLog) Confirm(ctx context.Context) error {
	return l.found.Load().InEpoch(l.leaderEpoch()).Confirm(ctx)
}
