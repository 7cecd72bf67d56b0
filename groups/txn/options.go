package txn

import (
	"cmp"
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

// The defaults of Options. They equal Kafka's unless noted.
const (
	PartitionsDefault = 50
	// TimeoutMaxDefault is the timeout that Flink's exactly-once sink asks for. Kafka's default is 15
	// minutes.
	TimeoutMaxDefault  = time.Hour
	CheckDefault       = 10 * time.Second
	IDRetentionDefault = 7 * 24 * time.Hour
	// WaitTimeoutDefault is how long a request waits for the previous transaction to complete. Kafka
	// rejects the request at once, or after 100 ms when it adds a partition for a Produce request.
	WaitTimeoutDefault = time.Second
	// WritesMaxDefault limits the in-flight writes of one shard.
	WritesMaxDefault = 1024
)

// Limits that no option changes.
const (
	// idBytesMax limits a transactional ID, which is stored with an int16 length.
	idBytesMax = 32767
	// waitingMax limits the requests that wait for one transactional ID. Further requests fail at
	// once.
	waitingMax = 64
	// partitionBytesFree is the memory that a transaction's partitions may use even at the memory
	// limit. It fits about 40 partitions.
	partitionBytesFree = 1024
	// recordBytesMax limits the record of an open transaction, and the total size of the IDs expired
	// in one write. As in Kafka, the topic's max.message.bytes is 1 MiB.
	recordBytesMax = 1_000_000
	// expireMax limits the transactional IDs that one check expires in a shard, all in one write.
	expireMax = 5000
	// markerWarnAttempt is the failed attempt, after about a second, that logs a transaction's only
	// warning.
	markerWarnAttempt = 7
)

// Options configure a Coordinator. Zero values mean the defaults.
type Options struct {
	// Partitions is the number of partitions of the transaction state topic, one shard each. It
	// must not change over the life of the data.
	Partitions int32
	// OpenLog opens one partition of the transaction state topic. It is called from a loader
	// goroutine, again after a failure, and never twice at the same time for one partition.
	OpenLog func(partition int32) (coordinator.Log, error)
	// Clustered means that Lead and Resign load and unload the shards.
	Clustered bool
	// Markers writes transaction markers to partitions.
	Markers Markers
	// VerifyOrAddRemote calls VerifyOrAddLocal on the broker that coordinates the transactional ID. It
	// is required if Clustered is set.
	VerifyOrAddRemote func(ctx context.Context, r PartitionsRequest, mayAdd bool) error
	// NewProducerID returns a producer ID that was never returned before.
	NewProducerID func() (batch.ProducerID, error)
	// GroupPartition is the partition of the offsets topic that holds a group.
	GroupPartition func(groupID string) TopicPartition
	// Clock is the time source.
	Clock clock.Clock
	// Logger logs aborted transactions and failures.
	Logger *zap.Logger

	// Memory limits the memory of the transactional IDs. If it is nil, the coordinator uses its own
	// account with the default limit.
	Memory *memory.Account

	// TimeoutMax bounds the timeout that a producer may ask for.
	TimeoutMax time.Duration
	// Check is the interval between checks for timed-out transactions and expired transactional IDs.
	Check time.Duration
	// IDRetention is how long a transactional ID is kept after its last use.
	IDRetention time.Duration
	// WaitTimeout is how long a request waits for another request or for the previous transaction to
	// complete. It then fails with ErrConcurrentTransactions.
	WaitTimeout time.Duration
	// WritesMax limits the in-flight writes of one shard.
	WritesMax int
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	o.Partitions = cmp.Or(o.Partitions, PartitionsDefault)
	o.TimeoutMax = cmp.Or(o.TimeoutMax, TimeoutMaxDefault)
	o.Check = cmp.Or(o.Check, CheckDefault)
	o.IDRetention = cmp.Or(o.IDRetention, IDRetentionDefault)
	o.WaitTimeout = cmp.Or(o.WaitTimeout, WaitTimeoutDefault)
	o.WritesMax = cmp.Or(o.WritesMax, WritesMaxDefault)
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

// Validate returns an error that describes the first invalid option.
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
		{"WaitTimeout", int64(o.WaitTimeout)},
		{"WritesMax", int64(o.WritesMax)},
	} {
		if f.value <= 0 {
			return fmt.Errorf("txn: %s is %d; use 0 for the default or a positive value",
				f.name, f.value)
		}
	}
	return nil
}
