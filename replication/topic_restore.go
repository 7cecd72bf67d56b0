package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// This file has the metadata changes of the restore of one topic. backup/intake/DESIGN.md describes
// the steps.

func (m *Manager) newIntakeDisk() *intake.Disk {
	return intake.NewDisk(intake.DiskOptions{
		Node: m.o.NodeID, FS: m.o.FS, DataDir: m.o.DataDir, Clock: m.o.Clock, Config: m.ConfigOf,
		Room: m.room, OnFailure: m.fail,
	})
}

// room returns the bytes that a restore may write to this node's disk.
func (m *Manager) room() int64 {
	if m.o.DiskReserve != 0 {
		return m.Disk().Room()
	}
	usage, err := m.o.FS.GetDiskUsage(m.o.DataDir)
	if err != nil {
		return math.MaxInt64 // A write then finds out.
	}
	return int64(min(usage.AvailBytes, math.MaxInt64))
}

// rooms returns the room on the disks of all running nodes.
func (m *Manager) rooms(ctx context.Context) map[int32]int64 {
	rooms := map[int32]int64{m.o.NodeID: m.room()}
	if m.broker != nil {
		for node, disk := range m.broker.AskDisks()(ctx) {
			rooms[node] = disk.Room
		}
	}
	return rooms
}

// Intake returns the service that writes the files of incoming topics.
func (m *Manager) Intake() *intake.Service { return m.intake }

// UnfinishedTopicRestores returns the incoming topics, and the held ones.
func (m *Manager) UnfinishedTopicRestores(
	ctx context.Context,
) (incoming, held []*metadata.Topic, _ error) {
	if err := m.SyncPartitions(ctx); err != nil {
		return nil, nil, err
	}
	image := m.Image()
	return image.Incoming(), image.Held(), nil
}

// BegunRestore is the result of BeginTopicRestore.
type BegunRestore struct {
	Topic *metadata.Topic
	// IsResumed is set if an earlier call has begun the same restore, and IsPublished if that restore
	// is waiting only for FinishRestore.
	IsResumed, IsPublished bool
}

// BeginTopicRestore reserves the name of a topic and chooses its brokers. It fails without a change
// if the name is taken or the disks lack the room. With validateOnly, it changes nothing.
func (m *Manager) BeginTopicRestore(
	ctx context.Context, spec *intake.Spec, validateOnly bool,
) (begun BegunRestore, _ error) {
	rooms := m.rooms(ctx)
	// A resumed restore does not wait for the store.
	var remoteErr error
	isTiered := metadata.EnablesRemote(spec.Configs[metadata.ConfigRemoteStorageEnable])
	if known, err := findRestore(m.Image(), spec); known.Topic == nil && err == nil && isTiered &&
		m.o.Remote.Open != nil {
		remoteErr = m.prepareRemote(ctx)
	}
	plan := func(image *metadata.Image) (commands []metadata.Command, err error) {
		if begun, err = findRestore(image, spec); begun.Topic != nil || err != nil {
			return nil, err
		}
		c, err := m.planTopicRestore(image, spec)
		if err != nil {
			return nil, err
		}
		_, result, err := metadata.Apply(image, c)
		if err != nil {
			return nil, err
		}
		begun.Topic = result.Topic
		config, err := result.Topic.EffectiveConfig(image.Defaults(), m.startupDefaults())
		err = cmp.Or(err, remoteErr, config.CheckRemote())
		if err = cmp.Or(err, checkRoom(result.Topic, spec, rooms)); err == nil {
			err = admitLevel(image, max(spec.Level, metadata.StatedLevel(spec.Defaults)))
		}
		return []metadata.Command{c}, err
	}
	err := m.changeIncoming(ctx, validateOnly, plan, nil)
	return begun, err
}

// admitLevel checks the feature level that the logs of a backup need.
func admitLevel(image *metadata.Image, level int) error {
	if level > metadata.FeatureLevel {
		return fmt.Errorf("%w: this server cannot restore a backup of feature level %d; upgrade it",
			intake.ErrInvalid, level)
	}
	f := metadata.Feature{Level: level, Description: "restoring a topic from this backup"}
	if err := image.Require(f); err != nil {
		return fmt.Errorf("%w: %w", metadata.ErrInvalidConfig, err)
	}
	return nil
}

// findRestore returns the unfinished restore that spec describes, if there is one. It fails if the
// topic's name is in use for anything else.
func findRestore(image *metadata.Image, spec *intake.Spec) (BegunRestore, error) {
	published := image.Topic(spec.Topic)
	switch t := cmp.Or(published, image.IncomingByName(spec.Topic)); {
	case t == nil:
		return BegunRestore{}, nil
	case t.Restore != nil && t.Restore.Backup == spec.Backup && t.Restore.Source == spec.Source:
		return BegunRestore{Topic: t, IsResumed: true, IsPublished: published != nil}, nil
	case published == nil:
		return BegunRestore{}, fmt.Errorf("%w: %s is being restored from backup %s; repeat that command "+
			"to resume it, or run chronos topic restore %[2]s --abort", metadata.ErrTopicExists, t.Name,
			t.Restore.Backup)
	default:
		return BegunRestore{}, fmt.Errorf("%w: %s; restore it under another name with --as, or delete "+
			"it with its records first. If a client has created it automatically, stop that client too",
			metadata.ErrTopicExists, t.Name)
	}
}

