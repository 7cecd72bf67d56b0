package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The defaults of Options; each is Kafka's own unless it says otherwise.
const (
	PartitionsDefault  = 50
	TimeoutMaxDefault  = 15 * time.Minute
	CheckDefault       = 10 * time.Second
	IDRetentionDefault = 7 * 24 * time.Hour
	// PatienceDefault is how long a request waits for the end of the last transaction. Kafka
	// refuses it at once, or, when it adds a partition for a Produce request, after 100 ms.
	PatienceDefault = time.Second
	// WritesMaxDefault bounds the writes of one shard that wait for the disk.
	WritesMaxDefault = 1024
)

// Limits that no option changes.
const (
	// idBytesMax bounds a transactional id; the stored string has 16 bits of length.
	idBytesMax = 32767
	// waitingMax bounds the requests that wait for one transactional id; one more is refused at
	// once.
	waitingMax = 64
	// partitionBytesFree is what the partitions of a transaction may always take, however full the
	// server is: about 40 of them.
	partitionBytesFree = 1024
	// recordBytesMax bounds the record of an open transaction, and the transactional ids that are
	// forgotten in one write. The topic has a max.message.bytes of 1 MiB as in Kafka.
	recordBytesMax = 1_000_000
	// expireMax bounds the transactional ids that one look forgets in one shard, in one write.
	expireMax = 5000
	// markRetryMin and markRetryMax bound the pause before markers are repeated.
	markRetryMin, markRetryMax = 10 * time.Millisecond, 5 * time.Second
	// markAttemptsTold is how many attempts fail, in about a second, before the log says so, once for
	// each transaction.
	markAttemptsTold = 7
)

// Options configure a Coordinator. Zero values mean the defaults.
type Options struct {
	// Partitions is the number of partitions of the transaction state topic, one shard each. It
	// must not change over the life of the data.
	Partitions int32
	// OpenLog opens one partition of the transaction state topic. It is called from a loader
	// goroutine, again after a failure, and never twice at the same time for one partition.
	OpenLog func(partition int32) (coordinator.Log, error)
	// Moves says that shards come and go with Lead and Resign, as in a cluster.
	Moves bool
	// Markers is how transactions end in partitions.
	Markers Markers
	// EnterElsewhere is EnterHere of the broker that has a transactional id. It is needed with Moves.
	EnterElsewhere func(ctx context.Context, r PartitionsRequest, mayAdd bool) error
	// NewProducerID returns an id that was never returned before.
	NewProducerID func() (batch.ProducerID, error)
	// GroupPartition is the partition of the offsets topic that holds a group.
	GroupPartition func(groupID string) TopicPartition
	// Clock is the time source.
	Clock clock.Clock
	// Logger is told about aborted transactions and failures.
	Logger *zap.Logger

	// Memory is the account of what clients make the coordinator keep; nil is one of its own with the
	// default limit.
	Memory *memory.Account

	// TimeoutMax bounds the timeout that a producer may ask for.
	TimeoutMax time.Duration
	// Check is the time between two looks for transactions that have timed out and for
	// transactional ids that nobody uses any more.
	Check time.Duration
	// IDRetention is how long a transactional id is known after its last use.
	IDRetention time.Duration
	// Patience is how long a request may wait for another one, or for the end of the last
	// transaction, before it gets ErrConcurrentTransactions.
	Patience time.Duration
	// WritesMax bounds the writes of one shard that wait for the disk.
	WritesMax int
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	setDefault(&o.Partitions, PartitionsDefault)
	setDefault(&o.TimeoutMax, TimeoutMaxDefault)
	setDefault(&o.Check, CheckDefault)
	setDefault(&o.IDRetention, IDRetentionDefault)
	setDefault(&o.Patience, PatienceDefault)
	setDefault(&o.WritesMax, WritesMaxDefault)
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.Memory == nil {
		o.Memory = memory.NewAccount(0, o.Logger)
	}
}

// Validate refuses what cannot work, and says what would.
func (o *Options) Validate() error {
	if o.OpenLog == nil || o.Markers == nil || o.NewProducerID == nil || o.GroupPartition == nil {
		return errors.New("txn: OpenLog, Markers, NewProducerID and GroupPartition must all be set")
	}
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"Partitions", int64(o.Partitions)},
		{"TimeoutMax", int64(o.TimeoutMax)},
		{"Check", int64(o.Check)},
		{"IDRetention", int64(o.IDRetention)},
		{"Patience", int64(o.Patience)},
		{"WritesMax", int64(o.WritesMax)},
	} {
		if f.value <= 0 {
			return fmt.Errorf("txn: %s is %d; use 0 for the default or a positive value",
				f.name, f.value)
		}
	}
	return nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
