package metadata

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/exactjson"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// snapshot is the JSON form of an Image, with the log offset that it covers.
type snapshot struct {
	Applied        batch.Offset      `json:"applied"`
	ClusterID      string            `json:"cluster_id"`
	Node           int32             `json:"node"`
	Topics         []*Topic          `json:"topics"`
	Deleted        []*Topic          `json:"deleted,omitempty"`
	Incoming       []*Topic          `json:"incoming,omitempty"`
	Groups         []*Group          `json:"groups,omitempty"`
	Defaults       map[string]string `json:"defaults,omitempty"`
	Quotas         []entityQuotas    `json:"quotas,omitempty"`
	NextPartition  PartitionNumber   `json:"next_partition"`
	NextProducerID batch.ProducerID  `json:"next_producer_id"`
	Starts         int32             `json:"starts,omitempty"`

	BrokerConfigs map[int32]map[string]string `json:"broker_configs,omitempty"`

	Restore           *Restore          `json:"restore,omitempty"`
	InheritedDefaults map[string]string `json:"inherited_defaults,omitempty"`
	Truncations       []Truncation      `json:"truncations,omitempty"`
	RetiredAreas      []string          `json:"retired_areas,omitempty"`

	ACLs           []acl.Rule `json:"acls,omitempty"`
	Users          []*User    `json:"users,omitempty"`
	LastUserSerial int64      `json:"last_user_serial,omitempty"`
	SaltSecret     []byte     `json:"salt_secret,omitempty"`

	// DataLevel is set in the backups of 0.5.0 and 0.6.0, which understate Level.
	DataLevel int `json:"data_level,omitempty"`

	Level               int             `json:"level,omitempty"`
	Version             Version         `json:"version,omitempty"`
	LastIncarnation     DiskIncarnation `json:"last_life,omitempty"`
	RecoveryIncarnation DiskIncarnation `json:"recovery_life,omitempty"`
	Brokers             []*Broker       `json:"brokers,omitempty"`
	ReplicaGroups       []*ReplicaGroup `json:"replica_groups,omitempty"`
	// NextReplicaGroup is missing from the snapshots of 0.2.0, whose IDs have no gaps.
	NextReplicaGroup ReplicaGroupID `json:"next_replica_group,omitempty"`

	Operations    []*Operation `json:"operations,omitempty"`
	LastOperation OperationID  `json:"last_operation,omitempty"`
	Seals         []*Seal      `json:"seals,omitempty"`

	Drained []int32                   `json:"drained,omitempty"`
	Removed map[int32]DiskIncarnation `json:"removed,omitempty"`

	// unknown names a field that this version lacks. Such a snapshot can be shown, but not used.
	unknown error
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeSnapshot writes a line of JSON and a line with its CRC-32C in eight hexadecimal digits:
// JSON alone would read a flipped bit in a number as another number.
func encodeSnapshot(s snapshot) ([]byte, error) {
	data, err := exactjson.Marshal(s)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(data, "\n%08x\n", crc32.Checksum(data, castagnoli)), nil
}

// checkedJSON verifies a snapshot's checksum and returns its JSON.
func checkedJSON(p []byte) ([]byte, error) {
	data, sum, ok := bytes.Cut(p, []byte("\n"))
	if want := fmt.Sprintf("%08x\n", crc32.Checksum(data, castagnoli)); !ok || string(sum) != want {
		return nil, fmt.Errorf("%w: its %d bytes do not have the checksum %q", ErrCorruptSnapshot,
			len(data), sum[:min(len(sum), 10)])
	}
	return data, nil
}

// decodeSnapshot decodes the output of encodeSnapshot. Any other input is ErrCorruptSnapshot.
func decodeSnapshot(p []byte) (s snapshot, err error) {
	data, err := checkedJSON(p)
	if err != nil {
		return s, err
	}
	s.unknown = exactjson.UnmarshalStrict(data, &s)
	if s.unknown == nil {
		return s, nil
	}
	if err := exactjson.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("%w: %w", ErrCorruptSnapshot, err)
	}
	return s, nil
}

// encodeImage returns the snapshot of an image that reflects the commands below applied.
func encodeImage(image *Image, applied batch.Offset) ([]byte, error) {
	return encodeSnapshot(snapshotOf(image, applied))
}

