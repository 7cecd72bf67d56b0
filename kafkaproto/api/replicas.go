package api

import (
	"context"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Origin is the producer without an id that a connection is.
type Origin = partition.Origin

// NewOrigin returns the origin of a new connection.
func NewOrigin() *Origin { return partition.NewOrigin() }

// Replicas is the node's topics and partitions: what this package needs of a replication.Manager.
type Replicas interface {
	// Image is the metadata now; its topics are open.
	Image() Image
	// NodeID is this node.
	NodeID() int32
	// CreateTopic makes a topic, durable when it returns.
	CreateTopic(spec replication.TopicSpec, validateOnly bool) (*metadata.Topic, error)
	// CreateTopicsContext makes several, at the cost of one. ctx ends a wait for other brokers.
	CreateTopicsContext(
		ctx context.Context, specs []replication.TopicSpec, validateOnly bool,
	) []replication.CreatedTopic
	// AddPartitions gives a topic more partitions, durable when it returns.
	AddPartitions(
		ctx context.Context, spec replication.GrowSpec, validateOnly bool,
	) (*metadata.Topic, error)
	// DeleteTopicContext deletes a topic and all that is in it. ctx ends a wait for other brokers.
	DeleteTopicContext(ctx context.Context, id metadata.TopicID) error
	// ChangeConfigs changes a topic's configs, durable when it returns.
	ChangeConfigs(id metadata.TopicID, change replication.ConfigChange, validateOnly bool) error
	// ChangeDefaults changes configs that topics have which do not set them, durable when it returns.
	ChangeDefaults(change replication.ConfigChange, validateOnly bool) error
	// ChangeGroupConfigs changes a group's configs, durable when it returns.
	ChangeGroupConfigs(id string, change replication.ConfigChange, validateOnly bool) error
	// LogDir is the data directory with those partitions in it that are wanted.
	LogDir(wanted func(topic string, index int32) bool) replication.LogDir
	// Partition finds a partition that this node leads.
	Partition(id metadata.TopicID, index int32) (Partition, error)
	// ChangeQuotas changes single quotas of clients, durable when it returns.
	ChangeQuotas(change metadata.SetQuotas, validateOnly bool) error
	// MetadataEnd is the offset that the next change of the metadata gets.
	MetadataEnd() batch.Offset
	// NextProducerID hands out an id that was never handed out before.
	NextProducerID() (batch.ProducerID, error)
	// NewWatcher returns a watcher that Partition.Watch accepts: of high watermarks, or, for who
	// reads committed records, of last stable offsets.
	NewWatcher(committed bool) Watcher
}

// Cluster is what a broker knows of the others.
type Cluster interface {
	View() *cluster.View
	// Changed is closed when there is a newer view.
	Changed() <-chan struct{}
	// Sync waits until Replicas.Image has all changes that were made when it was called.
	Sync(ctx context.Context) error
	// Responds says whether another broker responds right now. It waits for a moment only.
	Responds(ctx context.Context, node int32) bool
	// Replica is Replicas.Partition for one that need not lead.
	Replica(id metadata.TopicID, index int32) (Partition, error)
	// FindCoordinator returns the broker that has a group, or a transactional id.
	FindCoordinator(key string, isTransaction bool) (node int32, err error)
	// AwaitsShards says that groups, or transactional ids, may be on their way to this broker.
	AwaitsShards(ofTransactions bool) bool
}

// Image is one immutable state of the metadata: a metadata.Image.
type Image interface {
	ClusterID() string
	// Topic and TopicByID return nil for a topic that does not exist; Topics is ordered by name.
	Topic(name string) *metadata.Topic
	TopicByID(id metadata.TopicID) *metadata.Topic
	Topics() []*metadata.Topic
	// Group returns nil for a group that nothing is configured for; Groups are all
	// others.
	Group(id string) *metadata.Group
	Groups() []*metadata.Group
	// Defaults are the configs that topics have which do not set them, as far as they were changed.
	Defaults() map[string]string
	// Starts counts the starts of the node that leads.
	Starts() int32
	// Quotas are the rates that clients are held to, by whom they are for.
	Quotas() map[metadata.QuotaOwner]metadata.Quotas
}

// Partition is what this package needs of a partition.Partition.
type Partition interface {
	// Append takes one batch; the frame it lies in may be used again when it returns.
	Append(ctx context.Context, raw batch.Batch, o partition.AppendOptions) (Ack, error)
	// InTransaction says whether the producer has a transaction open here in this epoch.
	InTransaction(id batch.ProducerID, epoch batch.ProducerEpoch) bool
	// Producers returns the producers that the partition remembers, by id.
	Producers() []producers.Info
	// GuardTransaction returns a guard for AppendOptions.
	GuardTransaction() producers.TxnGuard
	// Read appends whole batches to dst.
	Read(dst []byte, r partition.FetchRead) ([]byte, partition.FetchState, error)
	// Served counts what an answer holds of the partition.
	Served(bytes, records int)
	// Watch tells w of the bytes above the offset that can be read from now on, and wakes it at
	// once if some are there already; Unwatch ends that.
	Watch(w Watcher, above batch.Offset)
	Unwatch(w Watcher)
	// DeleteRecords moves the start forward, and returns the start that there is then.
	DeleteRecords(ctx context.Context, before batch.Offset) (batch.Offset, error)
	HighWatermark() batch.Offset
	LastStable() batch.Offset
	LogStart() batch.Offset
	LeaderEpoch() batch.LeaderEpoch
	// CheckEpoch compares the leader epoch that a client knows; -1 is not compared.
	CheckEpoch(current batch.LeaderEpoch) error
	// OffsetForTime answers ListOffsets: -1, -2, -3, or a time in Unix milliseconds.
	OffsetForTime(ts int64, readCommitted bool) (partition.FoundOffset, error)
	// EpochEnd answers OffsetForLeaderEpoch.
	EpochEnd(e batch.LeaderEpoch) (batch.LeaderEpoch, batch.Offset)
}

// Ack is the promise of a produce answer: a progress.Ack.
type Ack interface {
	Done() <-chan struct{}
	// IsDone reports whether Done is closed, and makes no channel for it.
	IsDone() bool
	Result() (progress.AppendResult, error)
}

// Watcher tells that watched high watermarks have passed enough bytes: a progress.Watcher.
type Watcher interface {
	// Need says how many more bytes are to come before the watcher is woken; called before Watch.
	Need(bytes int64)
	C() <-chan struct{}
}

// Groups is what this package needs of a groups.Coordinator.
type Groups interface {
	Join(r groups.JoinRequest, reply func(groups.JoinResponse))
	Sync(r groups.SyncRequest, reply func(groups.SyncResponse))
	Heartbeat(r groups.HeartbeatRequest) error
	Leave(r groups.LeaveRequest) groups.LeaveResponse
	Commit(r groups.CommitRequest, reply func(groups.CommitResponse))
	CommitInTransaction(r groups.TxnCommitRequest, reply func(groups.CommitResponse))
	Fetch(r groups.FetchRequest) groups.FetchResponse
	List(f groups.ListFilter) ([]groups.Listing, error)
	Describe(groupID string) (groups.Description, error)
	DeleteGroup(groupID string, reply func(error))
	DeleteOffsets(r groups.DeleteOffsetsRequest, reply func(groups.CommitResponse))
	ForgetTopic(name string, id groups.TopicID) error

	ConsumerHeartbeat(
		groupID string, r consumer.HeartbeatRequest, reply func(consumer.HeartbeatResponse),
	)
	DescribeConsumers(groupID string) (consumer.Description, error)

	ShareHeartbeat(groupID string, r share.HeartbeatRequest, reply func(share.HeartbeatResponse))
	DescribeShares(groupID string) (share.Description, error)
	ResetShares(groupID string, starts []groups.ShareStart, reply func(error))
	RemoveShares(groupID string, topics []assignor.TopicID, reply func(error))
}

// ReplicasOf makes a manager fit Replicas.
func ReplicasOf(m *replication.Manager) Replicas { return manager{m} }

// manager narrows a replication.Manager. It and partition are one pointer wide, so that passing
// them as interfaces allocates nothing.
type manager struct{ *replication.Manager }

func (m manager) Image() Image { return m.Manager.Image() }

func (m manager) Partition(id metadata.TopicID, index int32) (Partition, error) {
	if b := m.Broker(); b != nil {
		return narrow(b.Leading(id, index))
	}
	return narrow(m.Manager.Partition(id, index))
}

func narrow(p *partition.Partition, err error) (Partition, error) {
	if err != nil {
		return nil, err
	}
	return narrowed{p}, nil
}

// FindCoordinator is that of Cluster.
type FindCoordinator func(key string, isTransaction bool) (node int32, err error)

// AwaitsShards is that of Cluster.
type AwaitsShards func(ofTransactions bool) bool

// ClusterOf makes a manager fit Cluster; nil for a single node.
func ClusterOf(m *replication.Manager, find FindCoordinator, awaits AwaitsShards) Cluster {
	if m.Broker() == nil {
		return nil
	}
	return inCluster{m, find, awaits}
}

type inCluster struct {
	m      *replication.Manager
	find   FindCoordinator
	awaits AwaitsShards
}

func (c inCluster) View() *cluster.View { return c.m.Broker().View() }

func (c inCluster) Changed() <-chan struct{} { return c.m.Broker().Changed() }

func (c inCluster) Sync(ctx context.Context) error { return c.m.Broker().Sync(ctx) }

func (c inCluster) Responds(ctx context.Context, node int32) bool {
	return c.m.Broker().Responds(ctx, node)
}

func (c inCluster) Replica(id metadata.TopicID, index int32) (Partition, error) {
	return narrow(c.m.Partition(id, index))
}

func (c inCluster) FindCoordinator(key string, isTransaction bool) (int32, error) {
	return c.find(key, isTransaction)
}

func (c inCluster) AwaitsShards(ofTransactions bool) bool { return c.awaits(ofTransactions) }

func (m manager) NewWatcher(committed bool) Watcher {
	if committed {
		return progress.NewCommittedWatcher()
	}
	return progress.NewWatcher()
}

// narrowed is a partition.Partition as a Partition.
type narrowed struct{ *partition.Partition }

func (p narrowed) Append(
	ctx context.Context, raw batch.Batch, o partition.AppendOptions,
) (Ack, error) {
	a, err := p.Partition.Append(ctx, raw, o)
	if err != nil {
		return nil, err // Not a nil *Ack in an interface, which would not be nil.
	}
	return a, nil
}

// Watch accepts what NewWatcher made, as its doc says.
func (p narrowed) Watch(w Watcher, above batch.Offset) {
	if own, ok := w.(*progress.Watcher); ok {
		p.Partition.Watch(own, above)
	}
}

func (p narrowed) Unwatch(w Watcher) {
	if own, ok := w.(*progress.Watcher); ok {
		p.Partition.Unwatch(own)
	}
}
