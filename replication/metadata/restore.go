package metadata

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Restore describes the backup from which the data was restored. The metadata has it from the
// restore until FinishRestore. Meanwhile no broker delivers scheduled records or applies retention.
type Restore struct {
	Backup  string       `json:"backup"`      // the backup's ID
	TakenAt clock.UnixMs `json:"taken_at_ms"` // the time of the backup's cut
	// Epoch is above every leader epoch in the restored logs. No later leader of a restored partition
	// has a lower epoch.
	Epoch batch.LeaderEpoch `json:"epoch"`
	// NextPartition is the number of the first partition that is created after the restore. The
	// epochs of such a partition may be below Epoch. WithRestore sets it.
	NextPartition PartitionNumber `json:"next_partition"`
}

// Restore returns the restore that is not finished yet, or nil.
func (m *Image) Restore() *Restore { return m.restore }

// InheritedDefaults returns the startup defaults of topic configs that the source of a restore had.
// They outlast the restore, and apply where a server has no startup default of its own.
func (m *Image) InheritedDefaults() map[string]string { return m.inheritedDefaults }

// WithRestore returns a copy of the image that has an unfinished restore. No command sets one,
// because a restore writes the snapshot of a stopped server.
func (m *Image) WithRestore(r Restore) *Image {
	next := m.clone()
	r.NextPartition, next.restore = m.nextPartition, &r
	return next
}

// FinishRestore removes the Restore. It changes nothing if there is none.
type FinishRestore struct{}

func applyFinishRestore(m *Image) (*Image, Result, error) {
	next := m.clone()
	next.restore = nil
	return next, Result{}, nil
}

// RestoredCluster describes the node or cluster into which a backup is restored.
type RestoredCluster struct {
	Restore Restore
	Node    int32
	// Defaults become the InheritedDefaults.
	Defaults map[string]string
	// Truncation is set if some partitions are restored without their records.
	Truncation *Truncation
	// Topics refer to Groups. A single node has neither Brokers nor Groups.
	Topics  []*Topic
	Brokers []Broker
	Groups  []ReplicaGroup
}

// Restored returns the first image of a node or cluster that is restored from the image m. It keeps
// the settings that do not depend on brokers. It has no cluster ID until FormatCluster is applied.
func (m *Image) Restored(c RestoredCluster) (_ *Image, err error) {
	next := &Image{
		node: c.Node, groups: m.groups, defaults: m.defaults, quotas: m.quotas,
		acls: m.acls, users: m.users, lastUserSerial: m.lastUserSerial, saltSecret: m.saltSecret,
		nextPartition: m.nextPartition, starts: int32(c.Restore.Epoch),
		inheritedDefaults: c.Defaults, truncations: m.truncations, level: m.RestoredLevel(),
		// Clients may still use the IDs that were allocated after the backup.
		nextProducerID: m.nextProducerID + producerIDsSkipped,
	}
	if len(c.Brokers) > 0 {
		next.version = 1
		for _, b := range c.Brokers {
			next, _, _ = applyBroker(next, SetBroker{b})
		}
		if next, _, err = applyReplicaGroups(next, SetReplicaGroups{Groups: c.Groups}); err != nil {
			return nil, err
		}
	}
	for _, t := range c.Topics {
		t.Restore = nil // The hold on the whole server replaces that on a topic.
		next.put(t)
		next.countInGroups(t.Partitions, 1)
	}
	if c.Truncation != nil {
		next.addTruncation(*c.Truncation)
	}
	return next.WithRestore(c.Restore), nil
}

// RestoredLevel returns the feature level of whatever is restored from a backup's image. It is not
// FeatureLevel, because the brokers of a standby are upgraded one at a time. The restored node or
// cluster raises the level as it starts.
func (m *Image) RestoredLevel() int { return max(LowestLevel, m.level) }

// Fingerprint returns the bytes from which each broker of a restore derives the cluster ID. They
// must not depend on its version, so they state the same two levels as in all stored standbys.
func (m *Image) Fingerprint() ([]byte, error) {
	s := snapshotOf(m, 0)
	s.Level, s.DataLevel = 4, 5
	return encodeSnapshot(s)
}

// RestoredEnd is the offset that the snapshot of CreateStore covers. It is not 0, so that a broker
// that joins later finds a log without its start, and fetches the snapshot.
const RestoredEnd batch.Offset = 1

// CreateStore writes a store with the given image into an empty directory. It is not atomic.
func CreateStore(o StoreOptions, image *Image) error {
	data, err := encodeImage(image, RestoredEnd)
	if err != nil {
		return err
	}
	s, err := OpenStore(o)
	if err != nil {
		return err
	}
	s.mu.Lock()
	if err = s.mu.log.Reset(RestoredEnd); err == nil {
		err = s.writeSnapshotLocked(data, RestoredEnd)
	}
	if err == nil && image.IsCluster() {
		err = s.mu.file.write(RestoredEnd)
	}
	s.mu.Unlock()
	return errors.Join(err, s.Close())
}
