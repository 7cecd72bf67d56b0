package cut

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// Lease is how long a server keeps a cut that its client neither reads nor renews.
	Lease = time.Minute
	// ReadBytesMax limits one read, unless its first batch is larger.
	ReadBytesMax = 4 << 20
)

var (
	// ErrUnavailable means that the request may succeed later, for example after an election.
	ErrUnavailable = errors.New("the server cannot serve the backup now")
	// ErrGone means that the server no longer has the cut. The client must take a new one.
	ErrGone = errors.New("the server no longer has this cut")
	// ErrDiverged means that the log does not continue the batch in ReadRequest.After. The client must
	// read the log from its start.
	ErrDiverged = errors.New("the log does not continue the earlier backup")
	// ErrInvalid means that a request names a log or an offset that is not in the cut.
	ErrInvalid = errors.New("invalid backup request")
)

// Source is a running node or cluster. Any broker serves all methods for the whole cluster. The
// methods are safe for concurrent use, and may be repeated after an error.
type Source interface {
	// Take makes one attempt to take a cut. It fails with ErrUnavailable unless every partition has a
	// leader, except those of the topics that match a pattern in mayLack.
	Take(ctx context.Context, mayLack ...string) (*Cut, error)
	// Read appends whole batches of one log to dst. It appends at least one.
	Read(ctx context.Context, dst []byte, r ReadRequest) ([]byte, error)
	// Renew extends the lease of a cut on all brokers.
	Renew(ctx context.Context, id ID) error
	// Release lets all brokers free the segments that they keep for a cut.
	Release(ctx context.Context, id ID) error
	// Record tells all brokers that a backup is complete, for their metrics and the console.
	Record(ctx context.Context, b Completed) error
}

// AnyTopic is the pattern that matches all topics, and the only one that matches internal topics.
const AnyTopic = "*"

// Matches reports whether one of the patterns matches a topic. A pattern is a name, in which *
// stands for any characters.
func Matches(patterns []string, t *metadata.Topic) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, t.Name) // A malformed pattern matches nothing.
		return matches && (pattern == AnyTopic || !t.Internal)
	})
}

// ID identifies a cut. It consists of at most 64 letters and digits.
type ID string

// Cut describes the contents of a cut.
type Cut struct {
	ID        ID     `json:"id"`
	ClusterID string `json:"cluster_id"`
	// TakenAt is the server's time just before the cut. The cut has everything that was acknowledged
	// before it.
	TakenAt clock.UnixMs `json:"taken_at_ms"`
	// PauseMicros is the longest time for which a broker has delayed acknowledgements.
	PauseMicros int64 `json:"pause_us"`
	// Metadata is the result of metadata.Image.Encode. It includes the credentials of users.
	Metadata []byte `json:"metadata"`
	// TopicDefaults has the server's startup defaults of topic configs, which the metadata lacks.
	TopicDefaults map[string]string `json:"topic_defaults,omitempty"`
	// Partitions has every partition of the metadata, ordered by topic name and index.
	Partitions []Partition `json:"partitions"`
}

// Partition is one partition in a cut.
type Partition struct {
	Topic   string           `json:"topic"`
	TopicID metadata.TopicID `json:"topic_id"`
	Index   int32            `json:"index"`
	// IsMissing is set if the partition was unavailable. The further fields are then zero.
	IsMissing bool `json:"missing,omitempty"`
	// Broker is the node that keeps the partition's segments for this cut.
	Broker int32 `json:"broker"`
	// Producers is a producer snapshot at the ends of both logs. It is empty if both end at 0.
	Producers []byte `json:"producers,omitempty"`
	// Logs is indexed by progress.LogKind. A partition without a staging log has the zero value there.
	Logs [2]Log `json:"logs"`
}

// Log is one log of a partition in a cut. It has the offsets from Start up to End.
type Log struct {
	// Start may lie inside the first batch, after a DeleteRecords request.
	Start batch.Offset `json:"start"`
	End   batch.Offset `json:"end"`
	// GapsBelow is the offset below which compaction may have removed records.
	GapsBelow batch.Offset `json:"gaps_below,omitempty"`
	// Bytes is the size of the batches that end above Start. With Remote, it may be too high.
	Bytes int64 `json:"bytes"`
	// Generation is set for a compacted log. It stays the same until the log is compacted again, or is
	// read from another replica or process.
	Generation string `json:"generation,omitempty"`
	// Last identifies the batch that ends at End. It is zero if the broker's own log is empty.
	Last   BatchID `json:"last,omitzero"`
	Remote Remote  `json:"remote,omitzero"`
	// LocalBytes is set with Remote. It is the size of the batches from Remote.End on.
	LocalBytes int64 `json:"local_bytes,omitempty"`
}

// HasLast reports whether Last is known.
func (l Log) HasLast() bool { return max(l.Start, l.Remote.End) < l.End }

// Remote describes the first part of a log, which its broker has only in remote storage. It is zero
// if there is no such part.
type Remote struct {
	// End is the start of the broker's own log.
	End batch.Offset `json:"end"`
	// Root names the manifest in remote storage. Equal names mean equal batches.
	Root string `json:"root"`
}

// BatchID tells a batch from others that a different history has put at the same offset.
type BatchID struct {
	Epoch batch.LeaderEpoch `json:"epoch"`
	CRC   uint32            `json:"crc"`
}

// IDOf returns the ID of a batch. It needs only the header.
func IDOf(b batch.Batch) BatchID { return BatchID{b.LeaderEpoch(), b.CRC()} }

// ReadRequest asks for the batches of one log that follow an offset.
type ReadRequest struct {
	Cut     ID               `json:"cut"`
	Broker  int32            `json:"broker"` // copied from the Partition
	TopicID metadata.TopicID `json:"topic_id"`
	Index   int32            `json:"index"`
	Log     progress.LogKind `json:"log"`
	// From is the log's Start, or the end of a batch between Start and End. The first batch of the
	// result begins below From if Start lies inside it, and above From if compaction has left a gap.
	From batch.Offset `json:"from"`
	// After, if not nil, must identify the batch that ends at From. From must then be above Start.
	After *BatchID `json:"after,omitempty"`
	// MaxBytes limits the result, unless its first batch is larger. It is capped at ReadBytesMax.
	MaxBytes int `json:"max_bytes"`
}

// Completed describes a backup that is complete in its store.
type Completed struct {
	// ID is the backup's name in its store.
	ID string `json:"id"`
	// TakenAt is that of the backup's cut.
	TakenAt clock.UnixMs `json:"taken_at_ms"`
	// Bytes is the size of all batches in the backup.
	Bytes int64 `json:"bytes"`
}
