package coordinators

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// These RPC requests connect a transaction's coordinator with partitions on other brokers.

type (
	// markerRequest asks a partition's leader to write a transaction marker. The leader epoch must
	// match Epoch.
	markerRequest struct {
		Topic  metadata.TopicID  `json:"Topic"`
		Index  int32             `json:"Index"`
		Epoch  batch.LeaderEpoch `json:"Epoch"`
		Marker txn.Marker        `json:"Marker"`
	}
	// enterRequest carries the arguments of txn.Coordinator.VerifyOrAdd. ID is a byte slice, because a
	// transactional ID need not be valid UTF-8.
	enterRequest struct {
		ID         []byte               `json:"ID"`
		Producer   txn.Producer         `json:"Producer"`
		Partitions []txn.TopicPartition `json:"Partitions"`
		MayAdd     bool                 `json:"MayAdd"`
		// Version is the metadata version in which the sender found the partitions. The coordinator
		// addresses markers by topic name, so it must first apply at least this version.
		Version metadata.Version `json:"Version"`
		Stages  bool             `json:"Stages,omitempty"`
	}
)

var (
	markerMethod = cluster.Method[markerRequest, struct{}]{
		Name: "write marker",
		Errors: []cluster.WireError{
			{Name: "marker refused", Err: txn.ErrMarkerRejected},
			{Name: "producer epoch is older than the current one", Err: producers.ErrInvalidProducerEpoch},
			{Name: "transaction coordinator is fenced", Err: producers.ErrTransactionCoordinatorFenced},
		}, CheckRequest: (*markerRequest).validate,
	}
	enterMethod = cluster.Method[enterRequest, struct{}]{
		Name: "enter transaction",
		Errors: []cluster.WireError{
			{Name: "invalid transactional id", Err: txn.ErrInvalidID},
			{Name: "the last transaction is still being ended", Err: txn.ErrConcurrentTransactions},
			{Name: "producer is fenced", Err: txn.ErrProducerFenced},
			{Name: "not possible in this state of the transaction", Err: txn.ErrInvalidState},
			{Name: "not the producer id of this transactional id", Err: txn.ErrInvalidProducerIDMapping},
			{Name: "partition is not in the transaction", Err: txn.ErrNotInTransaction},
			{Name: "coordinator limit reached", Err: coordinator.ErrLimit},
		},
		CheckRequest: (*enterRequest).validate,
	}
)

func (q *markerRequest) validate() error {
	if p := q.Marker.Producer; p.ID < 0 || p.Epoch < 0 {
		return fmt.Errorf("%w: invalid producer ID %d or epoch %d", txn.ErrMarkerRejected, p.ID,
			p.Epoch)
	}
	return nil
}

// validate checks the partitions, which the coordinator stores.
func (q *enterRequest) validate() error {
	for _, p := range q.Partitions {
		if p.Partition < 0 || metadata.ValidTopicName(p.Topic) != nil {
			return fmt.Errorf("invalid partition %d or topic name %.64q", p.Partition, p.Topic)
		}
	}
	return nil
}

// serveTransactions registers the handlers of the transaction RPCs.
func (c *Coordinators) serveTransactions() {
	markerMethod.Serve(c.broker, func(ctx context.Context, q *markerRequest) (struct{}, error) {
		pending, err := clusterMarkers{c}.writeLocal(q)
		if err != nil {
			return struct{}{}, err
		}
		select {
		case <-pending.Done():
			return struct{}{}, pending.Err()
		case <-ctx.Done():
			return struct{}{}, ctx.Err()
		}
	})
	enterMethod.Serve(c.broker, func(ctx context.Context, q *enterRequest) (struct{}, error) {
		if err := c.broker.AwaitApplied(ctx, q.Version); err != nil {
			return struct{}{}, err
		}
		r := txn.PartitionsRequest{
			TransactionalID: string(q.ID), Producer: q.Producer, Partitions: q.Partitions, Stages: q.Stages,
		}
		return struct{}{}, c.Transactions.VerifyOrAddLocal(ctx, r, q.MayAdd)
	})
}

// enterRemote forwards txn.Coordinator.VerifyOrAdd to the broker that coordinates the transactional
// ID.
func (c *Coordinators) enterRemote(
	ctx context.Context, r txn.PartitionsRequest, mayAdd bool,
) error {
	leader := c.transactionsTopic.leaderFor(r.TransactionalID)
	_, err := enterMethod.At(ctx, c.replicas.Peers(), leader,
		&enterRequest{
			[]byte(r.TransactionalID), r.Producer, r.Partitions, mayAdd,
			c.replicas.Image().Version(), r.Stages,
		})
	if errors.Is(err, cluster.ErrNoResponse) {
		return fmt.Errorf("%w: %w", coordinator.ErrNotAvailable, err)
	}
	return err
}

// clusterMarkers writes transaction markers to partitions, whichever broker leads them.
type clusterMarkers struct{ c *Coordinators }

// Write implements txn.Markers.
func (m clusterMarkers) Write(
	tp txn.TopicPartition, marker txn.Marker,
) (coordinator.Pending, error) {
	v, topic := m.c.broker.View(), m.c.replicas.Image().Topic(tp.Topic)
	if topic == nil || tp.Partition < 0 || int(tp.Partition) >= len(topic.Partitions) {
		return nil, fmt.Errorf("%w: %w: %q", txn.ErrMarkerRejected, metadata.ErrUnknownTopic, tp.Topic)
	}
	l := v.LeaderOf(topic, tp.Partition)
	call := &markerRequest{topic.ID, tp.Partition, batch.LeaderEpoch(l.Term), marker}
	if l.Node == v.Self {
		return m.writeLocal(call)
	}
	return markerMethod.Begin(m.c.broker, l.Node, call), nil
}

// writeLocal writes a marker to a partition that this broker leads. An unknown topic is not a
// permanent rejection, because this broker's metadata may be behind.
func (m clusterMarkers) writeLocal(q *markerRequest) (coordinator.Pending, error) {
	p, err := m.c.broker.LeaderPartition(q.Topic, q.Index)
	if err == nil {
		err = p.CheckEpoch(q.Epoch)
	}
	if err != nil {
		return nil, err
	}
	return markers{m.c.replicas, m.c.Groups}.writeTo(p, q.Marker)
}

// Find returns the broker that coordinates a group or a transactional ID, and creates the
// coordinator's internal topic if necessary. It implements kafkaproto.Options.FindCoordinator.
func (c *Coordinators) Find(key string, isTransaction bool) (int32, error) {
	t := c.offsetsTopic
	if isTransaction {
		t = c.transactionsTopic
	}
	if err := t.create(); err != nil {
		return topology.NoNode, fmt.Errorf("%w: %w", groups.ErrCoordinatorNotAvailable, err)
	}
	leader := t.leaderFor(key)
	if leader == topology.NoNode {
		return leader, fmt.Errorf("%w: the coordinator's partition of %s has no leader; try again",
			groups.ErrCoordinatorNotAvailable, t.name)
	}
	return leader, nil
}
