package dispatch

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file declares the dispatcher's interfaces to the broker. The group coordinator stores the
// delivery state of each partition. A claim loads that state with a new fencing token, and a change
// updates it.

// Host is the Dispatcher's interface to its broker.
type Host interface {
	// Open returns a partition that the broker currently leads. It does not block.
	Open(p share.Partition) (Log, error)
	// Settings returns the settings of a group, without those that come from topic configuration.
	Settings(group string) Settings
	// Policy returns the limits and priorities of a group. It does not block.
	Policy(group string) flow.Policy
	// Exchange sends claims and changes to the group's coordinator, which may be on another broker. It
	// returns within seconds. After an error, any part of the request may have been applied.
	Exchange(ctx context.Context, group string, q *share.Exchange) (share.ExchangeResponse, error)
	// WriteDeadLetters appends to s.DeadLetterTopic and returns when the batch is durable. All dead
	// letters of one source partition go to the same partition of that topic. After an error, the
	// batch may still have been appended. worker is the principal for which the server acts, if known.
	WriteDeadLetters(
		ctx context.Context, s *Settings, worker string, source share.Partition, letters batch.Batch,
	) error
	// BroadcastProgress sends p to Dispatcher.HandleProgress on all other brokers. It does not block,
	// and the message may be lost.
	BroadcastProgress(group string, p Progress)
	// Reserve sends r to Dispatcher.HandleReservation on all other running brokers, even if ctx has
	// ended. It returns the verdicts that arrive within ReserveWaitMax.
	Reserve(ctx context.Context, group string, r Reservation) []Verdict
}

// Log gives access to a partition during one leader epoch. Only Read, InitialOffset, AppendNotes,
// Notes, Cutoffs, Find and Pin block on disk I/O. Read and InitialOffset return a *RemoteError
// instead of waiting for remote storage.
type Log interface {
	ScheduleIDs

	Topic() string
	LeaderEpoch() batch.LeaderEpoch
	// EpochEnd returns the end offset of an earlier leader epoch, or a negative offset if it is
	// unknown.
	EpochEnd(e batch.LeaderEpoch) batch.Offset
	// Check returns an error if the broker no longer serves the partition in this leader epoch.
	Check() error
	// Settings returns the settings of a group for this topic.
	Settings(group string) Settings
	// InitialOffset returns the start offset for a group that has no state for the partition.
	InitialOffset(group string) (batch.Offset, error)
	// Start and End bound the readable offsets. isCommitted selects the read_committed isolation
	// level.
	Start() batch.Offset
	End(isCommitted bool) batch.Offset
	// Read appends complete batches to dst, starting at from, up to maxBytes. It appends at least one
	// batch if there is a record between from and End. If isCommitted is set, it also returns the
	// aborted transactions.
	Read(dst []byte, from batch.Offset, maxBytes int, isCommitted bool) ([]byte, []Aborted, error)
	// ReadFor is Read for a group's fetches or scans, which span many partitions. Remote storage keeps
	// the batches in memory until the group reads later ones, or has acquired its last remote record.
	ReadFor(
		group string, dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
	) ([]byte, []Aborted, error)
	// Acquired reports the last offset that a group has acquired after a ReadFor.
	Acquired(group string, last batch.Offset)
	// HasSchedule returns false if no record of the partition can have a schedule ID.
	HasSchedule() bool
	// StoresNotes reports whether the topic keeps a history. Otherwise notes are not stored.
	StoresNotes() bool
	// AppendNotes stores notes with the partition, and returns when Notes includes them. After an
	// error, any of them may still be stored. Until due is closed, it may wait for a commit to share.
	AppendNotes(ctx context.Context, notes []Note, due <-chan struct{}) error
	// Notes returns the notes of a key that the partition still has, oldest first. isCut means that
	// the oldest are left out, because there are too many.
	Notes(ctx context.Context, key int64) (notes [][]byte, isCut bool, _ error)
	// Served adds the size of a response to the partition's metrics.
	Served(bytes, records int)
	// Watch wakes w when the readable end of the log exceeds the given offset, or when Check would
	// fail.
	Watch(w *progress.Watcher, above batch.Offset)
	Unwatch(w *progress.Watcher)
}

// ScheduleIDs tells a queue which of its jobs have been cancelled or replaced.
type ScheduleIDs interface {
	// HasCutoffs returns false if Cutoffs voids none of the records that have been read so far.
	HasCutoffs() bool
	// Cutoffs covers every acknowledged operation on an ID. It returns a *RemoteError instead of
	// waiting long for the partition's index.
	Cutoffs(id []byte) (entry.Cutoffs, error)
	// HasForgotten returns false if Recall succeeds for every offset from one on.
	HasForgotten(from batch.Offset) bool
	// Recall returns a *RemoteError while HasCutoffs and Cutoffs may miss an operation on the job at
	// an offset, and has the partition search for those. It must precede them.
	Recall(offset batch.Offset) error
	// Find returns the ascending offsets, from one on, of the records that may have one of the IDs. It
	// misses none, and waits for remote storage.
	Find(ctx context.Context, ids [][]byte, from batch.Offset) ([]batch.Offset, error)
	// Complete notes that a group has accepted the records from first to last. It does not block, and
	// returns true if that has to be stored, which the next AppendNotes does.
	Complete(first, last batch.Offset) (mustStore bool)
	// IsCompleted reports whether any group has accepted a record. It is valid after Cutoffs has
	// succeeded, and may read the disk.
	IsCompleted(offset batch.Offset) (bool, error)
	// Confirm asks whether this broker still leads the partition, because a successor could have
	// accepted a cancellation. It returns nil if there is no need to ask.
	Confirm() Confirmation
	// Claimed reports the first offset that a group needs.
	Claimed(from batch.Offset)
	// Pin keeps IDs within the reach of cancellations while their dead letters exist. It is called
	// before those are written.
	Pin(ctx context.Context, ids []string) error
	// TidyAgain asks for the void dead letters with some IDs to be finished. It does not block.
	TidyAgain(ids []string)
}

// Confirmation is the result of ScheduleIDs.Confirm. IsConfirmed is valid once Done is closed.
type Confirmation interface {
	Done() <-chan struct{}
	IsConfirmed() bool
}

// Aborted is an aborted transaction. It covers the producer's records from First up to the
// producer's next transaction marker.
type Aborted struct {
	ProducerID batch.ProducerID
	First      batch.Offset
}

// Settings is the configuration of a share group.
type Settings struct {
	ledger.Rules
	ReadsCommitted bool
	IsPaused       bool // members get no records
	IsExact        bool // overrides Limits.IsExact
	IsQueue        bool // the group is a job queue, and so keeps the locks of Kafka workers
	// DeadLetterTopic receives the dead letters if WritesDeadLetters is set.
	DeadLetterTopic string
	// StallsRuns replaces the dead letters with calls of Options.Stall.
	StallsRuns bool
	// CopiesRecord makes a dead letter include the original record.
	CopiesRecord bool
}
