package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// GrowSpec says how many partitions a topic is to have.
type GrowSpec struct {
	ID         metadata.TopicID
	Partitions int32     // in all
	Assignment [][]int32 // of the new ones, in their order; nil: as the server likes
}

// AddPartitions gives a topic more partitions, durable and open when it returns. With validateOnly
// it says what would happen and changes nothing. It waits for batches that are on their way to a
// topic's only partition, until ctx ends.
//
// Names and message ids hold in the topic whatever partitions it has. Records stay where they are,
// and clients send a key to another partition from then on, as with Kafka.
func (m *Manager) AddPartitions(
	ctx context.Context, spec GrowSpec, validateOnly bool,
) (*metadata.Topic, error) {
	if m.broker != nil {
		return m.growInCluster(ctx, spec, validateOnly)
	}
	if validateOnly {
		m.admin.Lock()
		defer m.admin.Unlock()
		_, would, err := m.planGrowth(m.store.Image(), spec)
		return would, err
	}
	siblings := m.siblingsOf(spec.ID)
	if siblings == nil {
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, spec.ID)
	}
	release, err := siblings.Hold(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	if err := siblings.EndSolo(ctx); err != nil {
		return nil, fmt.Errorf("wait for what is on its way to the topic: %w", err)
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	commands, _, err := m.planGrowth(m.store.Image(), spec)
	if err != nil {
		return nil, err
	}
	command := commands[0].AddPartitions
	first := int(command.From)
	plan := topicPlan{
		create: metadata.CreateTopic{ID: spec.ID, Assignment: command.Assignment}, first: first,
	}
	plans := []topicPlan{plan}
	// As with a new topic, a crash before the command leaves empty folders, which the next start
	// removes.
	err = m.makeFolders(plans)
	var r metadata.Result
	if err == nil {
		r, err = m.propose(metadata.Command{AddPartitions: command})
	}
	if err != nil {
		if !errors.Is(err, metadata.ErrClosed) {
			m.removeFolders(plans[0])
		}
		return nil, err
	}
	offline := m.openMore(r.Topic, first)
	all := m.partitionsOf(r.Topic)
	m.pauseNewcomers(all, all)
	m.image.Store(m.store.Image())
	return r.Topic, offline
}

// growInCluster is AddPartitions for a broker.
func (m *Manager) growInCluster(
	ctx context.Context, spec GrowSpec, validateOnly bool,
) (grown *metadata.Topic, err error) {
	var from int32 // 0 unless the last plan was made
	err = m.changeCluster(ctx, validateOnly,
		func(image *metadata.Image) (commands []metadata.Command, err error) {
			commands, grown, err = m.planGrowth(image, spec)
			if from = 0; err == nil {
				from = int32(len(image.TopicByID(spec.ID).Partitions))
			}
			return commands, err
		})
	warn := func(err error) {
		m.o.Logger.Warn("if the topic is paused, its new partitions may not be: pause it again",
			zap.String("topic", grown.Name), zap.Error(err))
	}
	if err != nil && from > 0 && !validateOnly {
		warn(err) // It was planned, and may be made all the same.
	}
	if err != nil || validateOnly {
		return grown, err
	}
	// The partitions are there, whether the client still waits or not.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), newcomersMax)
	defer cancel()
	if err := m.leaders.PauseNewcomers(ctx, grown.Name, from); err != nil {
		warn(err)
	}
	return grown, nil
}

// planGrowth refuses what Kafka refuses, in its words (ReplicationControlManager.createPartitions).
func (m *Manager) planGrowth(
	image *metadata.Image, spec GrowSpec,
) ([]metadata.Command, *metadata.Topic, error) {
	t := image.TopicByID(spec.ID)
	if t == nil {
		return nil, nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopicID, spec.ID)
	}
	has := int32(len(t.Partitions))
	switch {
	case spec.Partitions == has:
		return nil, nil, worded(metadata.ErrInvalidPartitions, "Topic already has %d partition(s).", has)
	case spec.Partitions < has:
		return nil, nil, worded(metadata.ErrInvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Name, has, spec.Partitions)
	case spec.Partitions > metadata.MaxPartitionsPerTopic:
		return nil, nil, fmt.Errorf("%w: %d; the most is %d", metadata.ErrInvalidPartitions,
			spec.Partitions, metadata.MaxPartitionsPerTopic)
	}
	command := &metadata.AddPartitions{ID: t.ID, From: has}
	before, err := m.assignMore(image, spec, command)
	if err != nil {
		return nil, nil, err
	}
	_, would, err := metadata.Apply(withGroups(image, before),
		metadata.Command{AddPartitions: command})
	if err == nil && !t.Internal {
		more := metadata.CreateTopic{Assignment: command.Assignment, Groups: command.Groups}
		err = m.checkLimit(image, topicPlan{create: more})
	}
	return append(before, metadata.Command{AddPartitions: command}), would.Topic, err
}

// assignMore chooses where new partitions are, and returns the commands that must come before.
func (m *Manager) assignMore(
	image *metadata.Image, spec GrowSpec, c *metadata.AddPartitions,
) (before []metadata.Command, err error) {
	more := int(spec.Partitions - c.From)
	if spec.Assignment != nil && len(spec.Assignment) != more {
		return nil, worded(metadata.ErrInvalidReplicaAssignment, "Attempted to add %d additional"+
			" partition(s), but only %d assignment(s) were specified.", more, len(spec.Assignment))
	}
	if m.broker != nil {
		w := cluster.Wish{Topic: c.ID, Count: more, Lists: spec.Assignment, Copies: -1}
		c.Groups, before, err = m.broker.Place(image, w)
		return before, err
	}
	c.Assignment = slices.Repeat([][]int32{{m.o.NodeID}}, more)
	for i, replicas := range spec.Assignment {
		if len(replicas) != 1 || replicas[0] != m.o.NodeID {
			return nil, fmt.Errorf("%w: new partition %d names nodes %v; the only node is %d",
				metadata.ErrInvalidReplicaAssignment, i, replicas, m.o.NodeID)
		}
	}
	return nil, nil
}

// openMore puts the partitions of a topic from an index on into service. The caller holds admin.
func (m *Manager) openMore(t *metadata.Topic, first int) error {
	m.mu.RLock()
	slots := slices.Clone(m.mu.slots[t.ID])
	m.mu.RUnlock()
	siblings := slots[0].siblings
	more, offline := m.openEmpty(t, first, siblings)
	slots = append(slots, more...)
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(slots, m.mu.slots[t.ID]) // One may have gone offline meanwhile.
	introduce(slots)
	m.mu.slots[t.ID] = slots
	return offline
}

// newcomersMax bounds how long a topic's new partitions are waited for to be paused: the caller
// holds admin, by which others make room on a full disk.
const newcomersMax = 5 * time.Second

// pauseNewcomers pauses those partitions of a paused topic that never staged anything: they came
// later. The next start or leader does it if a crash or a full disk keeps it from that.
func (m *Manager) pauseNewcomers(all, newcomers []*partition.Partition) {
	if !slices.ContainsFunc(all, (*partition.Partition).IsPaused) || len(newcomers) > 0 &&
		!newcomers[0].Leads() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), newcomersMax)
	defer cancel()
	for _, p := range newcomers {
		if p.IsNewcomer() {
			p.FailsToPause(p.Pause(ctx, true))
		}
	}
}
