package group

import (
	"errors"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

type (
	// MemberID names one life of one disk. It is never used again; 0 is nobody.
	MemberID uint64
	// PartitionID names a partition, the same on all members.
	PartitionID uint64
	// Index is the place of a mark in the group's log.
	Index uint64
	// Term is Raft's. It is the leader epoch of all the group's partitions.
	Term uint64
	// Offset is one of a partition's logs.
	Offset = batch.Offset
)

// Ends are an offset of each of a partition's logs, by progress.LogKind.
type Ends [2]Offset

// Covers says whether both are at least those of o.
func (e Ends) Covers(o Ends) bool { return e[0] >= o[0] && e[1] >= o[1] }

// kinds are the logs of a partition in the order in which they are sent: what the partition log
// delivers was staged before.
var kinds = [2]progress.LogKind{progress.Staging, progress.Visible}

// Position is what a mark says of one partition.
type Position struct {
	Ends Ends
	// Bounds are what else the partition's leader tells its replicas, such as where its log begins.
	Bounds string
}

// Snapshot is what a replica has derived from its logs, as of ends that are committed. They are
// behind everything for whose sake it has dropped bytes.
type Snapshot struct {
	Ends Ends
	Data []byte
}

// Replica is one partition on this member. Only the group's owner calls it.
//
// An error that log.IsTransient passes is tried again. log.ErrCorrupt makes the member Damaged.
// Any other one is Advance's.
type Replica interface {
	// Log returns one of the logs, for reading; nil if it has never had anything.
	Log(kind progress.LogKind) *log.Log
	// Position returns, on the leader, both ends and the bounds as they were at one moment.
	Position() Position
	// Append is log.Log.AppendAsFollower.
	Append(kind progress.LogKind, batches []byte, gapsBelow Offset) error
	// Cut truncates both logs. Nothing that goes was committed.
	Cut(to Ends) error
	// Enlist has the next group commit make both logs durable, and tell Flushed.
	Enlist()
	// Commit says that the group has all up to there, and this member durably. After a start or a
	// copy it may be old news.
	Commit(at Position) error

	// Proven returns the ends of the replica's Snapshot: that far it had heard of commits.
	Proven() Ends
	// Snapshot returns what a copy needs beside the logs.
	Snapshot() (Snapshot, error)
	// Reset forgets all that is derived, durably, and then is log.Log.Reset. The replica is blank
	// until Restore, and takes no notice of commits.
	Reset(kind progress.LogKind, start Offset) error
	// IsBlank says that the logs lack their beginnings and there is no snapshot to stand for them.
	IsBlank() bool
	// Restore ends that with another replica's snapshot, up to which both logs are there.
	Restore(snapshot []byte) error
}

// Host is the node on which a member runs.
type Host interface {
	// Partitions returns those of the group that the node has.
	Partitions() []PartitionID
	// Replica returns one of them; nil if it is not there, or not yet.
	Replica(id PartitionID) Replica
	// IsDeleted says that a command which is committed, and durable here, has deleted a partition.
	// What marks say of it counts no more. That the node does not know of one says nothing.
	IsDeleted(id PartitionID) bool
	// IsOffline says that a partition is out of service for damage.
	IsOffline(id PartitionID) bool
	// Lead lets all partitions append and deliver. All that their logs have is committed.
	Lead(epoch batch.LeaderEpoch) error
	// Resign ends that, or a Lead that has failed: nothing is appended after it, and whoever waits
	// for a commit stops. It does not block.
	Resign()
	// Follow comes after Resign, until it succeeds: the partitions forget what was not committed.
	Follow() error
}

// ErrBusy is what a Host or Replica says while a job that was told to end has not ended yet.
var ErrBusy = errors.New("a partition is busy")

// Transport takes messages to other members. It may lose, repeat, delay and reorder them.
type Transport interface {
	// Send must not block. Nobody changes the message afterwards.
	Send(m *Message)
}

// Condition says how fit a member is, worst last.
type Condition uint8

// The conditions. From Damaged on they are final: the member is to be replaced.
const (
	// Fit may lead.
	Fit Condition = iota
	// Aside takes no clients: its broker starts or stops, or its reads fail. It leads only if nobody
	// else does.
	Aside
	// Full has found no room on its disk lately. It leads only if nobody else does.
	Full
	// ClockOff has another time than most. It lets no partition lead, and hands over.
	ClockOff
	// Copying fetches what it has missed. It votes, and does not stand.
	Copying
	// Damaged has lost bytes of marks that it has. It votes by those, and takes no more.
	Damaged
	// Outdated has a disk that is older than it was, or new. It takes no part.
	Outdated
	// Out was put out of the group, which needs it no more: its data may be deleted.
	Out
)

// String returns the condition's name.
func (c Condition) String() string {
	names := [...]string{"fit", "aside", "full", "clock off", "copying", "damaged", "outdated", "out"}
	if int(c) < len(names) {
		return names[c]
	}
	return "unknown"
}

// endsOf returns where a replica's logs end.
func endsOf(r Replica) (ends Ends) {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil {
			ends[kind] = l.End()
		}
	}
	return ends
}

// droppedBelow returns the offset below which a log may have lost what was appended.
func droppedBelow(l *log.Log) Offset {
	if l == nil {
		return 0
	}
	return max(l.Start(), l.GapsBelow())
}
