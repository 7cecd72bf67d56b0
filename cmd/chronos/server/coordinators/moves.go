package coordinators

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// mover loads and unloads the coordinators' shards as this broker begins and ceases to lead their
// partitions. One goroutine, which stop ends.
type mover struct {
	c     *Coordinators
	sides [2]side
	image *metadata.Image // of whose deleted topics the groups have heard
	end   context.CancelFunc
	done  sync.WaitGroup
}

// side is one of the two coordinators.
type side struct {
	topic  *stateTopic
	lead   func(index int32, log *stateLog)
	resign func(index int32)
	// loaded has the logs that the coordinator was given, by shard. Only the mover writes it.
	loaded []atomic.Pointer[stateLog]
}

func startMover(c *Coordinators) *mover {
	m := &mover{c: c, image: c.replicas.Image(), sides: [2]side{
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
	for i := range m.sides {
		m.sides[i].loaded = make([]atomic.Pointer[stateLog], m.sides[i].topic.partitions())
	}
	ctx, end := context.WithCancel(context.Background())
	m.end = end
	// Stopped and waited for by stop.
	m.done.Go(func() {
		for ctx.Err() == nil {
			changed := c.broker.Changed()
			m.move(ctx)
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	return m
}

func (m *mover) stop() {
	m.end()
	m.done.Wait()
}

func (m *mover) move(ctx context.Context) {
	gained := [2][]*stateLog{m.sides[0].look(), m.sides[1].look()}
	// Offsets of topics that are not there are dropped, and their markers given up. So a shard needs
	// all that the leader before has known of.
	if len(gained[0])+len(gained[1]) > 0 && m.c.broker.Sync(ctx) != nil {
		return
	}
	for i := range m.sides {
		for _, l := range gained[i] {
			m.sides[i].lead(l.index, l)
			m.sides[i].loaded[l.index].Store(l)
		}
	}
	m.forgetDeleted()
}

// look unloads the shards whose leadership is over, and returns the logs of new ones.
func (s *side) look() (gained []*stateLog) {
	topic := s.topic.replicas.Image().Topic(s.topic.name)
	for i := int32(0); topic != nil && int(i) < len(topic.Partitions); i++ {
		if l := s.loaded[i].Load(); l != nil && l.IsLed() {
			continue
		} else if l != nil {
			s.resign(i)
			s.loaded[i].Store(nil)
		}
		if p, err := s.topic.replicas.Partition(topic.ID, i); err == nil && p.Leads() {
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
		return c.mover.sides[1].awaits(c.broker.View())
	}
	return c.mover.sides[0].awaits(c.broker.View())
}

// awaits says that the coordinator lacks a shard which this broker leads, or may be about to. It
// looks for itself, because the mover hears of a leadership later than clients may, and then waits
// for the metadata. From then on the coordinator says that it loads.
func (s *side) awaits(v *cluster.View) bool {
	topic := s.topic.replicas.Image().Topic(s.topic.name)
	for i := int32(0); topic != nil && int(i) < len(topic.Partitions); i++ {
		if l := s.loaded[i].Load(); l != nil && l.IsLed() {
			continue
		}
		p, err := s.topic.replicas.Partition(topic.ID, i)
		if err != nil {
			continue // Without a copy it cannot lead.
		}
		group := topic.Partitions[i].Group
		if p.Leads() || v.Leadership(group).Node == v.Self || v.IsElecting(group) {
			return true
		}
	}
	return false
}

// forgetDeleted tells the groups of topics that were deleted, at whichever broker. A shard that
// loads meanwhile finds out by itself.
func (m *mover) forgetDeleted() {
	image := m.c.replicas.Image()
	if image == m.image {
		return
	}
	for t := range m.image.EachTopic() {
		if image.TopicByID(t.ID) == nil {
			_ = m.c.Groups.ForgetTopic(t.Name, groups.TopicID(t.ID))
		}
	}
	m.image = image
}

// leaderFor returns the broker that coordinates an id.
func (t *stateTopic) leaderFor(id string) int32 {
	index := coordinator.PartitionFor(id, t.partitions())
	return t.replicas.Broker().View().LeaderOf(t.replicas.Image().Topic(t.name), index).Node
}

// leaderEpoch is that in which the log was loaded.
func (l *stateLog) leaderEpoch() batch.LeaderEpoch {
	if l.epoch != nil {
		return *l.epoch
	}
	return l.found.Load().LeaderEpoch()
}

// IsLed implements coordinator.LedLog.
func (l *stateLog) IsLed() bool {
	p := l.found.Load()
	return p.Leads() && p.LeaderEpoch() == l.leaderEpoch()
}

// Confirm implements coordinator.LedLog.
func (l *stateLog) Confirm(ctx context.Context) error {
	return l.found.Load().In(l.leaderEpoch()).Confirm(ctx)
}
