package group

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lent"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Message goes from one member to another.
type Message struct {
	Version  uint8
	From, To MemberID
	// Condition is the sender's.
	Condition Condition
	// Count is how many records the sender's own log has had, durably. No crash lowers it. Seen is the
	// highest that the sender has heard from the receiver: who has fewer has lost some.
	Count, Seen Offset
	// Body is one of the types below.
	Body Body
	// Loans are those of the memory that its bytes lie in.
	Loans []*lent.Loan
}

// Return is called once, by whoever is through with the message's bytes.
func (m *Message) Return() {
	for _, l := range m.Loans {
		l.Return()
	}
}

// Body is what a message says.
type Body interface{ isBody() }

// Raft is a message of the library.
type Raft struct {
	*pb.Message
	// Bytes are those of the entries, one for each.
	Bytes []MarkBytes
}

// MarkBytes are the batches that a mark adds: for each of its partitions, by progress.LogKind.
type MarkBytes [][2][]byte

// Hello goes from each member to each other one, whoever leads.
type Hello struct {
	// Applied is up to where the sender has applied the marks, and would after a crash.
	Applied Index
	SentAt  clock.UnixMs
	// AheadMs is by how much the sender's clock is ahead of the receiver's at most; 0 if it does not
	// know.
	AheadMs int64
}

// Dismissal tells a former member that the group needs it no more.
type Dismissal struct{}

// CopyAsk asks the leader up to where to copy.
type CopyAsk struct {
	Serial uint64
	Term   Term
	// Committed is where an earlier copy was to go, of which this one may have parts.
	Committed Index
}

// CopyOffer answers it.
type CopyOffer struct {
	Serial uint64
	State  *State
}

// PieceAsk asks for the next batches of a partition.
type PieceAsk struct {
	Serial    uint64
	Term      Term
	Partition PartitionID
	From, To  Ends
}

// Piece answers it: with batches of one log, or with the snapshot if there are no more.
type Piece struct {
	Serial   uint64
	Kind     progress.LogKind
	Batches  []byte
	Snapshot Snapshot
	// Logs are the source's, by progress.LogKind, as they were after it had read.
	Logs [2]SourceLog
}

// SourceLog says what a log has dropped.
type SourceLog struct {
	// First is where the batch begins in which the log does, at Start.
	First, Start Offset
	GapsBelow    Offset
	Rewrites     int64
}

// LastEntryRequest asks a member for the last entry of its Raft log. A member sends it after a torn
// write and before its first vote, and only to peers of the kind PeerCurrent.
type LastEntryRequest struct {
	Nonce uint64
	// Last is the sender's last mark if it may have lost some, and otherwise math.MaxInt64.
	Last Index
}

// LastEntryResponse is the response to it.
type LastEntryResponse struct {
	Nonce uint64
	Last  EntryID
	// LeaderTerm is the term in which the sender is Raft's leader, or 0.
	LeaderTerm Term
	// Voters are those that decide on the next entry, according to the sender's log.
	Voters []MemberID
}

func (*LastEntryRequest) isBody()  {}
func (*LastEntryResponse) isBody() {}

func (*Raft) isBody()      {}
func (*Hello) isBody()     {}
func (*Dismissal) isBody() {}
func (*CopyAsk) isBody()   {}
func (*CopyOffer) isBody() {}
func (*PieceAsk) isBody()  {}
func (*Piece) isBody()     {}
