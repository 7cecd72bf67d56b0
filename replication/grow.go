package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// GrowSpec describes an increase of a topic's partition count.
type GrowSpec struct {
	ID         metadata.TopicID
	Partitions int32     // the new total
	Assignment [][]int32 // replicas of each new partition; nil lets the server choose
	Creator    string    // the principal to whose limit the new partitions count; may be empty
}

// AddPartitions adds partitions to a topic. They are durable and open when it returns. With
// validateOnly, it returns the result without changing anything. If the topic has one partition, it
// first waits for appends in progress, until ctx ends.
//
// Schedule IDs and message IDs remain unique across the topic. As in Kafka, existing records do not
// move, and clients may map a key to a different partition afterwards.
func (m *Manager) AddPartitions(
	ctx context.Context, spec GrowSpec, validateOnly bool,
) (*metadata.Topic, error) {
	if m.broker != nil {
		return m.growInCluster(ctx, spec, validateOnly)
	}
	if validateOnly {
		m.admin.Lock()
		defer m.admin.Unlock()
		_, result, err := m.planGrowth(m.store.Image(), spec)
		return result, err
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
	if err := siblings.DisableFastPath(ctx); err != nil {
		return nil, fmt.Errorf("wait for the topic's appends in progress: %w", err)
	}
	if err := m.securePause(ctx, spec.ID); err != nil {
		return nil, err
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
	// As with a new topic, a crash before the command leaves empty directories, which are harmless.
	err = m.makeDirs(plans)
	var r metadata.Result
	if err == nil {
		r, err = m.propose(metadata.Command{AddPartitions: command})
	}
	if err != nil {
		if !errors.Is(err, metadata.ErrClosed) {
			m.removeDirs(plans[0])
		}
		return nil, err
	}
	offline := m.openMore(r.Topic, first)
	all := m.partitionsOf(r.Topic)
	m.pauseNewPartitions(all, all)
	m.image.Store(m.store.Image())
	return r.Topic, offline
}

// securePause makes sure that pauseNewPartitions sees whether a topic is paused, both now and at a
// start after a crash. A recovering schedule knows only the state that its index had stored, which
// may lack a pause or the end of one.
func (m *Manager) securePause(ctx context.Context, id metadata.TopicID) error {
	t := m.Image().TopicByID(id)
	if t == nil {
		return nil // planGrowth reports it.
	}
	all := m.partitionsOf(t)
	if err := awaitSchedules(ctx, all); err != nil {
		return fmt.Errorf("wait for the recovery of the topic's schedules: %w", err)
	}
	hasSchedule := func(p *partition.Partition) bool { return p.Schedule() != nil }
	if !slices.ContainsFunc(all, hasSchedule) {
		return nil
	}
	return m.index.Flush()
}

// awaitSchedules waits until none of the partitions has a recovering schedule.
func awaitSchedules(ctx context.Context, all []*partition.Partition) error {
	for _, p := range all {
		if err := p.AwaitSchedule(ctx); err != nil {
			return err
		}
	}
	return nil
}

// growInCluster implements AddPartitions on a broker.
func (m *Manager) growInCluster(
	ctx context.Context, spec GrowSpec, validateOnly bool,
) (grown *metadata.Topic, err error) {
	var from int32 // index of the first new partition
	err = m.changeCluster(ctx, validateOnly,
		func(image *metadata.Image) (commands []metadata.Command, err error) {
			commands, grown, err = m.planGrowth(image, spec)
			if err == nil {
				from = int32(len(image.TopicByID(spec.ID).Partitions))
			}
			return commands, err
		})
	if err != nil || validateOnly {
		return grown, err
	}
	// The partitions exist, so pause them even if the client has stopped waiting.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseNewTimeout)
	defer cancel()
	if err := m.Operations.PauseNewPartitions(ctx, grown.Name, from); err != nil {
		return grown, fmt.Errorf("%w: the partitions were added, but may lack a pause of topic %s (%v); "+
			"if it is paused, pause it again", cluster.ErrNoResponse, grown.Name, err.Error())
	}
	return grown, nil
}

// planGrowth validates spec, and returns the commands and the resulting topic. Its checks and
// messages follow Kafka's ReplicationControlManager.createPartitions.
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
		return nil, nil, kafkaErrorf(metadata.ErrInvalidPartitions, "Topic already has %d partition(s).",
			has)
	case spec.Partitions < has:
		return nil, nil, kafkaErrorf(metadata.ErrInvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.",
			t.Name, has, spec.Partitions)
	case spec.Partitions > metadata.MaxPartitionsPerTopic:
		return nil, nil, fmt.Errorf("%w: %d; the maximum is %d", metadata.ErrInvalidPartitions,
			spec.Partitions, metadata.MaxPartitionsPerTopic)
	}
	if err := t.CheckGrowth(); err != nil {
		return nil, nil, err
	}
	command := &metadata.AddPartitions{ID: t.ID, From: has, Creator: creatorIn(image, spec.Creator)}
	before, err := m.assignMore(image, spec, command)
	if err != nil {
		return nil, nil, err
	}
	_, result, err := metadata.Apply(withGroups(image, before),
		metadata.Command{AddPartitions: command})
	if err == nil && !t.Internal {
		more := metadata.CreateTopic{
			Assignment: command.Assignment, Groups: command.Groups, Creator: command.Creator,
		}
		err = m.checkLimit(image, topicPlan{create: more})
	}
	return append(before, metadata.Command{AddPartitions: command}), result.Topic, err
}

