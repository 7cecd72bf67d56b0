package intake

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Every request of a restore may be repeated after any error.
var (
	// ErrUnavailable means that the request may succeed later, for example after a broker's restart.
	ErrUnavailable = errors.New("the restore cannot go on now")
	// ErrGone means that the topic is not incoming: it was published, or its restore was aborted.
	ErrGone = errors.New("the topic is not being restored")
	// ErrInvalid means that a request is malformed, or does not fit the earlier ones.
	ErrInvalid = errors.New("invalid restore request")
	// ErrNoSpace means that a disk has no room for the topic.
	ErrNoSpace = errors.New("not enough free disk space")
)

// Spec describes the topic that a restore creates.
type Spec struct {
	Topic   string           `json:"topic"`
	Backup  string           `json:"backup"`
	Source  metadata.TopicID `json:"source_topic_id"`
	TakenAt clock.UnixMs     `json:"taken_at_ms"`
	// Epoch is above every leader epoch in the batches that will be sent.
	Epoch             batch.LeaderEpoch `json:"leader_epoch"`
	ReplicationFactor int               `json:"replication_factor"`
	// PartitionBytes has the size of each partition's batches.
	PartitionBytes []int64 `json:"partition_bytes"`
	// Configs are the topic's own configs, and Defaults those that its server had set for all topics.
	Configs  map[string]string `json:"configs,omitempty"`
	Defaults map[string]string `json:"defaults,omitempty"`
	// Level is the feature level that the batches need.
	Level int `json:"feature_level,omitempty"`
}

// Piece describes consecutive batches of one log. Without batches, it asks where the log ends.
type Piece struct {
	Topic metadata.TopicID `json:"Topic"`
	Index int32            `json:"Index"`
	Log   progress.LogKind `json:"Log"`
	// First is the offset at which the log begins, and From the end of the previous piece.
	First batch.Offset `json:"First"`
	From  batch.Offset `json:"From"`
	// GapsBelow is the offset below which compaction may have removed records.
	GapsBelow batch.Offset `json:"GapsBelow"`
}

// Completion ends a partition whose batches have all been sent.
type Completion struct {
	Topic metadata.TopicID `json:"topic_id"`
	Index int32            `json:"partition"`
	// Start and StagingStart are the start offsets of the logs. They may lie inside the first batch.
	Start        batch.Offset `json:"start"`
	StagingStart batch.Offset `json:"staging_start"`
	// Producers is a producer snapshot at the ends of both logs.
	Producers []byte `json:"producers"`
}

// Outcome is the state of a partition after a Completion.
type Outcome string

// The texts are part of the protocol.
const (
	// Complete means that the partition's files are durable, and will not change.
	Complete Outcome = "complete"
	// Busy means that the work goes on. The client repeats the request.
	Busy Outcome = "busy"
	// Behind means that a broker lacks batches. The client sends them, and repeats the request.
	Behind Outcome = "behind"
)

const (
	// indexShare is the ratio of a log's size to that of its indexes, rounded down.
	indexShare = 128
	// smallFilesBytes covers the small files of a partition.
	smallFilesBytes = 32 << 10
)

// NeededBytes returns the disk space that each broker of an incoming topic needs.
func NeededBytes(t *metadata.Topic, partitionBytes []int64) map[int32]int64 {
	needed := map[int32]int64{}
	for i, bytes := range partitionBytes {
		for _, node := range t.Partitions[i].Replicas {
			needed[node] += bytes + bytes/indexShare + smallFilesBytes
		}
	}
	return needed
}
