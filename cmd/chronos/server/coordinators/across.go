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
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// A transaction's coordinator and its partitions may be on different brokers.

type (
	// markerCall has a marker for a partition, whose leader must be in the epoch.
	markerCall struct {
		Topic  metadata.TopicID  `json:"Topic"`
		Index  int32             `json:"Index"`
		Epoch  batch.LeaderEpoch `json:"Epoch"`
		Marker txn.Marker        `json:"Marker"`
	}
	// enterCall is txn.Coordinator.Enter. A transactional id may have any bytes.
	enterCall struct {
		ID         []byte               `json:"ID"`
		Producer   txn.Producer         `json:"Producer"`
		Partitions []txn.TopicPartition `json:"Partitions"`
		MayAdd     bool                 `json:"MayAdd"`
		// Version is of the metadata in which the partitions were found. Markers go by names, so their
		// coordinator must not know less.
		Version metadata.Version `json:"Version"`
		Stages  bool             `json:"Stages,omitempty"`
	}
)

var (
	markerVerb = cluster.Verb[markerCall, struct{}]{Name: "write marker", Errors: []cluster.WireError{
		{Name: "marker refused", Err: txn.ErrMarkerRefused},
		{Name: "producer epoch is older than the current one", Err: producers.ErrInvalidProducerEpoch},
		{Name: "transaction coordinator is fenced", Err: producers.ErrTransactionCoordinatorFenced},
	}, CheckQuestion: (*markerCall).validate}
	enterVerb = cluster.Verb[enterCall, struct{}]{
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
		CheckQuestion: (*enterCall).validate,
	}
)

func (q *markerCall) validate() error {
	if p := q.Marker.Producer; p.ID < 0 || p.Epoch < 0 {
		return fmt.Errorf("%w: there is no producer %d with epoch %d", txn.ErrMarkerRefused, p.ID,
			p.Epoch)
	}
	return nil
}

// validate checks the partitions, which the coordinator stores.
func (q *enterCall) validate() error {
	for _, p := range q.Partitions {
		if p.Partition < 0 || metadata.ValidTopicName(p.Topic) != nil {
			return fmt.Errorf("there is no partition %d of a topic %.64q", p.Partition, p.Topic)
		}
	}
	return nil
}

// serveTransactions answers the coordinators and partitions of other brokers.
func (c *Coordinators) serveTransactions() {
	markerVerb.Serve(c.broker, func(ctx context.Context, q *markerCall) (struct{}, error) {
		pending, err := clusterMarkers{c}.writeHere(q)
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
	enterVerb.Serve(c.broker, func(ctx context.Context, q *enterCall) (struct{}, error) {
		if err := c.broker.AwaitFollowed(ctx, q.Version); err != nil {
			return struct{}{}, err
		}
		r := txn.PartitionsRequest{
			TransactionalID: string(q.ID), Producer: q.Producer, Partitions: q.Partitions, Stages: q.Stages,
		}
		return struct{}{}, c.Transactions.EnterHere(ctx, r, q.MayAdd)
	})
}

// enterElsewhere is txn.Options.EnterElsewhere.
func (c *Coordinators) enterElsewhere(
	ctx context.Context, r txn.PartitionsRequest, mayAdd bool,
) error {
	leader := c.transactionsTopic.leaderFor(r.TransactionalID)
	_, err := enterVerb.Ask(ctx, c.broker, leader,
		&enterCall{
			[]byte(r.TransactionalID), r.Producer, r.Partitions, mayAdd,
			c.replicas.Image().Version(), r.Stages,
		})
	if errors.Is(err, cluster.ErrUnanswered) {
		return fmt.Errorf("%w: %w", coordinator.ErrNotAvailable, err)
	}
	return err
}

// clusterMarkers ends transactions in partitions, wherever they are led.
type clusterMarkers struct{ c *Coordinators }

// Write implements txn.Markers.
func (m clusterMarkers) Write(
	tp txn.TopicPartition, marker txn.Marker,
) (coordinator.Pending, error) {
	v, topic := m.c.broker.View(), m.c.replicas.Image().Topic(tp.Topic)
	if topic == nil || tp.Partition < 0 || int(tp.Partition) >= len(topic.Partitions) {
		return nil, fmt.Errorf("%w: %w: %q", txn.ErrMarkerRefused, metadata.ErrUnknownTopic, tp.Topic)
	}
	l := v.LeaderOf(topic, tp.Partition)
	call := &markerCall{topic.ID, tp.Partition, batch.LeaderEpoch(l.Term), marker}
	if l.Node == v.Self {
		return m.writeHere(call)
	}
	return markerVerb.Begin(m.c.broker, l.Node, call), nil
}

// writeHere writes a marker if this broker leads. That it does not know a topic is no refusal.
func (m clusterMarkers) writeHere(q *markerCall) (coordinator.Pending, error) {
	p, err := m.c.broker.Leading(q.Topic, q.Index)
	if err == nil {
		err = p.CheckEpoch(q.Epoch)
	}
	if err != nil {
		return nil, err
	}
	return markers{m.c.replicas, m.c.Groups}.writeTo(p, q.Marker)
}

// Find is kafkaproto.Options.FindCoordinator. The first call makes the coordinators'
// topic.
func (c *Coordinators) Find(key string, isTransaction bool) (int32, error) {
	t := c.offsetsTopic
	if isTransaction {
		t = c.transactionsTopic
	}
	if err := t.create(); err != nil {
		return cluster.NoNode, fmt.Errorf("%w: %w", groups.ErrCoordinatorNotAvailable, err)
	}
	leader := t.leaderFor(key)
	if leader == cluster.NoNode {
		return leader, fmt.Errorf("%w: its partition of %s has no leader now; ask again",
			groups.ErrCoordinatorNotAvailable, t.name)
	}
	return leader, nil
}