func (m *Manager) planTopicRestore(
	image *metadata.Image, spec *intake.Spec,
) (c metadata.Command, err error) {
	if metadata.IsReservedTopic(spec.Topic) {
		return c, fmt.Errorf("%w: %s is reserved for the server", metadata.ErrInvalidTopic, spec.Topic)
	}
	count := len(spec.PartitionBytes)
	if count < 1 || count > metadata.MaxPartitionsPerTopic {
		return c, fmt.Errorf("%w: %d; a topic has 1 to %d partitions", metadata.ErrInvalidPartitions,
			count, metadata.MaxPartitionsPerTopic)
	}
	begin := &metadata.BeginTopicRestore{
		Topic: metadata.CreateTopic{Name: spec.Topic, Configs: m.restoredConfigs(image, spec)},
		Restore: metadata.TopicRestore{
			Backup: spec.Backup, Source: spec.Source, TakenAt: spec.TakenAt,
			ReplicationFactor: topology.RestoredReplicationFactor(image, spec.ReplicationFactor),
		},
	}
	// Clients may remember any epoch that this cluster has given to a topic of the same name.
	begin.Restore.Epoch, err = topology.RestoredEpoch(image, 0)
	if err != nil {
		return c, err
	}
	begin.Restore.Epoch = max(begin.Restore.Epoch, spec.Epoch)
	if _, err := rand.Read(begin.Topic.ID[:]); err != nil {
		return c, fmt.Errorf("generate a topic ID: %w", err)
	}
	begin.Topic.Assignment = slices.Repeat([][]int32{{m.o.NodeID}}, count)
	if m.broker != nil {
		begin.Topic.Assignment, err = m.broker.View().PlaceIncoming(image, topology.PlacementRequest{
			Topic: begin.Topic.ID, Count: count, ReplicationFactor: begin.Restore.ReplicationFactor,
		})
	}
	err = cmp.Or(err, m.checkLimit(image, topicPlan{create: begin.Topic}))
	return metadata.Command{BeginTopicRestore: begin}, err
}

// keepingConfigs decide which records a topic keeps.
var keepingConfigs = []string{
	metadata.ConfigCleanupPolicy, metadata.ConfigRetentionMs, metadata.ConfigRetentionBytes,
	metadata.ConfigRetentionWaits,
}

// restoredConfigs returns the topic's own configs. They include the source's defaults of
// keepingConfigs where this server has others, which could delete what the source has kept.
func (m *Manager) restoredConfigs(image *metadata.Image, spec *intake.Spec) map[string]string {
	configs := map[string]string{}
	for _, name := range keepingConfigs {
		theirs, ours := spec.Defaults[name], cmp.Or(image.Defaults()[name], m.startupDefaults()[name])
		// As a topic's own config, a default of "false" would let its dead jobs expire.
		if theirs != "" && theirs != ours && theirs != "false" {
			configs[name] = theirs
		}
	}
	maps.Copy(configs, spec.Configs)
	delete(configs, metadata.ConfigRemoteTakeover) // That consent was about the source's objects.
	if name := metadata.ConfigRemoteStorageEnable; m.o.Remote.Open == nil &&
		metadata.EnablesRemote(configs[name]) {
		delete(configs, name)
	}
	return configs
}

func checkRoom(t *metadata.Topic, spec *intake.Spec, rooms map[int32]int64) error {
	const mib = 1 << 20
	needed := intake.NeededBytes(t, spec.PartitionBytes)
	for _, node := range slices.Sorted(maps.Keys(needed)) {
		if room, isKnown := rooms[node]; isKnown && room < needed[node] {
			return fmt.Errorf("%w: topic %s needs %d MiB on node %d, which has room for %d MiB; free "+
				"space there, or enlarge its disk", intake.ErrNoSpace, t.Name, (needed[node]+mib-1)/mib, node,
				max(room, 0)/mib)
		}
	}
	return nil
}

