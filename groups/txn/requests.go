package txn

import (
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// InitRequest is an InitProducerId request with a transactional ID.
type InitRequest struct {
	TransactionalID string
	// Timeout is how long each of the producer's transactions may stay open.
	Timeout time.Duration
	// Expected is the client's current producer ID and epoch, or NoProducer. The request is fenced if
	// another producer has taken over since (KIP-360).
	Expected Producer
	// Principal is the client, who may become the owner of the ID. See groups/memory.
	Principal string
}

// Response carries the producer ID and epoch that the client must use next, or NoProducer and an
// error.
type Response struct {
	Producer Producer
	Err      error
}

// PartitionsRequest names partitions to add to a transaction, or to verify.
type PartitionsRequest struct {
	TransactionalID string
	Producer        Producer
	Partitions      []TopicPartition
	// Stages tells VerifyOrAdd that the partitions are about to stage a batch of the transaction (see
	// staged.go). The commit then waits for their markers.
	Stages bool
}

// EndRequest is an EndTxn request.
type EndRequest struct {
	TransactionalID string
	Producer        Producer
	Commit          bool
	// BumpEpoch raises the producer epoch, which fences late batches and requests of the transaction.
	// The client must support KIP-890.
	BumpEpoch bool
}

// ListFilter selects transactional IDs. An empty field matches every ID.
type ListFilter struct {
	States      []string
	ProducerIDs []int64
	// RunningFor selects transactions that started more than this long ago.
	RunningFor time.Duration
	// ID is matched against the transactional IDs.
	ID *regexp.Regexp
}

// Listing is one entry in the result of List.
type Listing struct {
	TransactionalID string
	Producer        Producer
	State           State
}

// Description describes one transactional ID for DescribeTransactions.
type Description struct {
	Listing
	Timeout time.Duration
	// StartedAt is when the last transaction began; -1 if the producer has not begun one.
	StartedAt clock.UnixMs
	// Partitions lists the partitions of the open or prepared transaction.
	Partitions []TopicPartition
}
