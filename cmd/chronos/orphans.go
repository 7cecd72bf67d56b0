package main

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

// endOrphans aborts transactions that are open in a partition and that no coordinator would ever
// end: readers of committed records would wait there for good. Only a power cut in --fsync-mode
// periodic leaves any. It takes the last interval of each log by itself: from the coordinator's the
// record that names the partition, or from the partition's the marker. This has to come before the
// first client, which could begin a transaction meanwhile.
func (s *server) endOrphans(ctx context.Context) {
	open := openTxns(s.replicas)
	if len(open) == 0 || !s.awaitCoordinators(ctx) {
		return
	}
	known, err := s.knownTxns()
	if err != nil {
		s.logger.Warn("nobody looks for transactions without a coordinator", zap.Error(err))
		return
	}
	for _, o := range open {
		d, ok := known[o.ID]
		if ok && d.Producer.Epoch >= o.Epoch && slices.Contains(d.Partitions, o.at) {
			continue // its coordinator ends it
		}
		err := s.abortOrphan(ctx, o)
		if errors.Is(err, txn.ErrMarkerRefused) {
			continue // its coordinator has ended it meanwhile
		}
		s.logger.Warn("a power cut has left a transaction without a coordinator; it is aborted",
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

// awaitCoordinators reports false if they are not loaded in time.
func (s *server) awaitCoordinators(ctx context.Context) bool {
	timer := s.clock.NewTimer(orphansWaitMax)
	defer timer.Stop()
	for _, ready := range []<-chan struct{}{s.groups.Ready(), s.transactions.Ready()} {
		select {
		case <-ready:
		case <-timer.C():
			s.logger.Warn("groups or transactions do not load; transactions may stay open without them")
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// knownTxns returns what the coordinator knows, by producer.
func (s *server) knownTxns() (map[batch.ProducerID]txn.Description, error) {
	all, _, err := s.transactions.List(txn.ListFilter{
		States: []string{txn.Ongoing.String(), txn.PrepareCommit.String(), txn.PrepareAbort.String()},
	})
	known := make(map[batch.ProducerID]txn.Description, len(all))
	for _, l := range all {
		if d, err := s.transactions.Describe(l.TransactionalID); err == nil {
			known[l.Producer.ID] = d
		}
	}
	return known, err
}

func (s *server) abortOrphan(ctx context.Context, o openTxn) error {
	p, err := markers{s.replicas, s.groups}.Write(o.at, txn.Marker{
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