// changeIncoming commits the commands that plan returns, of which a single node takes at most one.
// It then calls onCommit, if not nil, before it publishes the new image.
func (m *Manager) changeIncoming(
	ctx context.Context, validateOnly bool, plan func(*metadata.Image) ([]metadata.Command, error),
	onCommit func(*metadata.Topic) error,
) error {
	if m.broker != nil {
		return m.changeCluster(ctx, validateOnly, plan)
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	commands, err := plan(m.store.Image())
	if err != nil || validateOnly || len(commands) == 0 {
		return err
	}
	r, err := m.propose(commands[0])
	if err != nil {
		return err
	}
	m.incoming.Follow(m.store.Image().Incoming())
	if onCommit != nil {
		err = onCommit(r.Topic)
	}
	m.image.Store(m.store.Image())
	return err
}

// PublishTopic makes an incoming topic visible to clients, with its deliveries held. It fails with
// topology.ErrIncomplete unless all partitions are complete, and succeeds for a published topic.
func (m *Manager) PublishTopic(ctx context.Context, name string, id metadata.TopicID) error {
	t, err := m.intake.Incoming(ctx, id)
	var reports map[int32]topology.RestoredFiles
	if err == nil {
		reports, err = m.intake.Survey(ctx, t)
	}
	unsurveyed := err // It is irrelevant if an earlier call has published the topic.
	return m.changeIncoming(ctx, false, func(image *metadata.Image) ([]metadata.Command, error) {
		switch known := cmp.Or(image.TopicByID(id), image.IncomingByID(id)); {
		case known == nil:
			return nil, fmt.Errorf("%w: another command has aborted it", intake.ErrGone)
		case known.Name != name:
			return nil, fmt.Errorf("%w: the topic ID is that of another topic", intake.ErrInvalid)
		case image.TopicByID(id) != nil:
			return nil, nil
		case unsurveyed != nil:
			return nil, unsurveyed
		case m.broker != nil:
			return topology.PlanPublication(image, t, reports)
		case len(reports[m.o.NodeID].Ends) < len(t.Partitions):
			return nil, fmt.Errorf("%w: partitions are missing", topology.ErrIncomplete)
		}
		return []metadata.Command{{PublishTopic: &metadata.PublishTopic{ID: id}}}, nil
	}, m.openRestored)
}

// openRestored recovers the partitions of a topic that a single node has published, as a start
// does. The caller holds admin.
func (m *Manager) openRestored(t *metadata.Topic) (offline error) {
	slots := slices.Repeat([]slot{{siblings: partition.NewSiblings()}}, len(t.Partitions))
	todo := make([]openTask, len(slots))
	for i := range slots {
		todo[i] = openTask{t, int32(i), &slots[i]}
	}
	m.openSlots(todo)
	linkSiblings(slots)
	var opened []*partition.Partition
	for _, s := range slots {
		switch {
		case s.isServed():
			opened = append(opened, s.partition)
		case s.needsReopen():
			defer m.reopener.request()
		default:
			offline = s.offline
		}
	}
	m.propagateAtStart(opened...)
	m.mu.Lock()
	m.mu.retired.register(t)
	m.mu.slots[t.ID] = slots
	m.mu.Unlock()
	for _, p := range opened {
		p.Start()
		m.takeOffline(p) // It may have failed while it had no slot.
	}
	return offline
}

// AbortTopicRestore deletes an incoming topic with its files, and returns it. It returns nil if no
// topic of that name is incoming.
func (m *Manager) AbortTopicRestore(ctx context.Context, name string) (t *metadata.Topic, _ error) {
	err := m.changeIncoming(ctx, false, func(image *metadata.Image) ([]metadata.Command, error) {
		if t = image.IncomingByName(name); t == nil {
			return nil, nil
		}
		return []metadata.Command{{AbortTopicRestore: &metadata.AbortTopicRestore{ID: t.ID}}}, nil
	}, nil)
	if err == nil && t != nil && m.broker == nil {
		err = m.purge(t)
	}
	return t, err
}

// HeldTopic returns a topic whose restore waits for FinishRestore, or nil if the topic is not held.
func (m *Manager) HeldTopic(ctx context.Context, name string) (*metadata.Topic, error) {
	incoming, held, err := m.UnfinishedTopicRestores(ctx)
	isNamed := func(t *metadata.Topic) bool { return t.Name == name }
	switch i := slices.IndexFunc(held, isNamed); {
	case err != nil:
		return nil, err
	case i >= 0:
		return held[i], nil
	case slices.ContainsFunc(incoming, isNamed):
		return nil, fmt.Errorf("%w: %s is not complete yet; wait for chronos topic restore, or repeat it "+
			"if it was interrupted", metadata.ErrTopicIncoming, name)
	case m.Image().Topic(name) == nil:
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, name)
	}
	return nil, nil
}

// finishTopicRestore is FinishRestore for the restore of one topic.
func (m *Manager) finishTopicRestore(
	ctx context.Context, o FinishOptions,
) (skipped []pending.Overdue, _ error) {
	t, err := m.HeldTopic(ctx, o.Topic)
	if t != nil && o.Skip {
		skipped, err = m.Overdue(t.Name).Skip(ctx, o.AsOf)
	}
	if t == nil || err != nil {
		return skipped, err
	}
	err = m.change(false, func(*metadata.Image) (metadata.Command, error) {
		return metadata.Command{FinishTopicRestore: &metadata.FinishTopicRestore{ID: t.ID}}, nil
	}, func(r metadata.Result) { m.configure(r.Topic) })
	if err == nil {
		m.o.Logger.Info("the restore of a topic is finished; its deliveries and retention resume",
			zap.String("topic", t.Name))
	}
	return skipped, err
}
