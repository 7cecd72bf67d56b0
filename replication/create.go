package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TopicSpec is a topic to create.
type TopicSpec struct {
	ID                metadata.TopicID // zero for a new one
	Name              string
	Partitions        int32 // -1 for the server's default
	ReplicationFactor int16 // -1 for the default: 3 in a cluster; one node has only 1
	Assignment        map[int32][]int32
	Configs           map[string]string
	Internal          bool
}

// CreatedTopic is what became of a topic that was to be made: Err says why there is none.
type CreatedTopic struct {
	Topic *metadata.Topic
	// Copies is how many replicas its partitions have in a cluster.
	Copies int
	Err    error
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
	return m.CreateTopicsContext(context.Background(), specs, validateOnly)
}

// CreateTopicsContext is CreateTopics whose wait for other brokers ends with ctx. The topics may be
// made all the same.
func (m *Manager) CreateTopicsContext(
	ctx context.Context, specs []TopicSpec, validateOnly bool,
) []CreatedTopic {
	made := make([]CreatedTopic, len(specs))
	if m.broker != nil {
		m.createInCluster(ctx, specs, validateOnly, made)
		return made
	}
	plans := m.planTopics(m.store.Image(), specs, made)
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

// createInCluster is CreateTopics for a broker.
func (m *Manager) createInCluster(
	ctx context.Context, specs []TopicSpec, validateOnly bool, made []CreatedTopic,
) {
	err := m.changeCluster(ctx, validateOnly,
		func(image *metadata.Image) (commands []metadata.Command, _ error) {
			clear(made)
			for _, p := range m.planTopics(image, specs, made) {
				commands = append(append(commands, p.before...), metadata.Command{CreateTopic: &p.create})
			}
			return commands, nil
		})
	for i, one := range made {
		switch {
		case one.Err != nil:
		case err != nil:
			made[i] = CreatedTopic{Err: err}
		case !validateOnly:
			warnIgnored(m, one.Topic.Name, one.Topic.Configs)
		}
	}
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
	before  []metadata.Command // make the replica groups that it needs
	first   int                // index of its first partition, if it is there already and grows
	folders int                // made of it so far
}

// planTopics checks topics, one as if those before it were there, and says in made what is wrong
// with each, or what it would be.
func (m *Manager) planTopics(
	image *metadata.Image, specs []TopicSpec, made []CreatedTopic,
) []topicPlan {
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
	plan.create = metadata.CreateTopic{Name: spec.Name, Internal: spec.Internal, Configs: spec.Configs}
	if plan.create.ID = spec.ID; spec.ID == (metadata.TopicID{}) {
		if _, err := rand.Read(plan.create.ID[:]); err != nil {
			return nil, plan, fmt.Errorf("choose a topic id: %w", err)
		}
	}
	if err := m.assign(image, spec, &plan); err != nil {
		return nil, plan, err
	}
	next, would, err := metadata.Apply(withGroups(image, plan.before),
		metadata.Command{CreateTopic: &plan.create})
	if err == nil {
		err = m.checkLimit(image, plan)
	}
	if err == nil {
		_, err = would.Topic.ConfigUnder(image.Defaults(), m.o.TopicDefaults)
	}
	if err == nil {
		made.Topic = would.Topic
	}
	if err == nil && m.broker != nil {
		made.Copies = len(next.ReplicaGroup(would.Topic.Partitions[0].Group).Members)
	}
	return next, plan, err
}

// checkLimit refuses topics that would bring the partitions of all topics above the limit. The
// server's own are not refused: there are few, and no consumer group works without them.
func (m *Manager) checkLimit(image *metadata.Image, plans ...topicPlan) error {
	more := 0
	for _, p := range plans {
		if !p.create.Internal {
			more += p.create.Partitions()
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

// withGroups returns an image with the replica groups that a placement has asked for.
func withGroups(image *metadata.Image, before []metadata.Command) *metadata.Image {
	for _, c := range before {
		image, _, _ = metadata.Apply(image, c) // If that fails, so does the topic.
	}
	return image
}

// assign chooses where each partition is.
func (m *Manager) assign(image *metadata.Image, spec TopicSpec, plan *topicPlan) (err error) {
	w := cluster.Wish{
		Topic: plan.create.ID, Count: int(spec.Partitions),
		Copies: int(spec.ReplicationFactor),
	}
	if w.Count == -1 {
		w.Count = int(m.o.NumPartitions)
	}
	switch {
	case len(spec.Assignment) > 0:
		if w.Lists, err = listsOf(spec); err != nil {
			return err
		}
	case w.Count < 1 || w.Count > metadata.MaxPartitionsPerTopic:
		return fmt.Errorf("%w: %d; ask for 1 to %d, or -1 for the default",
			metadata.ErrInvalidPartitions, w.Count, metadata.MaxPartitionsPerTopic)
	}
	if m.broker != nil {
		plan.create.Groups, plan.before, err = m.broker.Place(image, w)
		return err
	}
	if w.Copies != -1 && w.Copies != 1 {
		return fmt.Errorf("%w: %d; there is 1 node", metadata.ErrInvalidReplicationFactor, w.Copies)
	}
	for index, replicas := range w.Lists {
		if len(replicas) != 1 || replicas[0] != m.o.NodeID {
			return fmt.Errorf("%w: partition %d names nodes %v; the only node is %d",
				metadata.ErrInvalidReplicaAssignment, index, replicas, m.o.NodeID)
		}
		w.Count = index + 1
	}
	plan.create.Assignment = slices.Repeat([][]int32{{m.o.NodeID}}, w.Count)
	return nil
}

// listsOf returns the nodes that a spec names, by partition.
func listsOf(spec TopicSpec) ([][]int32, error) {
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
		out[index] = spec.Assignment[index]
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
