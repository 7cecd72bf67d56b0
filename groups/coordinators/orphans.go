package coordinators

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// orphansWaitMax limits how long startup waits for the coordinators to load before it checks for
// orphaned transactions. A coordinator that cannot load must not block all clients.
const orphansWaitMax = time.Minute

// openTxn is a transaction that is open in a partition.
type openTxn struct {
	at txn.TopicPartition
	producers.Info
}

// AbortOrphans aborts transactions that are open in a partition but that no coordinator would ever
// end. They would block read_committed consumers forever.
//
// Only a power failure with --fsync-mode periodic causes such orphans. Each log then loses its
// unsynced tail independently: the coordinator can lose the record that added the partition, or the
// partition can lose the marker.
//
// AbortOrphans must run before the server accepts clients, which could start new transactions
// during the check.
func (c *Coordinators) AbortOrphans(ctx context.Context) {
	open := openTxns(c.replicas)
	if len(open) == 0 || !c.AwaitLoaded(ctx) {
		return
	}
	known, err := c.knownTxns()
	if err != nil {
		c.logger.Warn("cannot list transactions; skipping the check for orphaned transactions",
			zap.Error(err))
		return
	}
	for _, o := range open {
		d, ok := known[o.ID]
		if ok && d.Producer.Epoch >= o.Epoch && slices.Contains(d.Partitions, o.at) {
			continue // The coordinator will end this transaction.
		}
		err := c.abortOrphan(ctx, o)
		if errors.Is(err, txn.ErrMarkerRejected) {
			continue // The coordinator has ended the transaction in the meantime.
		}
		c.logger.Warn("aborting a transaction that a power failure left without a coordinator",
			zap.String("topic", o.at.Topic), zap.Int32("partition", o.at.Partition),
			zap.Int64("producer_id", int64(o.ID)), zap.Error(err))
	}
}

// openTxns returns the open transactions of all partitions.
func openTxns(replicas *replication.Manager) (all []openTxn) {
	for _, topic := range replicas.Image().Topics() {
		for i := range topic.Partitions {
			p, err := replicas.Partition(topic.ID, int32(i))
			if err != nil {
				continue // An offline partition cannot accept a marker.
			}
			for _, producer := range p.Producers() {
				if producer.TxnFirst != batch.NoOffset {
					at := txn.TopicPartition{Topic: topic.Name, Partition: int32(i)}
					all = append(all, openTxn{at, producer})
				}
			}
		}
	}
	return all
}

// AwaitLoaded waits up to orphansWaitMax for both coordinators to load their state, and reports
// whether they did.
func (c *Coordinators) AwaitLoaded(ctx context.Context) bool {
	timer := c.clock.NewTimer(orphansWaitMax)
	defer timer.Stop()
	for _, ready := range []<-chan struct{}{c.Groups.Ready(), c.Transactions.Ready()} {
		select {
		case <-ready:
		case <-timer.C():
			c.logger.Warn(
				"timeout while loading groups and transactions; orphaned transactions may stay open")
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// knownTxns returns the coordinator's unfinished transactions, by producer ID.
func (c *Coordinators) knownTxns() (map[batch.ProducerID]txn.Description, error) {
	all, _, err := c.Transactions.List(txn.ListFilter{
		States: []string{txn.Ongoing.String(), txn.PrepareCommit.String(), txn.PrepareAbort.String()},
	})
	known := make(map[batch.ProducerID]txn.Description, len(all))
	for _, l := range all {
		if d, err := c.Transactions.Describe(l.TransactionalID); err == nil {
			known[l.Producer.ID] = d
		}
	}
	return known, err
}

func (c *Coordinators) abortOrphan(ctx context.Context, o openTxn) error {
	p, err := markers{c.replicas, c.Groups}.Write(o.at, txn.Marker{
		Producer:         txn.Producer{ID: o.ID, Epoch: o.Epoch},
		CoordinatorEpoch: max(o.CoordinatorEpoch, 0),
	})
	if err != nil {
		return err
	}
	select {
	case <-p.Done():
		return p.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}
