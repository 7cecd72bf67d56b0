package dispatch

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Host is the node that a Dispatcher works in.
type Host interface {
	// Open returns a partition that the node leads now. It does not wait.
	Open(p share.Partition) (Log, error)
	// Settings returns those of a group, without what its topics add.
	Settings(group string) Settings
	// Exchange asks the group's coordinator, wherever that is, and ends within seconds. After an error
	// any part of it may have been done.
	Exchange(ctx context.Context, group string, q *share.Exchange) (share.Answer, error)
	// Post appends dead letters about a partition to a topic, always to the same partition of it, and
	// returns when they are durable. After an error they may be there all the same.
	Post(ctx context.Context, topic string, about share.Partition, letters batch.Batch) error
	// Announce passes progress to Dispatcher.NoteProgress of all other nodes. It does not wait, and
	// may lose the message.
	Announce(group string, p Progress)
}

// Log is a partition in one leader epoch. Only Read and First wait for the disk.
type Log interface {
	Topic() string
	LeaderEpoch() batch.LeaderEpoch
	// EpochEnd returns where the records of an earlier one end; a negative offset if it cannot tell.
	EpochEnd(e batch.LeaderEpoch) batch.Offset
	// Check returns why the partition is not served in that epoch any more.
	Check() error
	// Settings returns those of a group in this topic.
	Settings(group string) Settings
	// First returns where a group begins that has not been here before.
	First(group string) (batch.Offset, error)
	// Start and End bound what can be read; the latter of committed records only, or of all.
	Start() batch.Offset
	End(isCommitted bool) batch.Offset
	// Read appends whole batches from an offset on to dst: as many as maxBytes has room for, and one
	// at least if there is any with a record before End. Aborted transactions are named if
	// isCommitted.
	Read(dst []byte, from batch.Offset, maxBytes int, isCommitted bool) ([]byte, []Aborted, error)
	// Served counts what an answer holds.
	Served(bytes, records int)
	// Watch has w woken when something above an offset can be read, or Check would fail.
	Watch(w *progress.Watcher, above batch.Offset)
	Unwatch(w *progress.Watcher)
}

// Aborted is a transaction: the producer's records from an offset on, up to its next marker.
type Aborted struct {
	ProducerID batch.ProducerID
	First      batch.Offset
}

// Settings are what is configured for a group.
type Settings struct {
	ledger.Rules
	ReadsCommitted bool
	// DeadLetterTopic is where letters go, if the rules want any.
	DeadLetterTopic string
	CopiesRecord    bool
}
