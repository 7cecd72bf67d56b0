package partition

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/alarm"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Node holds the services and callbacks that all partitions of a node share. The node fills it in
// before it opens the first partition, and does not change it afterwards.
type Node struct {
	FS     vfs.FS
	Clock  *clock.Guard
	Logger *zap.Logger

	// These fields copy the node's options of the same names. Manual mode is for deterministic tests:
	// no background goroutines run, and the caller drives commits and schedule steps.
	FsyncMode    log.Mode
	SegmentBytes int64
	DedupTTL     time.Duration
	TickMs       int
	WheelSize    int
	Manual       bool

	ProducerIDExpiration time.Duration

	Committer  *log.Committer
	Sharing    *log.Sharing     // shared with Committer; may be nil
	Journal    *journal.Journal // shared with Committer; nil in periodic fsync mode
	Inventory  *inventory.Inventory
	Buffers    *log.Buffers // shared with Committer; nil in periodic fsync mode
	Background *background.Limiter
	Reserve    *space.Reserve // may be nil
	Index      *index.Pebble
	Tier       *tier.Service
	Validator  *validator.Validator

	Recoveries *timer.Recoveries
	Schedules  *timer.Resources
	Alarms     *alarm.Set
	Jobs       *task.Group // builds the summaries of IDs; it stops before the partitions close
	Queues     *Queues     // nil if the node serves no share groups

	// CommitOnce runs one commit in manual mode, where a wait for a commit would otherwise never end.
	CommitOnce func() error

	// KnowsConfigs returns false while the node's topic configs may be out of date.
	KnowsConfigs func() bool
	// KeepsOwner reports whether recurring records are stored with their owner. It runs with
	// Partition.mu held.
	KeepsOwner func(staging.Owner) bool
	// ChargeRun is timer.Options.ChargeRun.
	ChargeRun func(owner staging.Owner, bytes int) time.Duration

	// OnFailure receives a fatal write or fsync error. The process must stop using the data directory.
	OnFailure func(error)
	// OnOffline receives a partition that must be taken out of service.
	OnOffline func(*Partition)

	// The following callbacks may run with Partition.mu held, and must not block.

	OnTail             func(int64)      // a change in the bytes that recovery would replay
	RequestCheckpoint  func(*Partition) // requests a call of Checkpoint
	RequestIDSave      func(*Partition) // requests a call of SaveIDs
	RequestPropagation func(*Partition) // requests a call of Propagate
	RequestHoldCheck   func(*Partition) // requests a call of CheckHolds

	// CommitHold is begun and ended by the cut of a backup.
	CommitHold CommitHold

	overlaps  atomic.Int32 // the used part of overlapBudget
	delayed   atomic.Int32 // the producers in awaitFollowers
	rejected  rejections
	activity  activity
	isOrdered atomic.Pointer[func(topic string) bool]
}

// RaftGroup is the part of raftgroup.Group that a partition uses. Only the method with a context
// blocks.
type RaftGroup interface {
	NotifyAppended(id raftgroup.PartitionID, bytes int)
	AwaitRoom(ctx context.Context) error
	QuorumLevel() space.Level
	ProducerDelay(topic string) time.Duration // see topology.View.ProducerDelay
	Flushed()
	Report(err error)
	Status() raftgroup.Status
	ReadIndex() *raftgroup.ReadIndex
}

// Rejected returns the numbers of batches that were rejected for invalid control headers, and for
// exceeding chronos.schedule.max.pending.
func (n *Node) Rejected() (invalid, limit int64) {
	return n.rejected.invalid.Load(), n.rejected.limit.Load()
}
