package coordinators

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/base/task"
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
// settings and the memory account that both share, and t the transaction settings. Open fills in
// the logs, topics, clock and logger. The coordinators use the clock of replicas without its
// advances, and clk only times AwaitLoaded and AwaitMarkers.
func Open(
	replicas *replication.Manager, o groups.Options, t txn.Options, clk clock.Clock,
	logger *zap.Logger,
) (_ *Coordinators, err error) {
	offsets, transactions := newOffsetsTopic(replicas, logger), newTransactionsTopic(replicas, logger)
	c := &Coordinators{
		replicas: replicas, broker: replicas.Broker(), clock: clk, logger: logger,
		offsetsTopic: offsets, transactionsTopic: transactions,
	}
	o.Partitions, o.Clustered = offsets.partitions(), c.broker != nil
	o.OpenLog = func(p int32) (coordinator.Log, error) { return offsetsLog{offsets.open(p)}, nil }
	o.Topics, o.Logger = newTopicSource(replicas).current, logger
	o.Truncations = func() groups.Truncations { return replicas.Image() }
	o.Clock = clock.Unadvanced(replicas.Clock())
	c.Groups, err = groups.Open(o)
	if err != nil {
		return nil, err
	}
	var writer txn.Markers = markers{replicas, c.Groups}
	if c.broker != nil {
		writer = clusterMarkers{c}
	}
	t.Partitions, t.Clustered = transactions.partitions(), c.broker != nil
	t.OpenLog = func(p int32) (coordinator.Log, error) { return transactions.open(p), nil }
	t.Markers, t.VerifyOrAddRemote, t.NewProducerID = writer, c.enterRemote, replicas.NextProducerID
	t.GroupPartition = func(groupID string) txn.TopicPartition {
		return txn.TopicPartition{Topic: OffsetsTopic, Partition: c.Groups.PartitionFor(groupID)}
	}
	t.Memory, t.Clock, t.Logger = o.Memory, o.Clock, logger
	c.Transactions, err = txn.Open(t)
	if err != nil {
		return nil, errors.Join(err, c.Groups.Close())
	}
	return c, nil
}

// JoinCluster starts to serve the transaction RPCs of other brokers, and to load and unload
// coordinator shards as partition leadership changes. A single node must not call it.
func (c *Coordinators) JoinCluster() {
	c.serveTransactions()
	positionMethod.Serve(c.broker, c.restoreLocally)
	c.loader = startShardLoader(c)
}

// CreateOffsetsTopic creates the offsets topic unless it exists.
func (c *Coordinators) CreateOffsetsTopic() error { return c.offsetsTopic.create() }

// markersPoll is the interval at which AwaitMarkers checks the transactions.
const markersPoll = time.Millisecond

// AwaitMarkers waits until no transaction is committing or aborting. A client gets the response to
// its commit before the markers are written.
func (c *Coordinators) AwaitMarkers(ctx context.Context) error {
	filter := txn.ListFilter{States: []string{txn.PrepareCommit.String(), txn.PrepareAbort.String()}}
	for {
		ending, _, err := c.Transactions.List(filter)
		if err != nil || len(ending) == 0 {
			return err
		}
		if !task.Sleep(c.clock, markersPoll, ctx.Done()) {
			return fmt.Errorf("transaction %q has not written its markers: %w",
				ending[0].TransactionalID, context.Cause(ctx))
		}
	}
}

// Close stops both coordinators. The transaction coordinator stops first, because it writes markers
// through the group coordinator.
func (c *Coordinators) Close() error {
	if c.loader != nil {
		c.loader.stop()
	}
	return errors.Join(c.Transactions.Close(), c.Groups.Close())
}
