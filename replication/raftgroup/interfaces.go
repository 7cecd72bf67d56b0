package raftgroup

import (
	"errors"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file defines what a member needs from its broker. A mark is a Raft entry that holds the new
// end offsets of some partitions, but not their batches. A staging log holds a partition's
// scheduled records until they are due.

type (
	// MemberID identifies one disk incarnation of one broker. IDs are never reused, and 0 means none.
	MemberID uint64
	// PartitionID identifies a partition, and is the same on all members.
	PartitionID uint64
	// Index is the index of a Raft entry.
	Index uint64
	// Term is a Raft term. It is also the leader epoch of all partitions in the Raft group.
	Term uint64
	// Offset is an offset in a log.
	Offset = batch.Offset
)

// Ends holds the end offsets of a partition log and its staging log, indexed by progress.LogKind.
type Ends [2]Offset

// Covers reports whether both offsets are at least those of o.
func (e Ends) Covers(o Ends) bool { return e[0] >= o[0] && e[1] >= o[1] }

// kinds lists a partition's logs in replication order. The staging log comes first, because a
// scheduled record is staged before it is delivered to the partition log.
var kinds = [2]progress.LogKind{progress.Staging, progress.PartitionLog}

// Position is the replicated state of one partition as of a mark.
type Position struct {
	Ends Ends
	// Bounds holds the leader's other decisions, such as the log start offset. Package
	// replication/bounds encodes it.
	Bounds string
}

// ProducerSnapshot is the state that a replica has derived from its logs up to Ends. Those offsets
// are committed, and cover every record that has caused the replica to delete or compact data.
type ProducerSnapshot struct {
	Ends Ends
	Data []byte
}

// Replica is the local replica of one partition. Only the Raft goroutine calls its methods.
//
// An operation that fails with a transient error (log.IsTransient) is retried. log.ErrCorrupt makes
// the member Corrupt. Advance returns unexpected errors as fatal.
type Replica interface {
	// Log returns one of the logs for reading, or nil if it has never been written.
	Log(kind progress.LogKind) *log.Log
	// Position returns an atomic view of both end offsets and the bounds. It is called on the leader.
	Position() Position
	// Append appends replicated batches, like log.Log.AppendAsFollower.
	Append(kind progress.LogKind, batches []byte, gapsBelow Offset) error
	// Truncate truncates both logs. It is never asked to remove committed records.
	Truncate(to Ends) error
	// AddToCommit makes the next group commit sync both logs and then call Group.Flushed.
	AddToCommit()
	// Commit reports that the logs up to at are committed and locally durable. After a restart or
	// snapshot transfer, the replica may already be beyond at.
	Commit(at Position) error

	// SnapshotEnds returns the offsets up to which the producer snapshot (not the Raft snapshot)
	// covers both logs. They are known to be committed.
	SnapshotEnds() Ends
	// Snapshot returns the producer snapshot, which a snapshot transfer sends after the batches.
	Snapshot() (ProducerSnapshot, error)
	// Reset durably discards all derived state and then empties one log, like log.Log.Reset. Until
	// Restore, the replica is blank and ignores commits.
	Reset(kind progress.LogKind, start Offset) error
	// IsBlank reports whether the derived state cannot be rebuilt, because the start of a log is gone
	// and there is no producer snapshot for that part.
	IsBlank() bool
	// Restore installs another replica's producer snapshot. Both logs must reach its end offsets.
	Restore(snapshot []byte) error
}

// Host gives a member access to the partitions on its broker.
type Host interface {
	// Partitions returns the Raft group's partitions that exist on this broker.
	Partitions() []PartitionID
	// Replica returns a partition, or nil if it does not exist on this broker (yet).
	Replica(id PartitionID) Replica
	// IsDeleted reports whether a committed and locally durable metadata command has deleted a
	// partition. Its deltas in marks are then ignored. An unknown partition must not be reported as
	// deleted.
	IsDeleted(id PartitionID) bool
	// IsOffline reports whether a partition is offline because of corruption.
	IsOffline(id PartitionID) bool
	// Lead lets all partitions append and deliver records. Their logs are fully committed at this
	// point.
	Lead(epoch batch.LeaderEpoch) error
	// Resign ends leadership, and is also called after a failed Lead. It stops all appends and fails
	// all waits for a commit. It must not block.
	Resign()
	// Follow makes the partitions discard their uncommitted state. It is called after Resign, and
	// retried until it succeeds.
	Follow() error
}

// ErrBusy asks the caller to retry. A Host or Replica returns it while a cancelled background job
// is still running.
var ErrBusy = errors.New("a partition is busy")

// Transport sends messages to other members. It may drop, duplicate, delay and reorder them.
type Transport interface {
	// Send must not block. The message is not modified after the call.
	Send(m *Message)
}

// Condition is the health of a member. Higher values are worse, and comparisons rely on that order.
// Each threshold adds a restriction:
//   - From ClockSkewed on, the member's partitions do not lead.
//   - From Copying on, the member lacks data and cannot be the Raft leader.
//   - From Corrupt on, it stores no batches.
//   - From StaleDisk on, it neither votes nor acknowledges entries.
type Condition uint8

// Corrupt and the conditions after it do not clear by themselves.
const (
	// Healthy means that the member may lead.
	Healthy Condition = iota
	// NotServing means that the broker is starting or stopping, or that reads are failing. The member
	// leads only if no other does. A member restricted by a torn write also reports NotServing.
	NotServing
	// DiskFull means that a write recently ran out of space. The member leads only if no other does.
	DiskFull
	// ClockSkewed means that the clock differs from the majority. The member's partitions do not lead,
	// and it transfers Raft leadership.
	ClockSkewed
	// Copying means that the member is receiving a snapshot transfer. It votes but does not campaign.
	Copying
	// Corrupt means that batches covered by the member's marks are lost. It votes according to its
	// marks, but stores no new batches.
	Corrupt
	// StaleDisk means that the disk was wiped or rolled back. The member does not participate.
	StaleDisk
	// Removed means that the member has left the Raft group and its data may be deleted.
	Removed
)

// String returns the condition's name.
func (c Condition) String() string {
	names := [...]string{"fit", "aside", "full", "clock off", "copying", "damaged", "outdated", "out"}
	if int(c) < len(names) {
		return names[c]
	}
	return "unknown"
}

// endsOf returns the end offsets of a replica's logs.
func endsOf(r Replica) (ends Ends) {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil {
			ends[kind] = l.End()
		}
	}
	return ends
}

// droppedBelow returns the offset below which l may have deleted or compacted records.
func droppedBelow(l *log.Log) Offset {
	if l == nil {
		return 0
	}
	return max(l.Start(), l.GapsBelow())
}