// assignMore chooses the replicas of the new partitions. It returns the commands that must precede
// c.
func (m *Manager) assignMore(
	image *metadata.Image, spec GrowSpec, c *metadata.AddPartitions,
) (before []metadata.Command, err error) {
	more := int(spec.Partitions - c.From)
	if spec.Assignment != nil && len(spec.Assignment) != more {
		return nil, kafkaErrorf(metadata.ErrInvalidReplicaAssignment, "Attempted to add %d additional"+
			" partition(s), but only %d assignment(s) were specified.", more, len(spec.Assignment))
	}
	if m.broker != nil {
		w := topology.PlacementRequest{
			Topic: c.ID, Count: more, Assignment: spec.Assignment, ReplicationFactor: -1,
		}
		c.Groups, before, err = m.broker.View().Place(image, w)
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

// openMore puts a topic's new partitions into service, starting at index first. The caller holds
// admin.
func (m *Manager) openMore(t *metadata.Topic, first int) error {
	m.mu.RLock()
	slots := slices.Clone(m.mu.slots[t.ID])
	m.mu.RUnlock()
	siblings := slots[0].siblings
	more, offline := m.openEmpty(t, first, siblings)
	slots = append(slots, more...)
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(slots, m.mu.slots[t.ID]) // A partition may have gone offline meanwhile.
	linkSiblings(slots)
	m.mu.slots[t.ID] = slots
	return offline
}

// pauseNewTimeout bounds the wait for pausing a topic's new partitions. The caller may hold admin,
// which other requests need in order to free space on a full disk.
const pauseNewTimeout = 5 * time.Second

// pauseNewPartitions extends a topic's pause to partitions that were added later. If any partition
// in all is paused, it pauses each candidate whose staging log is empty. If a crash or a full disk
// prevents that, the next start or the next leader does it.
func (m *Manager) pauseNewPartitions(all, candidates []*partition.Partition) {
	isPaused := func() bool { return slices.ContainsFunc(all, (*partition.Partition).IsPaused) }
	if !isPaused() || !slices.ContainsFunc(candidates, (*partition.Partition).IsStagingEmpty) ||
		!candidates[0].IsLeader() {
		return
	}
	// A recovering schedule may not have read the end of the pause yet. If its recovery fails, the
	// pause is the safer guess.
	early, cancelEarly := context.WithTimeout(context.Background(), pauseNewTimeout)
	defer cancelEarly()
	if awaitSchedules(early, all) == nil && !isPaused() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), pauseNewTimeout)
	defer cancel()
	for _, p := range candidates {
		if p.IsStagingEmpty() {
			p.WarnIfPauseFailed(p.Pause(ctx, true))
		}
	}
}
