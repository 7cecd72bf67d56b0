package raftgroup

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// This file defines the messages between members. A mark is a Raft entry that holds the new end
// offsets of some partitions, but not their batches.

// Message is the envelope of everything that members send to each other.
type Message struct {
	Version  uint8
	From, To MemberID
	// Condition is the condition of the sender.
	Condition Condition
	// Count is the length of the sender's Raft log: its synced end offset, which counts Raft log
	// records and not Raft entries. No crash lowers it. Seen is the highest Count that the sender has
	// received from the recipient. A recipient with a shorter log has a stale disk.
	Count, Seen Offset
	// Body is one of the types below.
	Body Body
	// Buffers are the pooled buffers that hold the message's batches.
	Buffers []*bufpool.Ref
}

// Release releases the buffers. The last user of the batches must call it exactly once.
func (m *Message) Release() {
	for _, buffer := range m.Buffers {
		buffer.Release()
	}
}

// CopiesItsBytes reports whether a member retains no part of the received message after Release,
// so that its buffer may be reused.
func (m *Message) CopiesItsBytes() bool {
	switch body := m.Body.(type) {
	case *Raft:
		return true
	case *Chunk:
		return len(body.Batches) > 0 // Otherwise it has a producer snapshot.
	default:
		return false
	}
}

// Body is the payload of a message.
type Body interface{ isBody() }

// Raft is a message of the Raft library together with the batches of its entries.
type Raft struct {
	*pb.Message
	// Batches has one element for each entry.
	Batches []MarkBatches
}

// MarkBatches holds the batches that a mark covers, indexed by delta and then by progress.LogKind.
type MarkBatches [][2][]byte

// Hello is sent by every member to every other member at each heartbeat interval, whether or not
// there is a leader. It is used to track liveness, applied indexes and clock skew.
type Hello struct {
	// Applied is the sender's applied index, capped at its synced commit index.
	Applied Index
	SentAt  clock.UnixMs
	// AheadMs is an upper bound on how far the sender's clock is ahead of the recipient's, or 0 if
	// unknown.
	AheadMs int64
}

// RemovalNotice tells a removed member that the Raft group no longer needs it.
type RemovalNotice struct{}

// SnapshotRequest asks the leader for the Raft snapshot that a transfer should reach.
type SnapshotRequest struct {
	Serial uint64
	Term   Term
	// Committed is the target index of an earlier pass or transfer, or 0. The sender may already have
	// batches up to that index, so the snapshot must not be older.
	Committed Index
}

// SnapshotResponse is the response to a SnapshotRequest.
type SnapshotResponse struct {
	Serial   uint64
	Snapshot *RaftSnapshot
}

// ChunkRequest asks for the next batches of a partition during a snapshot transfer.
type ChunkRequest struct {
	Serial    uint64
	Term      Term
	Partition PartitionID
	From, To  Ends
	// IsPaced is set except in a probe. Only then is Allowance sent: the bytes that the receiver's
	// throttle admits now. With 0, the request only asks for the Pace.
	IsPaced   bool
	Allowance int64
}

// Chunk is the response to a ChunkRequest. It holds batches of one log, or the producer snapshot if
// no batches remain.
type Chunk struct {
	Serial   uint64
	Kind     progress.LogKind
	Batches  []byte
	Snapshot ProducerSnapshot
	// Logs describes the source's logs after the read, indexed by progress.LogKind.
	Logs [2]SourceLog
	// Pace is set if the request was paced.
	Pace *Pace
}

// Pace is what the receiver's throttle needs to know from the leader.
type Pace struct {
	// IsHeld means that a throttle admits no bytes now. The Chunk then has only Serial and Pace.
	IsHeld   bool
	Priority throttle.Priority
	// Written counts the bytes that clients have written through this leader since it started.
	Written int64
}

// SourceLog describes which data a log on the source has deleted or compacted.
type SourceLog struct {
	// Start is the log start offset, and First is the base offset of the batch that contains it.
	First, Start Offset
	GapsBelow    Offset
	Rewrites     int64
}

// LastEntryRequest asks a member for the last entry of its Raft log. A member sends it after a torn
// write and before its first vote.
type LastEntryRequest struct {
	Nonce uint64
	// Last is the sender's last index if it may have lost entries, and otherwise math.MaxInt64.
	Last Index
}

// LastEntryResponse is the response to a LastEntryRequest.
type LastEntryResponse struct {
	Nonce uint64
	Last  EntryID
	// LeaderTerm is the term in which the sender is Raft's leader, or 0.
	LeaderTerm Term
	// Voters are the voters whose majority must store the next entry, according to the sender's log.
	Voters []MemberID
}

func (*LastEntryRequest) isBody()  {}
func (*LastEntryResponse) isBody() {}

func (*Raft) isBody()             {}
func (*Hello) isBody()            {}
func (*RemovalNotice) isBody()    {}
func (*SnapshotRequest) isBody()  {}
func (*SnapshotResponse) isBody() {}
func (*ChunkRequest) isBody()     {}
func (*Chunk) isBody()            {}
