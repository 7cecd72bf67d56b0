package metadata

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// MaxPartitionsPerTopic bounds one CreateTopics entry; a request beyond it is refused.
const MaxPartitionsPerTopic = 10_000

// Apply returns the image after a command, and the command's result. It depends only on its
// arguments. On an error the image is unchanged. Errors are deterministic too, so every replay
// rejects the same commands.
func Apply(m *Image, c Command) (*Image, Result, error) {
	switch {
	case c.FormatCluster != nil:
		return applyFormat(m, *c.FormatCluster)
	case c.CreateTopic != nil:
		return applyCreate(m, *c.CreateTopic)
	case c.AddPartitions != nil:
		return applyAdd(m, *c.AddPartitions)
	case c.DeleteTopic != nil:
		return applyDelete(m, *c.DeleteTopic)
	case c.PurgedTopic != nil:
		return applyPurged(m, *c.PurgedTopic)
	case c.SetConfigs != nil:
		return applyConfigs(m, *c.SetConfigs)
	case c.SetDefaults != nil:
		return applyDefaults(m, *c.SetDefaults)
	case c.SetGroupConfigs != nil:
		return applyGroupConfigs(m, *c.SetGroupConfigs)
	case c.SetBrokerConfigs != nil:
		return applyBrokerConfigs(m, *c.SetBrokerConfigs)
	case c.SetQuotas != nil:
		return applyQuotas(m, *c.SetQuotas)
	case c.SetCredentials != nil:
		return applyCredentials(m, *c.SetCredentials)
	case c.ChangeACLs != nil:
		return applyACLs(m, *c.ChangeACLs)
	case c.FinishRestore != nil:
		return applyFinishRestore(m)
	case c.ForgetArea != nil:
		return applyForgetArea(m, *c.ForgetArea)
	case c.restoresTopic():
		return applyTopicRestore(m, &c)
	case c.RaiseEpochs != nil:
		return applyRaise(m, *c.RaiseEpochs)
	case c.AllocateProducerIDs != nil:
		return applyAllocateProducerIDs(m, *c.AllocateProducerIDs)
	default:
		return applyClusterCommand(m, c)
	}
}

// applyClusterCommand applies the commands that only a cluster has.
func applyClusterCommand(m *Image, c Command) (*Image, Result, error) {
	switch {
	case c.Bootstrap != nil:
		return applyBootstrap(m, *c.Bootstrap)
	case c.Proposal != nil:
		return applyProposal(m, *c.Proposal)
	case c.SetBroker != nil:
		return applyBroker(m, *c.SetBroker)
	case c.SetReplicaGroups != nil:
		return applyReplicaGroups(m, *c.SetReplicaGroups)
	case c.RaiseLevel != nil:
		return applyRaiseLevel(m, *c.RaiseLevel)
	case c.SetOperation != nil:
		return applyOperation(m, *c.SetOperation)
	case c.Seal != nil:
		return applySeal(m, *c.Seal)
	case c.Unseal != nil:
		return applyUnseal(m, *c.Unseal)
	case c.Regroup != nil:
		return applyRegroup(m, *c.Regroup)
	case c.DeleteReplicaGroups != nil:
		return applyDeleteReplicaGroups(m, *c.DeleteReplicaGroups)
	case c.SetDrained != nil:
		return applyDrained(m, *c.SetDrained)
	case c.RemoveBrokers != nil:
		return applyRemoveBrokers(m, *c.RemoveBrokers)
	case c.Recover != nil:
		return applyRecover(m, *c.Recover)
	default:
		return m, Result{}, fmt.Errorf("%w: unknown command type", ErrCorruptCommand)
	}
}

func applyFormat(m *Image, c FormatCluster) (*Image, Result, error) {
	if m.clusterID != "" {
		return m, Result{}, fmt.Errorf("the cluster is formatted already, as %s", m.clusterID)
	}
	next := m.clone()
	next.clusterID, next.node = c.ClusterID, c.Node
	return next, Result{}, nil
}

// checkCreate validates a new topic by the rules of Kafka's CreateTopics.
func checkCreate(m *Image, c CreateTopic) error {
	if err := ValidTopicName(c.Name); err != nil {
		return err
	}
	if m.Topic(c.Name) != nil {
		return fmt.Errorf("%w: %s", ErrTopicExists, c.Name)
	}
	if err := m.checkNotIncoming(c.Name); err != nil {
		return err
	}
	if other := m.byCollision.get(collisionKey(c.Name)); other != "" {
		return fmt.Errorf("%w: %s collides with topic %s: they differ only in '.' and '_'",
			ErrInvalidTopic, c.Name, other)
	}
	if c.Partitions() == 0 || c.Partitions() > MaxPartitionsPerTopic {
		return fmt.Errorf("%w: %d; a topic has 1 to %d partitions",
			ErrInvalidPartitions, c.Partitions(), MaxPartitionsPerTopic)
	}
	return m.checkReplicas(0, c.Assignment, c.Groups)
}

// checkReplicas rejects new partitions that have no replica. from is the index of the first new
// partition.
func (m *Image) checkReplicas(from int, assignment [][]int32, groups []ReplicaGroupID) error {
	for i, replicas := range assignment {
		if len(replicas) == 0 {
			return fmt.Errorf("%w: partition %d has no replica", ErrInvalidReplicaAssignment, from+i)
		}
	}
	return m.checkGroups(groups)
}

