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

// slot holds the local state of one partition. If offline is set, the partition is not served. The
// partition field is then nil if opening failed, and otherwise still has to be closed.
type slot struct {
	partition *partition.Partition
	offline   *partition.OfflineError
	siblings  *partition.Siblings // shared state of the topic, kept for reopening
	// member is the Raft group member that replicates the partition. In a cluster, an empty slot means
	// that this broker has no replica.
	member *cluster.Member
	// incarnation is the suffix of the replica's directory, or 0.
	incarnation metadata.DiskIncarnation
}

func (s slot) isServed() bool { return s.partition != nil && s.offline == nil }

// needsReopen reports whether the partition failed to open with a transient error.
func (s slot) needsReopen() bool {
	return s.partition == nil && s.offline != nil && partition.IsTransient(s.offline)
}

// linkSiblings registers all partitions of a topic in their shared Siblings, so that they can look
// up record IDs in each other.
func linkSiblings(slots []slot) { linkSiblingsTo(slots[0].siblings, slots) }

func linkSiblingsTo(siblings *partition.Siblings, slots []slot) {
	parts := make([]*partition.Partition, len(slots))
	for i, s := range slots {
		parts[i] = s.partition
	}
	siblings.Set(parts)
}

// openTask identifies a partition to open. The siblings and member of its slot are already set.
type openTask struct {
	topic *metadata.Topic
	index int32
	slot  *slot
}

func (m *Manager) dirOf(o openTask) string {
	return datadir.WithIncarnation(m.partitionDir(o.topic.ID, o.index), o.slot.incarnation)
}

// openSlot opens a partition on a single node, and returns its slot.
func (m *Manager) openSlot(t *metadata.Topic, index int32, spec partition.Spec) slot {
	s := slot{siblings: spec.Siblings}
	m.openInto(openTask{t, index, &s}, spec)
	return s
}

// openInto opens a partition into its slot. It completes spec from the metadata and the slot.
func (m *Manager) openInto(o openTask, spec partition.Spec) {
	t, s := o.topic, o.slot
	spec.Topic, spec.Index, spec.Meta = t.Name, o.index, t.Partitions[o.index]
	spec.Dir, spec.Siblings = m.dirOf(o), s.siblings
	if s.member != nil {
		spec.Group = s.member
		spec.IsOnlyReplica = m.store.Image().ReplicaGroup(spec.Meta.Group).HasOneReplica()
	}
	var err error
	if !spec.Empty {
		spec.Empty, err = m.isDirEmpty(spec.Dir)
	}
	if err == nil {
		spec.Config = m.ConfigOf(t)
		s.partition, err = partition.Open(m.node, spec)
	}
	m.noteOpened(spec.Dir, err)
	if err != nil {
		m.markOpenFailed(o, err)
	} else if s.member != nil {
		s.member.Add(s.partition)
	}
}

// markOpenFailed marks a partition as offline because it failed to open.
func (m *Manager) markOpenFailed(o openTask, err error) {
	name := fmt.Sprintf("%s-%d", o.topic.Name, o.index)
	if o.slot.member != nil && log.IsReadError(err) && m.hasBadSector(m.dirOf(o)) {
		// Report corruption, so that the Raft group stops waiting and repairs or rebuilds the replica.
		err = fmt.Errorf("%w: reads keep failing: %w", log.ErrCorrupt, err)
	}
	err = m.adviseOffline(m.dirOf(o), err)
	if !partition.IsTransient(err) { // The retry loop logs transient errors, once for all partitions.
		m.o.Logger.Error("partition is offline", zap.String("partition", name), zap.Error(err))
	}
	o.slot.offline = &partition.OfflineError{Partition: name, Err: err}
	if o.slot.member != nil {
		o.slot.member.AddUnopened(o.topic.Partitions[o.index].Number, m.dirOf(o),
			corruptionOf(o.slot.offline))
	}
}

// isDirEmpty reports whether a partition's directory is empty. Its log checks that it may be.
func (m *Manager) isDirEmpty(dir string) (empty bool, err error) {
	names, err := m.o.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = m.remakeUnusedDir(dir)
	}
	return err == nil && len(names) == 0, err
}

func (m *Manager) partitionDir(id metadata.TopicID, index int32) string {
	return m.o.FS.PathJoin(m.o.DataDir, datadir.Topics, datadir.PartitionDir(id, index))
}

// Partition returns a partition of a topic. The error is ErrUnknownPartition, an *OfflineError, or
// ErrNotLeader if this broker has no replica.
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
		return nil, fmt.Errorf("%w: this broker has no replica of partition %d of topic %s; refresh "+
			"the metadata to find its leader",
			partition.ErrNotLeader, index, id)
	}
	return slots[index].partition, nil
}

// partitions returns all partitions that are in service.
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

// siblingsOf returns the state that a topic's partitions share, or nil for an unknown topic.
func (m *Manager) siblingsOf(id metadata.TopicID) *partition.Siblings {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if slots := m.mu.slots[id]; len(slots) > 0 {
		return slots[0].siblings
	}
	return nil
}