func snapshotOf(image *Image, applied batch.Offset) snapshot {
	return snapshot{
		Applied:        applied,
		ClusterID:      image.clusterID,
		Node:           image.node,
		Topics:         image.Topics(),
		Deleted:        image.Deleted(),
		Incoming:       image.incoming,
		Groups:         image.Groups(),
		Defaults:       image.defaults,
		Quotas:         image.entityQuotas(),
		NextPartition:  image.nextPartition,
		NextProducerID: image.nextProducerID,
		Starts:         image.starts,
		BrokerConfigs:  image.brokerConfigs,
		Restore:        image.restore,
		RetiredAreas:   image.retiredAreas,

		InheritedDefaults: image.inheritedDefaults, Truncations: image.truncations,

		ACLs: slices.SortedFunc(image.acls.All(), acl.Compare), Users: image.Users(),
		LastUserSerial: image.lastUserSerial, SaltSecret: image.saltSecret,

		Level: image.level, Version: image.version, LastIncarnation: image.lastIncarnation,
		Brokers: image.Brokers(), ReplicaGroups: image.ReplicaGroups(),
		RecoveryIncarnation: image.recoveryIncarnation, NextReplicaGroup: image.nextReplicaGroup,

		Operations: image.operations, LastOperation: image.lastOperation, Seals: image.seals,
		Drained: image.drained, Removed: image.removed,
	}
}

// decodeImage decodes the output of encodeImage.
func decodeImage(data []byte) (*Image, batch.Offset, error) {
	snap, err := decodeSnapshot(data)
	if err != nil {
		return nil, 0, fmt.Errorf("%w; restore a backup to a new data directory", err)
	}
	snap.Level = max(snap.Level, snap.DataLevel)
	if err := checkLevel(snap.Level); err != nil {
		return nil, 0, err
	}
	if snap.unknown != nil {
		return nil, 0, notUnderstood(snap.unknown)
	}
	image := newImage()
	image.clusterID, image.node = snap.ClusterID, snap.Node
	image.nextPartition = snap.NextPartition
	image.nextProducerID = snap.NextProducerID
	image.starts, image.restore, image.level = snap.Starts, snap.Restore, snap.Level
	if _, err := ParseConfigs(snap.Defaults); err != nil {
		return nil, 0, fmt.Errorf("defaults of topics: %w", err)
	}
	image.defaults = snap.Defaults
	image.inheritedDefaults, image.truncations = snap.InheritedDefaults, snap.Truncations
	for _, t := range slices.Concat(snap.Topics, snap.Incoming) {
		t.Config, err = ParseConfigs(t.Configs)
		if err != nil {
			return nil, 0, fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	for _, t := range snap.Topics {
		image.put(t)
	}
	image.incoming, image.retiredAreas = snap.Incoming, snap.RetiredAreas
	for _, g := range snap.Groups {
		if err := image.restoreGroup(g); err != nil {
			return nil, 0, err
		}
	}
	for _, q := range snap.Quotas {
		if err := image.restoreQuotas(q); err != nil {
			return nil, 0, fmt.Errorf("quotas: %w", err)
		}
	}
	if err := image.restoreBrokerConfigs(snap.BrokerConfigs); err != nil {
		return nil, 0, err
	}
	for _, t := range snap.Deleted {
		image.deleted = image.deleted.with(t.ID, t)
	}
	image.acls = acl.NewSet(snap.ACLs...)
	image.lastUserSerial, image.saltSecret = snap.LastUserSerial, snap.SaltSecret
	for _, u := range snap.Users {
		image.users = image.users.with(u.Name, u)
	}
	image.restoreCluster(&snap)
	return image, snap.Applied, nil
}

// restoreCluster sets the fields that only a cluster has.
func (m *Image) restoreCluster(snap *snapshot) {
	m.version, m.lastIncarnation = snap.Version, snap.LastIncarnation
	m.recoveryIncarnation = snap.RecoveryIncarnation
	m.brokers, m.replicaGroups = map[int32]*Broker{}, map[ReplicaGroupID]*ReplicaGroup{}
	for _, b := range snap.Brokers {
		m.brokers[b.Node] = b
	}
	for _, g := range snap.ReplicaGroups {
		m.replicaGroups[g.ID] = g
		m.nextReplicaGroup = max(m.nextReplicaGroup, snap.NextReplicaGroup, g.ID+1)
	}
	m.operations, m.lastOperation = snap.Operations, snap.LastOperation
	m.seals = snap.Seals
	m.drained, m.removed = snap.Drained, snap.Removed
}

// Encode returns the image in the format of a snapshot file, for a cut.
func (m *Image) Encode() ([]byte, error) { return encodeImage(m, 0) }

// DecodeImage decodes the result of Image.Encode.
func DecodeImage(data []byte) (*Image, error) {
	image, _, err := decodeImage(data)
	return image, err
}
