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

// orphansWaitMax bounds how long a start waits for the coordinators to load before it looks for
// orphans; one that cannot load must not keep all clients out.
const orphansWaitMax = time.Minute

// openTxn is a transaction that is open in a partition.
type openTxn struct {
	at txn.TopicPartition
	producers.Info
}

// AbortOrphans aborts transactions that are open in a partition and that no coordinator would ever
// end: readers of committed records would wait there for good. Only a power cut in --fsync-mode
// periodic leaves any. It takes the last interval of each log by itself: from the coordinator's the
// record that names the partition, or from the partition's the marker. This has to come before the
// first client, which could begin a transaction meanwhile.
func (c *Coordinators) AbortOrphans(ctx context.Context) {
	open := openTxns(c.replicas)
	if len(open) == 0 || !c.AwaitLoaded(ctx) {
		return
	}
	known, err := c.knownTxns()
	if err != nil {
		c.logger.Warn("nobody looks for transactions without a coordinator", zap.Error(err))
		return
	}
	for _, o := range open {
		d, ok := known[o.ID]
		if ok && d.Producer.Epoch >= o.Epoch && slices.Contains(d.Partitions, o.at) {
			continue // its coordinator ends it
		}
		err := c.abortOrphan(ctx, o)
		if errors.Is(err, txn.ErrMarkerRefused) {
			continue // its coordinator has ended it meanwhile
		}
		c.logger.Warn("a power cut has left a transaction without a coordinator; it is aborted",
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
				continue // it is offline, and takes no marker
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

// AwaitLoaded reports false if they are not loaded in time.
func (c *Coordinators) AwaitLoaded(ctx context.Context) bool {
	timer := c.clock.NewTimer(orphansWaitMax)
	defer timer.Stop()
	for _, ready := range []<-chan struct{}{c.Groups.Ready(), c.Transactions.Ready()} {
		select {
		case <-ready:
		case <-timer.C():
			c.logger.Warn("groups or transactions do not load; transactions may stay open without them")
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// knownTxns returns what the coordinator knows, by producer.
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
