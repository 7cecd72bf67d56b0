package partition

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Node is what all partitions of a node share, and how they reach it. The node fills it in before
// it opens the first one; it is constant from then on.
type Node struct {
	FS     vfs.FS
	Clock  *clock.Guard
	Logger *zap.Logger

	// These are the node's options of the same names.
	FsyncMode    log.Mode
	SegmentBytes int64
	DedupTTL     time.Duration
	TickMs       int
	WheelSize    int
	Manual       bool

	Committer *log.Committer
	Journal   *journal.Journal // of the committer; nil in periodic mode
	Buffers   *log.Buffers     // of the committer; nil in periodic mode
	Index     *index.Pebble
	Validator *validator.Validator

	// CommitOnce is how a Manual node lets appends be committed for which it has to wait.
	CommitOnce func() error

	// KnowsConfigs is false while topics may have configs of which the node has not heard.
	KnowsConfigs func() bool

	// OnFailure takes a write or fsync error: the data directory is lost to this process.
	OnFailure func(error)
	// OnOffline takes a partition that is to be taken out of service.
	OnOffline func(*Partition)

	// What follows may be called with the partition's lock held, and must not block.

	OnTouched      func(*Partition) // its first append since a checkpoint: it needs one in a while
	OnTail         func(int64)      // a start after a crash reads so many bytes more, or less
	WantCheckpoint func(*Partition) // asks for a call of Checkpoint
	WantIDsSaved   func(*Partition) // asks for a call of SaveIDs
	WantTelling    func(*Partition) // asks for a call of Tell

	refused refusals
}

// Group is what a partition asks of its group.Group. Only AwaitRoom blocks.
type Group interface {
	Grown(id group.PartitionID, bytes int)
	AwaitRoom(ctx context.Context) error
	Flushed()
	Report(err error)
	Status() group.Status
	Confirm() *group.Confirmation
}

// Refused returns how many batches of scheduled records were not taken: for control headers that
// make no sense, and for chronos.schedule.max.pending.
func (n *Node) Refused() (invalid, limit int64) {
	return n.refused.invalid.Load(), n.refused.limit.Load()
}
