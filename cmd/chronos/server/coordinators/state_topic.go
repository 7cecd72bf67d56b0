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
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Kafka's names of the topics that hold groups with their offsets, and transactional ids.
const (
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
)

// stateBatchMax bounds what one batch of such a topic may inflate to; ours are not compressed.
const stateBatchMax = 64 << 20

// stateTopic gives a coordinator its logs: the partitions of an internal topic. The topic is made
// when it is first needed, so that a server without groups or transactions does not carry it.
type stateTopic struct {
	replicas *replication.Manager
	name     string
	count    int32 // of partitions, when it is made
	configs  map[string]string
	logger   *zap.Logger
}

// compacted are Kafka's own settings of both topics. Nothing in them may age away: the newest
// record of a key is what a group has committed, or where a transaction stands.
func compacted(maxMessageBytes string) map[string]string {
	return map[string]string{
		metadata.ConfigCleanupPolicy:   "compact",
		metadata.ConfigSegmentBytes:    "104857600",
		metadata.ConfigScheduleEnable:  "false",
		metadata.ConfigDedupEnable:     "false",
		metadata.ConfigMaxMessageBytes: maxMessageBytes,
	}
}

func newOffsetsTopic(replicas *replication.Manager, l *zap.Logger) *stateTopic {
	configs := compacted("10485760")
	return &stateTopic{replicas, OffsetsTopic, groups.PartitionsDefault, configs, l}
}

func newTransactionsTopic(replicas *replication.Manager, l *zap.Logger) *stateTopic {
	configs := compacted("1048588")
	return &stateTopic{replicas, TransactionsTopic, txn.PartitionsDefault, configs, l}
}

// partitions is how many there are, or will be: the number decides where a group or a transactional
// id is kept, so it is never another one than the topic's.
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

// find returns a partition of the topic, nil while the topic does not exist.
func (t *stateTopic) find(index int32) (*partition.Partition, error) {
	topic := t.replicas.Image().Topic(t.name)
	if topic == nil {
		return nil, nil
	}
	return t.replicas.Partition(topic.ID, index)
}

// stateLog is one partition of such a topic as its coordinator sees it.
type stateLog struct {
	topic *stateTopic
	index int32
	found atomic.Pointer[partition.Partition] // set once the topic exists
	epoch *batch.LeaderEpoch                  // of the leadership that it is for, in a cluster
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

// existing is partition for what needs one.
func (l *stateLog) existing() (*partition.Partition, error) {
	p, err := l.partition()
	if err == nil && p == nil {
		err = fmt.Errorf("there is no topic %s", l.topic.name)
	}
	return p, err
}

// Exists implements coordinator.Log. A partition that cannot be opened is there.
func (l *stateLog) Exists() bool {
	p, err := l.partition()
	return p != nil || err != nil
}

// Create makes the topic, unless another partition's log was first.
func (l *stateLog) Create() error { return l.topic.create() }

func (t *stateTopic) create() error {
	if t.replicas.Image().Topic(t.name) != nil {
		return nil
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
	ack, err := p.In(l.leaderEpoch()).AppendLocal(b)
	if err != nil {
		return nil, err
	}
	return pending{ack}, nil
}

// Epoch is the partition's leader epoch, 0 while it does not exist.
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

// stateBatch encodes records for the log. It is not compressed: most hold a single small record.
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

// pending is a replication ack as package groups sees it.
type pending struct{ ack *progress.Ack }

// Done is closed when the records are below the high watermark, or never will be.
func (p pending) Done() <-chan struct{} { return p.ack.Done() }

// Err is nil when the records are durable.
func (p pending) Err() error {
	_, err := p.ack.Result()
	return err
}
