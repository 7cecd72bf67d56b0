package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TopicSpec is a topic to create.
type TopicSpec struct {
	ID                metadata.TopicID // zero to generate an ID
	Name              string
	Partitions        int32 // -1 for the server's default
	ReplicationFactor int16 // -1 for the default: 3 in a cluster, else 1
	Assignment        map[int32][]int32
	Configs           map[string]string
	Internal          bool
	Creator           string // the principal to whose limit the partitions count; may be empty

	remoteErr error // see prepareSpecs
}

// CreatedTopic is the result of creating one topic.
type CreatedTopic struct {
	Topic *metadata.Topic
	// ReplicationFactor is the number of replicas of each partition. It is set only in a cluster.
	ReplicationFactor int
	Err               error
}

// CreateTopic creates one topic. See CreateTopics.
func (m *Manager) CreateTopic(spec TopicSpec, validateOnly bool) (*metadata.Topic, error) {
	created := m.CreateTopics([]TopicSpec{spec}, validateOnly)[0]
	return created.Topic, created.Err
}

// CreateTopics creates topics, which are durable and open when it returns. All topics share one
// sync of the topics directory and one metadata commit. With validateOnly, it returns the results
// without changing anything.
//
// The rejection of one topic does not affect the others. If disk space or file descriptors run out,
// no topic is created, and the call can be retried.
func (m *Manager) CreateTopics(specs []TopicSpec, validateOnly bool) []CreatedTopic {
	return m.CreateTopicsContext(context.Background(), specs, validateOnly)
}

