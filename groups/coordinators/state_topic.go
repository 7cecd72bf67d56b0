package coordinators

import (
	"errors"
	"fmt"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Kafka's names for the internal topics that store group state and transaction state.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
)

// stateBatchMax limits the decompressed size of a batch in an internal topic. The batches that this
// package writes are not compressed.
const stateBatchMax = 64 << 20

// stateTopic is an internal topic whose partitions are a coordinator's logs. The topic is created
// on first use, so that a server without groups or transactions does not pay for it.
type stateTopic struct {
	replicas *replication.Manager
	name     string
	count    int32 // number of partitions to create
	configs  map[string]string
	logger   *zap.Logger
}

// compactedConfigs returns the configs of an internal topic, which follow Kafka's. Records must
// never expire by age, because the latest record of each key is the current state of a group or
// transaction.
func compactedConfigs(maxMessageBytes string) map[string]string {
	return map[string]string{
		metadata.ConfigCleanupPolicy:   "compact",
		metadata.ConfigSegmentBytes:    "104857600",
		metadata.ConfigScheduleEnable:  "false",
		metadata.ConfigDedupEnable:     "false",
		metadata.ConfigMaxMessageBytes: maxMessageBytes,
	}
}

func newOffsetsTopic(replicas *replication.Manager, l *zap.Logger) *stateTopic {
	configs := compactedConfigs("10485760")
	return &stateTopic{replicas, OffsetsTopic, groups.PartitionsDefault, configs, l}
}

func newTransactionsTopic(replicas *replication.Manager, l *zap.Logger) *stateTopic {
	configs := compactedConfigs("1048588")
	return &stateTopic{replicas, TransactionsTopic, txn.PartitionsDefault, configs, l}
}

// partitions returns the topic's partition count, or the count that it will be created with. The
// count maps IDs to partitions, so an existing topic's count always takes precedence.
func (t *stateTopic) partitions() int32 {
	if topic := t.replicas.Image().Topic(t.name); topic != nil {
		return int32(len(topic.Partitions))
	}
	return t.count
}

// open returns one partition's log, which may not exist yet.
func (t *stateTopic) open(index int32) *stateLog {
	return &stateLog{topic: t, index: index}
}

// find returns a partition of the topic, or nil if the topic does not exist yet.
func (t *stateTopic) find(index int32) (*partition.Partition, error) {
	topic := t.replicas.Image().Topic(t.name)
	if topic == nil {
		return nil, nil
	}
	return t.replicas.Partition(topic.ID, index)
}

// stateLog adapts one partition of a stateTopic to coordinator.Log.
type stateLog struct {
	topic *stateTopic
	index int32
	found atomic.Pointer[partition.Partition] // set once the topic exists
	epoch *batch.LeaderEpoch                  // leader epoch at load; nil on a single node
}

// partition returns the partition, or nil while the topic does not exist.
func (l *stateLog) partition() (*partition.Partition, error) {
	if p := l.found.Load(); p != nil {
		return p, nil
	}
	p, err := l.topic.find(l.index)
	if p != nil {
		l.found.Store(p)
	}
	return p, err
}

// existing is like partition, but returns an error if the topic does not exist.
func (l *stateLog) existing() (*partition.Partition, error) {
	p, err := l.partition()
	if err == nil && p == nil {
		err = fmt.Errorf("topic %s does not exist", l.topic.name)
	}
	return p, err
}

// Exists implements coordinator.Log. A partition that cannot be opened counts as existing.
func (l *stateLog) Exists() bool {
	p, err := l.partition()
	return p != nil || err != nil
}

// Create creates the topic unless it already exists.
func (l *stateLog) Create() error { return l.topic.create() }

func (t *stateTopic) create() error {
	if t.replicas.Image().Topic(t.name) != nil {
		return nil
	}
	if t.replicas.IsIsolated() { // Waiting for the quorum would keep the client from moving on.
		return fmt.Errorf("create topic %s: %w", t.name, cluster.ErrNoMetadataQuorum)
	}
	_, err := t.replicas.CreateTopic(replication.TopicSpec{
		Name: t.name, Partitions: t.count, ReplicationFactor: -1, Configs: t.configs, Internal: true,
	}, false)
	if errors.Is(err, metadata.ErrTopicExists) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.name, err)
	}
	t.logger.Info("topic created", zap.String("topic", t.name))
	return nil
}

// Append writes the records as one batch.
func (l *stateLog) Append(records []coordinator.Record) (coordinator.Pending, error) {
	p, err := l.existing()
	if err != nil {
		return nil, err
	}
	b, err := stateBatch(records, batch.BuilderOptions{}.NoProducer())
	if err != nil {
		return nil, fmt.Errorf("encode %d records for %s: %w", len(records), p.Name(), err)
	}
	ack, err := p.InEpoch(l.leaderEpoch()).AppendLocal(b)
	if err != nil {
		return nil, err
	}
	return pending{ack}, nil
}

// Epoch returns the partition's leader epoch, or 0 if the partition does not exist yet.
func (l *stateLog) Epoch() int32 {
	p, err := l.partition()
	if err != nil || p == nil {
		return 0
	}
	return int32(l.leaderEpoch())
}

// Replay reads every record up to the high watermark. A log that does not exist yet has none.
func (l *stateLog) Replay(fn func(key, value []byte) error) error {
	p, err := l.partition()
	if err != nil || p == nil {
		return err
	}
	return p.ReadAll(p.LogStart(), func(b batch.Batch) error { return replayBatch(b, fn) })
}

// stateBatch encodes records as a batch. It does not compress, because most batches hold a single
// small record.
func stateBatch(records []coordinator.Record, o batch.BuilderOptions) (batch.Batch, error) {
	if len(records) == 0 {
		return nil, errors.New("a batch needs a record")
	}
	o.BaseTimestamp = records[0].Timestamp
	builder := batch.NewBuilder(o)
	for _, r := range records {
		err := builder.Append(batch.RecordFields{TimestampMs: r.Timestamp, Key: r.Key, Value: r.Value})
		if err != nil {
			return nil, err
		}
	}
	return builder.Build(nil)
}

func replayBatch(b batch.Batch, fn func(key, value []byte) error) error {
	reader, err := batch.NewReader(b, stateBatchMax)
	if err != nil {
		return err
	}
	defer reader.Close()
	for {
		record, ok, err := reader.Next()
		if err != nil || !ok {
			return err
		}
		if err := fn(record.Key, record.Value); err != nil {
			return err
		}
	}
}

// pending adapts a progress.Ack to coordinator.Pending.
type pending struct{ ack *progress.Ack }

// Done is closed when the records are below the high watermark, or never will be.
func (p pending) Done() <-chan struct{} { return p.ack.Done() }

// Err is nil when the records are durable.
func (p pending) Err() error {
	_, err := p.ack.Result()
	return err
}
