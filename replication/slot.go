package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// slot is a place for a partition. offline is the reason why it is not served; then partition is
// nil if it could not be opened, and else waits to be closed.
type slot struct {
	partition *partition.Partition
	offline   *partition.OfflineError
	siblings  *partition.Siblings // of the topic, for a partition that comes back
	// member replicates it. In a cluster, a slot that has nothing is that of another broker's
	// partition.
	member *cluster.Member
}

func (s slot) isServed() bool { return s.partition != nil && s.offline == nil }

// isMissing says that the partition was not opened for a reason that may have passed.
func (s slot) isMissing() bool {
	return s.partition == nil && s.offline != nil && partition.IsTransient(s.offline)
}

// introduce tells the partitions of a topic, which are in these slots, of each other.
func introduce(slots []slot) { introduceTo(slots[0].siblings, slots) }

func introduceTo(siblings *partition.Siblings, slots []slot) {
	parts := make([]*partition.Partition, len(slots))
	var missing *partition.OfflineError
	for i, s := range slots {
		parts[i] = s.partition
		if s.isMissing() {
			missing = s.offline
		}
	}
	siblings.Set(parts, missing)
}

// opening is a partition that is to be opened, into a slot that has its siblings and its member.
type opening struct {
	topic *metadata.Topic
	index int32
	slot  *slot
}

func (m *Manager) dirOf(o opening) string {
	dir := m.partitionDir(o.topic.ID, o.index)
	if o.slot.member == nil {
		return dir
	}
	return datadir.Renewed(dir, o.slot.member.Renewal())
}

// openSlot is openInto for a single node.
func (m *Manager) openSlot(t *metadata.Topic, index int32, spec partition.Spec) slot {
	s := slot{siblings: spec.Siblings}
	m.openInto(opening{t, index, &s}, spec)
	return s
}

// openInto opens a partition of a topic. Of spec it fills in what the metadata and the slot say.
func (m *Manager) openInto(o opening, spec partition.Spec) {
	t, s := o.topic, o.slot
	spec.Topic, spec.Index, spec.Meta = t.Name, o.index, t.Partitions[o.index]
	if spec.Dir, spec.Siblings = m.dirOf(o), s.siblings; s.member != nil {
		spec.Group = s.member
	}
	var err error
	if !spec.Empty {
		spec.Empty, err = m.lookIntoFolder(spec.Dir)
	}
	if err == nil {
		spec.Config = m.configOf(t)
		s.partition, err = partition.Open(m.node, spec)
	}
	if err != nil {
		m.lack(o, err)
	} else if s.member != nil {
		s.member.Add(s.partition)
	}
}

// lack notes why a partition could not be opened.
func (m *Manager) lack(o opening, err error) {
	name := fmt.Sprintf("%s-%d", o.topic.Name, o.index)
	if o.slot.member != nil && log.IsReadError(err) && m.hasBadSector(m.dirOf(o)) {
		// Its group must not wait any longer. It repairs or rebuilds the replica.
		err = fmt.Errorf("%w: reads keep failing: %w", log.ErrCorrupt, err)
	}
	if !partition.IsTransient(err) { // of the others whoever tries them again tells, once for all
		m.o.Logger.Error("partition is offline", zap.String("partition", name), zap.Error(err))
	}
	o.slot.offline = &partition.OfflineError{Partition: name, Err: err}
	if o.slot.member != nil {
		o.slot.member.Lack(o.topic.Partitions[o.index].Number, m.dirOf(o), damageOf(o.slot.offline))
	}
}

// lookIntoFolder says whether a partition's folder is empty: then it was never used. Folders are
// made before the topic is, so a missing one was taken away by somebody.
func (m *Manager) lookIntoFolder(dir string) (empty bool, err error) {
	names, err := m.o.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("its folder %s is missing; restore it, or delete the topic: %w", dir, err)
	}
	return err == nil && len(names) == 0, err
}

func (m *Manager) partitionDir(id metadata.TopicID, index int32) string {
	return m.o.FS.PathJoin(m.o.DataDir, datadir.Topics, datadir.PartitionFolder(id, index))
}

// Partition finds a partition of a topic: ErrUnknownPartition, *OfflineError, or ErrNotLeader
// for one of other brokers.
func (m *Manager) Partition(id metadata.TopicID, index int32) (*partition.Partition, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	slots := m.mu.slots[id]
	if index < 0 || int(index) >= len(slots) {
		return nil, fmt.Errorf("%w: topic %s has no partition %d here",
			partition.ErrUnknownPartition, id, index)
	}
	if slots[index].offline != nil {
		return nil, slots[index].offline
	}
	if slots[index].partition == nil {
		return nil, fmt.Errorf("%w: other brokers have partition %d of topic %s; ask for its leader",
			partition.ErrNotLeader, index, id)
	}
	return slots[index].partition, nil
}

// partitions returns all that are in service.
func (m *Manager) partitions() []*partition.Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var all []*partition.Partition
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.isServed() {
				all = append(all, s.partition)
			}
		}
	}
	return all
}

// partitionsOf returns the partitions of a topic that are in service.
func (m *Manager) partitionsOf(t *metadata.Topic) []*partition.Partition {
	all := make([]*partition.Partition, 0, len(t.Partitions))
	for i := range t.Partitions {
		if p, err := m.Partition(t.ID, int32(i)); err == nil {
			all = append(all, p)
		}
	}
	return all
}

// siblingsOf returns what a topic's partitions share; nil for one that is not there.
func (m *Manager) siblingsOf(id metadata.TopicID) *partition.Siblings {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if slots := m.mu.slots[id]; len(slots) > 0 {
		return slots[0].siblings
	}
	return nil
}
