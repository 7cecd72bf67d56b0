package replication

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TopicSpec is a topic to create.
type TopicSpec struct {
	ID                metadata.TopicID // zero for a new one; the members of a group have the same
	Name              string
	Partitions        int32 // -1 for the server's default
	ReplicationFactor int16 // -1 for the default; on one node that is 1, and nothing else is possible
	Assignment        map[int32][]int32
	Configs           map[string]string
	Internal          bool
}

// CreatedTopic is what became of a topic that was to be made: Err says why there is none.
type CreatedTopic struct {
	Topic *metadata.Topic
	Err   error
}

// CreateTopic is CreateTopics for one topic.
func (m *Manager) CreateTopic(spec TopicSpec, validateOnly bool) (*metadata.Topic, error) {
	made := m.CreateTopics([]TopicSpec{spec}, validateOnly)[0]
	return made.Topic, made.Err
}

// CreateTopics makes topics, durable and open when it returns, at the cost of one: their folders
// are made durable together, and so are their commands. With validateOnly it says what would
// happen and changes nothing. What one of them is refused for does not touch the others; a want of
// space or of file handles leaves nothing of any of them, so that they can be made again.
func (m *Manager) CreateTopics(specs []TopicSpec, validateOnly bool) []CreatedTopic {
	made := make([]CreatedTopic, len(specs))
	plans := m.planTopics(specs, made)
	m.awaitExisting(specs, made)
	if validateOnly || len(plans) == 0 {
		return made
	}
	refuse := func(err error) {
		for _, p := range plans {
			made[p.at] = CreatedTopic{Err: err}
			if !errors.Is(err, metadata.ErrClosed) { // else a start may find the command, and need them
				m.removeFolders(p)
			}
		}
	}
	// The folders come first, durable: a topic whose folder is missing at a later start has been
	// tampered with, and is not quietly begun anew. A crash before the command leaves empty
	// folders. They have names that nobody else knows, so others may make topics meanwhile.
	if err := m.makeFolders(plans); err != nil {
		refuse(err)
		return made
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	commands := make([]metadata.Command, len(plans))
	for i := range plans {
		commands[i].CreateTopic = &plans[i].create
	}
	err := m.checkLimit(m.store.Image(), plans...) // Others may have made topics meanwhile.
	var results []metadata.Result
	if err == nil {
		results, err = m.proposeAll(commands)
	}
	if err != nil {
		refuse(err)
		return made
	}
	for i, r := range results {
		made[plans[i].at] = CreatedTopic{Topic: r.Topic, Err: r.Refused}
		if r.Refused != nil { // by what came since it was planned
			m.removeFolders(plans[i])
			continue
		}
		warnIgnored(m, r.Topic.Name, r.Topic.Configs)
		made[plans[i].at].Err = m.openCreated(r.Topic)
	}
	m.image.Store(m.store.Image())
	return made
}

// awaitExisting waits for topics that were refused because they exist, and that somebody else is
// still opening: who is told that a topic exists goes on to use it.
func (m *Manager) awaitExisting(specs []TopicSpec, made []CreatedTopic) {
	for i, spec := range specs {
		if errors.Is(made[i].Err, metadata.ErrTopicExists) && m.Image().Topic(spec.Name) == nil {
			m.admin.Lock()
			m.admin.Unlock() //nolint:staticcheck // Its holder shows what it has made before it lets go.
			return
		}
	}
}

// topicPlan is a topic that nothing speaks against.
type topicPlan struct {
	at      int // index of its spec
	create  metadata.CreateTopic
	first   int // index of its first partition, if it is there already and grows
	folders int // made of it so far
}

// planTopics checks topics, one as if those before it were there, and says in made what is wrong
// with each, or what it would be.
func (m *Manager) planTopics(specs []TopicSpec, made []CreatedTopic) []topicPlan {
	image := m.store.Image()
	plans := make([]topicPlan, 0, len(specs))
	for i, spec := range specs {
		next, plan, err := m.planTopic(image, spec, &made[i])
		if err != nil {
			made[i].Err = err
			continue
		}
		plan.at, image = i, next
		plans = append(plans, plan)
	}
	return plans
}

func (m *Manager) planTopic(
	image *metadata.Image, spec TopicSpec, made *CreatedTopic,
) (next *metadata.Image, plan topicPlan, err error) {
	assignment, err := m.assign(spec)
	if err != nil {
		return nil, plan, err
	}
	plan.create = metadata.CreateTopic{
		Name: spec.Name, Internal: spec.Internal, Assignment: assignment, Configs: spec.Configs,
	}
	if plan.create.ID = spec.ID; spec.ID == (metadata.TopicID{}) {
		if _, err := rand.Read(plan.create.ID[:]); err != nil {
			return nil, plan, fmt.Errorf("choose a topic id: %w", err)
		}
	}
	next, would, err := metadata.Apply(image, metadata.Command{CreateTopic: &plan.create})
	if err == nil {
		err = m.checkLimit(image, plan)
	}
	if err == nil {
		_, err = would.Topic.ConfigUnder(image.Defaults(), m.o.TopicDefaults)
	}
	if err == nil {
		made.Topic = would.Topic
	}
	return next, plan, err
}

// checkLimit refuses topics that would bring the partitions of all topics above the limit. The
// server's own are not refused: there are few, and no consumer group works without them.
func (m *Manager) checkLimit(image *metadata.Image, plans ...topicPlan) error {
	more := 0
	for _, p := range plans {
		if !p.create.Internal {
			more += len(p.create.Assignment)
		}
	}
	if has := image.Partitions(); more > 0 && has+more > m.o.PartitionsMax {
		return fmt.Errorf("%w: there are %d, and %d more are asked for; %d is the most that this server"+
			" takes: delete topics, or start it with a higher --max-partitions",
			ErrTooManyPartitions, has, more, m.o.PartitionsMax)
	}
	return nil
}

// openCreated puts the partitions of a new topic into service. The caller holds admin.
func (m *Manager) openCreated(t *metadata.Topic) error {
	siblings := partition.NewSiblings()
	slots, offline := m.openEmpty(t, 0, siblings)
	introduce(slots)
	m.mu.Lock()
	m.mu.retired.admit(t)
	m.mu.slots[t.ID] = slots
	m.mu.Unlock()
	return offline
}

// openEmpty opens the partitions of a topic from an index on, which were never used. One that lacks
// a moment's room is opened later, which is no error: the partition is there.
func (m *Manager) openEmpty(
	t *metadata.Topic, first int, siblings *partition.Siblings,
) (slots []slot, offline error) {
	// A leader's first epoch is the one it would have had if the topic had been there at its
	// start.
	slots = make([]slot, len(t.Partitions)-first)
	for i := range slots {
		slots[i] = m.openSlot(t, int32(first+i), partition.Spec{Siblings: siblings, Empty: true})
		switch reason := slots[i].offline; {
		case reason == nil:
		case partition.IsTransient(reason):
			defer m.reopener.want()
		case offline == nil:
			offline = reason
		}
	}
	return slots, offline
}

// assign chooses the replicas of each partition.
func (m *Manager) assign(spec TopicSpec) ([][]int32, error) {
	if len(spec.Assignment) > 0 {
		return m.assignAsTold(spec)
	}
	n := spec.Partitions
	if n == -1 {
		n = m.o.NumPartitions
	}
	if n < 1 || n > metadata.MaxPartitionsPerTopic {
		return nil, fmt.Errorf("%w: %d; ask for 1 to %d, or -1 for the default",
			metadata.ErrInvalidPartitions, n, metadata.MaxPartitionsPerTopic)
	}
	if spec.ReplicationFactor != -1 && spec.ReplicationFactor != 1 {
		return nil, fmt.Errorf("%w: %d; there is 1 node",
			metadata.ErrInvalidReplicationFactor, spec.ReplicationFactor)
	}
	out := make([][]int32, n)
	for i := range out {
		out[i] = []int32{m.o.NodeID}
	}
	return out, nil
}

func (m *Manager) assignAsTold(spec TopicSpec) ([][]int32, error) {
	refuse := func(format string, args ...any) ([][]int32, error) {
		return nil, fmt.Errorf("%w: %s",
			metadata.ErrInvalidReplicaAssignment, fmt.Sprintf(format, args...))
	}
	if spec.Partitions != -1 || spec.ReplicationFactor != -1 {
		return refuse("with an assignment, partitions and replication factor must both be -1")
	}
	out := make([][]int32, len(spec.Assignment))
	for _, index := range slices.Sorted(maps.Keys(spec.Assignment)) {
		if index < 0 || int(index) >= len(out) {
			return refuse("partitions must be numbered from 0 without a gap, found %d", index)
		}
		replicas := spec.Assignment[index]
		if len(replicas) != 1 || replicas[0] != m.o.NodeID {
			return refuse("partition %d names nodes %v; the only node is %d", index, replicas, m.o.NodeID)
		}
		out[index] = slices.Clone(replicas)
	}
	return out, nil
}

// makeFolders makes the folders of all partitions, durably.
func (m *Manager) makeFolders(plans []topicPlan) error {
	for i := range plans {
		p := &plans[i]
		for p.folders < len(p.create.Assignment) {
			dir := m.partitionDir(p.create.ID, int32(p.first+p.folders))
			if err := m.o.FS.MkdirAll(dir, 0o755); err != nil {
				return fmt.Errorf("%w: make %s: %w", partition.ErrStorage, dir, err)
			}
			p.folders++
		}
	}
	dir := m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)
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

// removeFolders removes the empty folders of a topic that is not made. Those that stay do no harm:
// the next start removes them.
func (m *Manager) removeFolders(p topicPlan) {
	for i := range p.folders {
		dir := m.partitionDir(p.create.ID, int32(p.first+i))
		if err := m.o.FS.Remove(dir); err != nil {
			m.o.Logger.Warn("the folder of a topic that was not made remains until the next start",
				zap.String("folder", dir), zap.Error(err))
			return
		}
	}
}
