package txn

import (
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// InitRequest makes a producer the one that speaks for a transactional id.
type InitRequest struct {
	TransactionalID string
	// Timeout is how long each of its transactions may be open.
	Timeout time.Duration
	// Expected is who the producer was until now, or NoProducer. If somebody else has taken over
	// since, it is fenced (KIP-360).
	Expected Producer
}

// Response answers a request with who the producer is from now on; NoProducer with an error.
type Response struct {
	Producer Producer
	Err      error
}

// PartitionsRequest speaks of partitions of the transaction that is open.
type PartitionsRequest struct {
	TransactionalID string
	Producer        Producer
	Partitions      []TopicPartition
	// Stages tells Enter that the partitions are about to stage a batch of the transaction. The commit
	// then waits for their markers.
	Stages bool
}

// EndRequest ends the transaction that is open.
type EndRequest struct {
	TransactionalID string
	Producer        Producer
	Commit          bool
	// BumpEpoch gives the producer the next epoch with every end (KIP-890): late records and
	// requests of the transaction have the old one. The client has to know that.
	BumpEpoch bool
}

// ListFilter narrows a listing; what is empty lets everything pass.
type ListFilter struct {
	States      []string
	ProducerIDs []int64
	// RunningFor lists transactions that began longer ago than that.
	RunningFor time.Duration
	// ID is matched against transactional ids.
	ID *regexp.Regexp
}

// Listing is one transactional id of a listing.
type Listing struct {
	TransactionalID string
	Producer        Producer
	State           State
}

// Description is what is known of one transactional id.
type Description struct {
	Listing
	Timeout time.Duration
	// StartedAt is when the last transaction began; -1 if the producer has not begun one.
	StartedAt clock.UnixMs
	// Partitions are those of the transaction that is open or has no markers everywhere yet.
	Partitions []TopicPartition
}
