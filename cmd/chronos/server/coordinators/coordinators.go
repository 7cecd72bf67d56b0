package coordinators

import (
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// Coordinators holds the group coordinator and the transaction coordinator of one server.
type Coordinators struct {
	Groups       *groups.Coordinator
	Transactions *txn.Coordinator

	replicas *replication.Manager
	broker   *cluster.Broker // nil on a single node
	loader   *shardLoader    // nil until JoinCluster
	clock    clock.Clock
	logger   *zap.Logger

	offsetsTopic, transactionsTopic *stateTopic
}

// Open starts both coordinators, which load their state in the background. o holds the group
// settings and the memory account that both share; Open fills in the logs, topics, clock and
// logger. The coordinators use the clock of replicas, and clk only times AwaitLoaded.
func Open(
	replicas *replication.Manager, o groups.Options, clk clock.Clock, logger *zap.Logger,
) (_ *Coordinators, err error) {
	offsets, transactions := newOffsetsTopic(replicas, logger), newTransactionsTopic(replicas, logger)
	c := &Coordinators{
		replicas: replicas, broker: replicas.Broker(), clock: clk, logger: logger,
		offsetsTopic: offsets, transactionsTopic: transactions,
	}
	o.Partitions, o.Clustered = offsets.partitions(), c.broker != nil
	o.OpenLog = func(p int32) (coordinator.Log, error) { return offsetsLog{offsets.open(p)}, nil }
	o.Topics, o.Clock, o.Logger = newTopicSource(replicas).current, replicas.Clock(), logger
	if c.Groups, err = groups.Open(o); err != nil {
		return nil, err
	}
	var writer txn.Markers = markers{replicas, c.Groups}
	if c.broker != nil {
		writer = clusterMarkers{c}
	}
	c.Transactions, err = txn.Open(txn.Options{
		Clustered: c.broker != nil, VerifyOrAddRemote: c.enterRemote,
		Partitions:    transactions.partitions(),
		OpenLog:       func(p int32) (coordinator.Log, error) { return transactions.open(p), nil },
		Markers:       writer,
		NewProducerID: replicas.NextProducerID,
		GroupPartition: func(groupID string) txn.TopicPartition {
			return txn.TopicPartition{Topic: OffsetsTopic, Partition: c.Groups.PartitionFor(groupID)}
		},
		Memory: o.Memory, Clock: replicas.Clock(), Logger: logger,
	})
	if err != nil {
		return nil, errors.Join(err, c.Groups.Close())
	}
	return c, nil
}

// JoinCluster starts to serve the transaction RPCs of other brokers, and to load and unload
// coordinator shards as partition leadership changes. A single node must not call it.
func (c *Coordinators) JoinCluster() {
	c.serveTransactions()
	c.loader = startShardLoader(c)
}

// CreateOffsetsTopic creates the offsets topic unless it exists.
func (c *Coordinators) CreateOffsetsTopic() error { return c.offsetsTopic.create() }

// Close stops both coordinators. The transaction coordinator stops first, because it writes markers
// through the group coordinator.
func (c *Coordinators) Close() error {
	if c.loader != nil {
		c.loader.stop()
	}
	return errors.Join(c.Transactions.Close(), c.Groups.Close())
}
