package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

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
	if validateOnly {
		m.admin.Lock()
		defer m.admin.Unlock()
		_, would, err := m.planGrowth(spec)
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
	command, _, err := m.planGrowth(spec)
	if err != nil {
		return nil, err
	}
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

// planGrowth refuses what Kafka refuses, in its words (ReplicationControlManager.createPartitions).
func (m *Manager) planGrowth(spec GrowSpec) (*metadata.AddPartitions, *metadata.Topic, error) {
	image := m.store.Image()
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
	var err error
	if command.Assignment, err = m.assignMore(spec, int(spec.Partitions-has)); err != nil {
		return nil, nil, err
	}
	_, would, err := metadata.Apply(image, metadata.Command{AddPartitions: command})
	if err == nil && !t.Internal {
		err = m.checkLimit(image, topicPlan{create: metadata.CreateTopic{Assignment: command.Assignment}})
	}
	return command, would.Topic, err
}

// assignMore chooses the replicas of new partitions.
func (m *Manager) assignMore(spec GrowSpec, more int) ([][]int32, error) {
	if spec.Assignment == nil {
		return slices.Repeat([][]int32{{m.o.NodeID}}, more), nil
	}
	if len(spec.Assignment) != more {
		return nil, worded(metadata.ErrInvalidReplicaAssignment, "Attempted to add %d additional"+
			" partition(s), but only %d assignment(s) were specified.", more, len(spec.Assignment))
	}
	for i, replicas := range spec.Assignment {
		if len(replicas) != 1 || replicas[0] != m.o.NodeID {
			return nil, fmt.Errorf("%w: new partition %d names nodes %v; the only node is %d",
				metadata.ErrInvalidReplicaAssignment, i, replicas, m.o.NodeID)
		}
	}
	return spec.Assignment, nil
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

// pauseNewcomers pauses those partitions of a paused topic that never had a schedule: they came
// later. The next start or leader does it if a crash or a full disk keeps it from that.
func (m *Manager) pauseNewcomers(all, newcomers []*partition.Partition) {
	if !isPaused(all) || len(newcomers) > 0 && !newcomers[0].Leads() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), newcomersMax)
	defer cancel()
	for _, p := range newcomers {
		if p.Schedule() == nil {
			m.failsToPause(p, p.Pause(ctx, true))
		}
	}
}

// failsToPause says whether there is an error, and tells the operator of it.
func (m *Manager) failsToPause(p *partition.Partition, err error) bool {
	if err != nil {
		m.o.Logger.Warn("the topic is paused, and this partition is not: pause it again",
			zap.String("partition", p.Name()), zap.Error(err))
	}
	return err != nil
}

// isPaused says whether a topic with these partitions is.
func isPaused(all []*partition.Partition) bool {
	return slices.ContainsFunc(all, func(p *partition.Partition) bool {
		s := p.Schedule()
		return s != nil && s.IsPaused()
	})
}