// CreateTopicsContext is like CreateTopics, but stops waiting for other brokers when ctx ends. The
// topics may still be created.
func (m *Manager) CreateTopicsContext(
	ctx context.Context, specs []TopicSpec, validateOnly bool,
) []CreatedTopic {
	specs = m.prepareSpecs(ctx, specs, validateOnly)
	created := make([]CreatedTopic, len(specs))
	if m.broker != nil {
		m.createInCluster(ctx, specs, validateOnly, created)
		return created
	}
	plans := m.planTopics(m.store.Image(), specs, created)
	m.awaitExisting(specs, created)
	if validateOnly || len(plans) == 0 {
		return created
	}
	reject := func(err error) {
		for _, p := range plans {
			created[p.specIndex] = CreatedTopic{Err: err}
			// After ErrClosed the command may be on disk, and the next start would need the directories.
			if !errors.Is(err, metadata.ErrClosed) {
				m.removeDirs(p)
			}
		}
	}
	// Make the directories durable first, because a start may take a missing one for data loss.
	// A crash before the command leaves only empty directories. Their names contain the new topic ID,
	// so this step needs no lock.
	if err := m.makeDirs(plans); err != nil {
		reject(err)
		return created
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	commands := make([]metadata.Command, len(plans))
	for i := range plans {
		commands[i].CreateTopic = &plans[i].create
	}
	err := m.checkLimit(m.store.Image(), plans...) // Topics may have been created meanwhile.
	var results []metadata.Result
	if err == nil {
		results, err = m.proposeAll(commands)
	}
	if err != nil {
		reject(err)
		return created
	}
	for i, r := range results {
		created[plans[i].specIndex] = CreatedTopic{Topic: r.Topic, Err: r.Rejected}
		if r.Rejected != nil { // A concurrent change has invalidated the plan.
			m.removeDirs(plans[i])
			continue
		}
		warnIgnored(m, r.Topic.Name, r.Topic.Configs)
		created[plans[i].specIndex].Err = m.openCreated(r.Topic)
	}
	m.image.Store(m.store.Image())
	return created
}

// createInCluster implements CreateTopics on a broker.
func (m *Manager) createInCluster(
	ctx context.Context, specs []TopicSpec, validateOnly bool, created []CreatedTopic,
) {
	err := m.changeCluster(ctx, validateOnly,
		func(image *metadata.Image) (commands []metadata.Command, _ error) {
			clear(created)
			for _, p := range m.planTopics(image, specs, created) {
				commands = append(append(commands, p.before...), metadata.Command{CreateTopic: &p.create})
			}
			return commands, nil
		})
	for i, one := range created {
		switch {
		case one.Err != nil:
		case err != nil:
			created[i] = CreatedTopic{Err: err}
		case !validateOnly:
			warnIgnored(m, one.Topic.Name, one.Topic.Configs)
		}
	}
}

// awaitExisting waits for topics that were rejected as existing, but that another request is still
// opening. A client that is told that a topic exists expects to be able to use it.
func (m *Manager) awaitExisting(specs []TopicSpec, created []CreatedTopic) {
	for i, spec := range specs {
		if errors.Is(created[i].Err, metadata.ErrTopicExists) && m.Image().Topic(spec.Name) == nil {
			m.admin.Lock()
			m.admin.Unlock() //nolint:staticcheck // The holder publishes its topics before it unlocks.
			return
		}
	}
}

// topicPlan is a validated plan to create or grow a topic.
type topicPlan struct {
	specIndex int // index of its spec
	create    metadata.CreateTopic
	before    []metadata.Command // commands that create the topic's Raft groups
	first     int                // index of the first new partition
	dirs      int                // number of directories created so far
}

// planTopics validates each topic as if the preceding ones already existed. It stores each topic's
// error or expected result in created.
func (m *Manager) planTopics(
	image *metadata.Image, specs []TopicSpec, created []CreatedTopic,
) []topicPlan {
	plans, before := make([]topicPlan, 0, len(specs)), image
	for i, spec := range specs {
		next, plan, err := m.planTopic(image, spec, &created[i])
		if errors.Is(err, ErrTooManyPartitions) { // The preceding topics are requested too.
			err = cmp.Or(m.checkLimit(before, append(plans, plan)...), err)
		}
		if err != nil {
			created[i].Err = err
			continue
		}
		plan.specIndex, image = i, next
		plans = append(plans, plan)
	}
	return plans
}

func (m *Manager) planTopic(
	image *metadata.Image, spec TopicSpec, created *CreatedTopic,
) (next *metadata.Image, plan topicPlan, err error) {
	plan.create = metadata.CreateTopic{Name: spec.Name, Internal: spec.Internal, Configs: spec.Configs}
	plan.create.Creator = creatorIn(image, spec.Creator)
	plan.create.ID = spec.ID
	if spec.ID == (metadata.TopicID{}) {
		if _, err := rand.Read(plan.create.ID[:]); err != nil {
			return nil, plan, fmt.Errorf("generate a topic ID: %w", err)
		}
	}
	if err := m.assign(image, spec, &plan); err != nil {
		return nil, plan, err
	}
	next, result, err := metadata.Apply(withGroups(image, plan.before),
		metadata.Command{CreateTopic: &plan.create})
	if err == nil {
		err = m.checkLimit(image, plan)
	}
	if err == nil {
		c, configErr := result.Topic.EffectiveConfig(image.Defaults(), m.startupDefaults())
		err = cmp.Or(configErr, spec.remoteErr, c.CheckRemote(), result.Topic.CheckJobs(&c),
			result.Topic.CheckRuns(&c, nil), metadata.CheckNewConfigs(nil, result.Topic.Configs))
	}
	if err == nil {
		created.Topic = result.Topic
	}
	if err == nil && m.broker != nil {
		created.ReplicationFactor = len(next.ReplicaGroup(result.Topic.Partitions[0].Group).Members)
	}
	return next, plan, err
}

// checkLimit rejects plans that would raise the total number of partitions, or those of a user,
// above the limit. Internal topics are exempt, because they are few and consumer groups depend on
// them.
func (m *Manager) checkLimit(image *metadata.Image, plans ...topicPlan) error {
	more := 0
	for _, p := range plans {
		if !p.create.Internal {
			more += p.create.Partitions()
		}
	}
	if has := image.Partitions(); more > 0 && has+more > m.o.PartitionsMax {
		return fmt.Errorf("%w: %d exist and %d more were requested, but the limit is %d; delete "+
			"topics, or start the server with a higher --max-partitions",
			ErrTooManyPartitions, has, more, m.o.PartitionsMax)
	}
	return m.checkUserLimits(image, plans)
}

// openCreated puts the partitions of a new topic into service. The caller holds admin.
func (m *Manager) openCreated(t *metadata.Topic) error {
	siblings := partition.NewSiblings()
	slots, offline := m.openEmpty(t, 0, siblings)
	linkSiblings(slots)
	m.mu.Lock()
	m.mu.retired.register(t)
	m.mu.slots[t.ID] = slots
	m.mu.Unlock()
	return offline
}

// openEmpty opens the new partitions of a topic, starting at index first. A transient failure is
// not returned as an error, because the partition exists and the reopener opens it later.
func (m *Manager) openEmpty(
	t *metadata.Topic, first int, siblings *partition.Siblings,
) (slots []slot, offline error) {
	// A new partition starts in the leader epoch that it would have if it had existed when the node
	// started.
	slots = make([]slot, len(t.Partitions)-first)
	for i := range slots {
		slots[i] = m.openSlot(t, int32(first+i), partition.Spec{Siblings: siblings, Empty: true})
		switch reason := slots[i].offline; {
		case reason == nil:
		case partition.IsTransient(reason):
			defer m.reopener.request()
		case offline == nil:
			offline = reason
		}
	}
	return slots, offline
}

// withGroups returns image with the Raft groups that the commands in before create.
func withGroups(image *metadata.Image, before []metadata.Command) *metadata.Image {
	for _, c := range before {
		image, _, _ = metadata.Apply(image, c) // On failure, the topic's own command fails too.
	}
	return image
}

// assign chooses the replicas of each partition.
func (m *Manager) assign(image *metadata.Image, spec TopicSpec, plan *topicPlan) (err error) {
	w := topology.PlacementRequest{
		Topic: plan.create.ID, Count: int(spec.Partitions),
		ReplicationFactor: int(spec.ReplicationFactor),
	}
	if w.Count == -1 {
		w.Count = int(m.o.NumPartitions)
	}
	switch {
	case len(spec.Assignment) > 0:
		w.Assignment, err = assignmentOf(spec)
		if err != nil {
			return err
		}
	case w.Count < 1 || w.Count > metadata.MaxPartitionsPerTopic:
		return fmt.Errorf("%w: %d; ask for 1 to %d, or -1 for the default",
			metadata.ErrInvalidPartitions, w.Count, metadata.MaxPartitionsPerTopic)
	}
	if m.broker != nil {
		plan.create.Groups, plan.before, err = m.broker.View().Place(image, w)
		return err
	}
	if w.ReplicationFactor != -1 && w.ReplicationFactor != 1 {
		return fmt.Errorf("%w: %d; there is 1 node", metadata.ErrInvalidReplicationFactor,
			w.ReplicationFactor)
	}
	for index, replicas := range w.Assignment {
		if len(replicas) != 1 || replicas[0] != m.o.NodeID {
			return fmt.Errorf("%w: partition %d names nodes %v; the only node is %d",
				metadata.ErrInvalidReplicaAssignment, index, replicas, m.o.NodeID)
		}
		w.Count = index + 1
	}
	plan.create.Assignment = slices.Repeat([][]int32{{m.o.NodeID}}, w.Count)
	return nil
}

// assignmentOf validates the manual assignment of spec, and returns the node IDs for each
// partition.
func assignmentOf(spec TopicSpec) ([][]int32, error) {
	reject := func(format string, args ...any) ([][]int32, error) {
		return nil, fmt.Errorf("%w: %s",
			metadata.ErrInvalidReplicaAssignment, fmt.Sprintf(format, args...))
	}
	if spec.Partitions != -1 || spec.ReplicationFactor != -1 {
		return reject("with an assignment, partitions and replication factor must both be -1")
	}
	out := make([][]int32, len(spec.Assignment))
	for _, index := range slices.Sorted(maps.Keys(spec.Assignment)) {
		if index < 0 || int(index) >= len(out) {
			return reject("partitions must be numbered from 0 without a gap, found %d", index)
		}
		out[index] = spec.Assignment[index]
	}
	return out, nil
}

// unsyncedDirsMax bounds the new directories whose own blocks a process leaves in the page cache.
// The kernel writes them back all at once, and the syncs of producers wait for that.
const unsyncedDirsMax = 4096

// makeDirs durably creates the directories of all planned partitions.
func (m *Manager) makeDirs(plans []topicPlan) error {
	toSync := []string{m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)}
	for i := range plans {
		p := &plans[i]
		for p.dirs < len(p.create.Assignment) {
			dir := m.partitionDir(p.create.ID, int32(p.first+p.dirs))
			if p.first > 0 { // The metadata may have lost this partition to --accept-loss.
				if names, _ := m.o.FS.List(dir); len(names) > 0 {
					return fmt.Errorf("%w: %s has files; move it away", partition.ErrStorage, dir)
				}
			}
			if err := m.o.FS.MkdirAll(dir, 0o755); err != nil {
				return fmt.Errorf("%w: make %s: %w", partition.ErrStorage, dir, err)
			}
			p.dirs++
			if m.dirsMade.Add(1) > unsyncedDirsMax {
				toSync = append(toSync, dir)
			}
		}
	}
	errs := make([]error, len(toSync))
	m.inParallel(len(toSync), openParallelMax, func(i int) { errs[i] = m.syncDir(toSync[i]) })
	return cmp.Or(errs...)
}

// syncDir stops the node if the sync fails for another reason than a shortage.
func (m *Manager) syncDir(dir string) error {
	err := m.o.FS.SyncDir(dir)
	if vfs.IsShortage(err) {
		return fmt.Errorf("%w: sync %s: %w", partition.ErrStorage, dir, err)
	}
	if err != nil {
		m.fail(err)
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// removeDirs removes the empty directories of a failed plan. Leftovers are harmless.
func (m *Manager) removeDirs(p topicPlan) {
	for i := range p.dirs {
		dir := m.partitionDir(p.create.ID, int32(p.first+i))
		if err := m.o.FS.Remove(dir); err != nil {
			m.o.Logger.Warn("cannot remove the directory of a topic that was not created",
				zap.String("folder", dir), zap.Error(err))
			return
		}
	}
}