func applyCreate(m *Image, c CreateTopic) (*Image, Result, error) {
	if err := checkCreate(m, c); err != nil {
		return m, Result{}, err
	}
	config, err := ParseConfigs(c.Configs)
	if err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	t := &Topic{
		Name: c.Name, ID: c.ID, Internal: c.Internal,
		Configs: canonical(ConfigDefsFor(c.Configs), c.Configs), Config: config,
	}
	if err := next.switchRemote(&Topic{}, t); err != nil {
		return m, Result{}, err
	}
	next.extend(t, c.Assignment, c.Groups)
	t.addCreator(c.Creator, c.Partitions())
	next.put(t)
	return next, Result{Topic: t}, nil
}

// extend appends partitions to t, which must not be shared with another image yet.
func (m *Image) extend(t *Topic, assignment [][]int32, groups []ReplicaGroupID) {
	for _, id := range groups {
		t.Partitions = append(t.Partitions, PartitionMeta{Number: m.nextPartition, Group: id})
		m.nextPartition++
	}
	m.countInGroups(t.Partitions[len(t.Partitions)-len(groups):], 1)
	for _, replicas := range assignment {
		t.Partitions = append(t.Partitions, PartitionMeta{
			Number:   m.nextPartition,
			Leader:   replicas[0],
			Replicas: slices.Clone(replicas),
			ISR:      slices.Clone(replicas),
		})
		m.nextPartition++
	}
}

func applyAdd(m *Image, c AddPartitions) (*Image, Result, error) {
	old := m.TopicByID(c.ID)
	if old == nil {
		return m, Result{}, fmt.Errorf("%w: %s", ErrUnknownTopicID, c.ID)
	}
	has, wanted := len(old.Partitions), int(c.From)+len(c.Assignment)+len(c.Groups)
	if has != int(c.From) || wanted == has || wanted > MaxPartitionsPerTopic {
		return m, Result{}, fmt.Errorf("%w: topic %s has %d, and cannot have %d; the maximum is %d",
			ErrInvalidPartitions, old.Name, has, wanted, MaxPartitionsPerTopic)
	}
	if err := m.checkReplicas(has, c.Assignment, c.Groups); err != nil {
		return m, Result{}, err
	}
	t, next := *old, m.clone()
	t.Partitions = slices.Clone(old.Partitions)
	next.extend(&t, c.Assignment, c.Groups)
	t.addCreator(c.Creator, wanted-has)
	next.put(&t)
	return next, Result{Topic: &t}, nil
}

func applyDelete(m *Image, c DeleteTopic) (*Image, Result, error) {
	t := m.TopicByID(c.ID)
	if t == nil {
		return m, Result{}, fmt.Errorf("%w: %s", ErrUnknownTopicID, c.ID)
	}
	next := m.clone()
	next.remove(t)
	next.retireArea(t)
	next.deleted = m.deleted.with(t.ID, t)
	return next, Result{Topic: t}, nil
}

func applyPurged(m *Image, c PurgedTopic) (*Image, Result, error) {
	next := m.clone()
	next.deleted = m.deleted.without(c.ID)
	return next, Result{}, nil
}

func applyConfigs(m *Image, c SetConfigs) (*Image, Result, error) {
	old := m.TopicByID(c.ID)
	if old == nil {
		return m, Result{}, fmt.Errorf("%w: %s", ErrUnknownTopicID, c.ID)
	}
	configs := withChanges(old.Configs, c.Set)
	parsed, err := ParseConfigs(configs)
	if err != nil {
		return m, Result{}, err
	}
	t := *old
	t.Configs, t.Config = canonical(ConfigDefsFor(configs), configs), parsed
	next := m.clone()
	if err := next.switchRemote(old, &t); err != nil {
		return m, Result{}, err
	}
	if c.RemoteOwner != "" && !old.Config.Remote.IsEnabled {
		t.RemoteOwner = c.RemoteOwner
	}
	next.put(&t)
	return next, Result{Topic: &t}, nil
}

func applyDefaults(m *Image, c SetDefaults) (*Image, Result, error) {
	defaults := withChanges(m.defaults, c.Set)
	if err := CheckDefaults(defaults); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.defaults = canonical(ConfigDefs, defaults)
	return next, Result{}, nil
}

func applyRaise(m *Image, c RaiseEpochs) (*Image, Result, error) {
	next := m.clone()
	next.starts++
	for old := range m.EachTopic() {
		t := *old
		t.Partitions = slices.Clone(old.Partitions)
		for i := range t.Partitions {
			if t.Partitions[i].Leader == c.Node {
				t.Partitions[i].LeaderEpoch++
			}
		}
		next.put(&t)
	}
	return next, Result{}, nil
}

func applyAllocateProducerIDs(m *Image, c AllocateProducerIDs) (*Image, Result, error) {
	if c.Count <= 0 {
		return m, Result{}, fmt.Errorf("cannot allocate a block of %d producer IDs", c.Count)
	}
	next := m.clone()
	next.nextProducerID += batch.ProducerID(c.Count)
	return next, Result{FirstID: m.nextProducerID, EndID: next.nextProducerID}, nil
}
