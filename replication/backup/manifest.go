package backup

import (
	"fmt"
	"iter"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Manifest describes one backup. A backup exists once its manifest is stored.
type Manifest struct {
	Summary
	// Metadata is the result of metadata.Image.Encode. Load decrypts it. Inside this package, it is
	// nil in an encrypted manifest until unseal.
	Metadata []byte
	// TopicDefaults is that of the cut.
	TopicDefaults map[string]string
	// Partitions has every partition of the metadata, ordered by topic name and index.
	Partitions []Partition
	// ExcludedTopics names the topics that were left out on request. Metadata does not have them.
	ExcludedTopics []string

	// sealed is Metadata, encrypted to publicKeys.
	sealed     []byte
	publicKeys []string
	milestones milestones
	// checkedThrough is the checksum of the last reused chunk that the backup has checked.
	checkedThrough string
}

// Missing names the partitions that a partial backup lacks, of the given topics or else of all.
func (m *Manifest) Missing(topics ...string) (names []string) {
	for _, p := range m.Partitions {
		if p.IsMissing && (len(topics) == 0 || slices.Contains(topics, p.Topic)) {
			names = append(names, p.Name())
		}
	}
	return names
}

// Summary is the part of a manifest that a list of backups shows.
type Summary struct {
	// ID names the backup in its store.
	ID        string       `json:"id"`
	ClusterID string       `json:"cluster_id"`
	TakenAt   clock.UnixMs `json:"taken_at_ms"`
	// Topics and PartitionCount include the internal topics.
	Topics         int `json:"topics"`
	PartitionCount int `json:"partitions"`
	// MissingPartitions counts the partitions that were unavailable. It makes the backup partial.
	MissingPartitions int `json:"missing_partitions,omitempty"`
	// LocalOnlyPartitions counts the partitions whose remote records were left out on request.
	LocalOnlyPartitions int `json:"local_only_partitions,omitempty"`
	// Bytes is the size of all batches, and NewBytes that of the batches that this backup has added.
	Bytes    int64 `json:"bytes"`
	NewBytes int64 `json:"new_bytes"`
	// ObjectBytes is the size of all chunks in the store, if compression or encryption has changed it.
	ObjectBytes int64 `json:"object_bytes,omitempty"`
	// KeyID identifies the public keys to which the backup is encrypted, if it is.
	KeyID string `json:"key_id,omitempty"`
	// IsPinned is set by List and Prune. It is not part of a manifest.
	IsPinned bool `json:"pinned,omitempty"`
	// Damage is set by List if the manifest is damaged. Only ID and TakenAt are set then, and TakenAt
	// is the time in the ID.
	Damage error `json:"-"`
}

// IsPartial reports whether the backup lacks partitions that were unavailable.
func (s Summary) IsPartial() bool { return s.MissingPartitions > 0 }

// IsLocalOnly reports whether the backup lacks records that were only in remote storage.
func (s Summary) IsLocalOnly() bool { return s.LocalOnlyPartitions > 0 }

func (s Summary) isComplete() bool { return !s.IsPartial() && !s.IsLocalOnly() }

// Partition is one partition in a backup.
type Partition struct {
	Topic   string           `json:"topic"`
	TopicID metadata.TopicID `json:"topic_id"`
	Index   int32            `json:"index"`
	// IsMissing is set if the partition was unavailable. Its logs are then empty.
	IsMissing bool `json:"missing,omitempty"`
	// IsLocalOnly is set if the partition had earlier records in remote storage.
	IsLocalOnly bool `json:"local_only,omitempty"`
	// Producers is a producer snapshot at the ends of both logs. It is empty if both end at 0.
	Producers []byte `json:"producers,omitempty"`
	// Logs is indexed by progress.LogKind. A partition without a staging log has the zero value there.
	Logs [2]Log `json:"logs"`
}

// Log is one log of a partition in a backup. It has the offsets from Start up to End.
type Log struct {
	Start batch.Offset `json:"start"`
	End   batch.Offset `json:"end"`
	// GapsBelow is the offset below which compaction may have removed records.
	GapsBelow batch.Offset `json:"gaps_below,omitempty"`
	// Generation is set only in the progress, if all chunks come from that cut.Log.Generation.
	Generation string `json:"generation,omitempty"`
	// Remote is that of the cut. The chunks have those records too.
	Remote cut.Remote `json:"remote,omitzero"`
	// Chunks is in offset order, and is empty if Start equals End. The first chunk ends above Start,
	// and may have batches below it. The last chunk ends at End.
	Chunks []Chunk `json:"chunks,omitempty"`
}

// Chunk is an immutable object with consecutive whole batches of one log.
type Chunk struct {
	// SHA256 is the checksum of the object, in lower-case hexadecimal. It also names the object.
	SHA256 string `json:"sha256"`
	// Bytes is the size of the batches.
	Bytes int64 `json:"bytes"`
	// The batches of a packed chunk are compressed, encrypted or both, into PackedBytes.
	IsCompressed bool  `json:"zstd,omitempty"`
	IsEncrypted  bool  `json:"age,omitempty"`
	PackedBytes  int64 `json:"packed_bytes,omitempty"`
	// First is the base offset of the first batch, and End the offset after the last batch.
	First batch.Offset `json:"first"`
	End   batch.Offset `json:"end"`
	// Last identifies the last batch.
	Last cut.BatchID `json:"last"`
}

func (c Chunk) isPacked() bool { return c.IsCompressed || c.IsEncrypted }

func (c Chunk) objectBytes() int64 {
	if c.isPacked() {
		return c.PackedBytes
	}
	return c.Bytes
}

// Name returns the partition's name as Kafka writes it, such as "orders-3".
func (p *Partition) Name() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// chunksOf yields the chunks of both logs of each partition.
func chunksOf(partitions []Partition) iter.Seq2[*Partition, Chunk] {
	return func(yield func(*Partition, Chunk) bool) {
		for i := range partitions {
			for _, l := range partitions[i].Logs {
				for _, c := range l.Chunks {
					if !yield(&partitions[i], c) {
						return
					}
				}
			}
		}
	}
}
