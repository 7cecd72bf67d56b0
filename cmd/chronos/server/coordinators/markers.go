package coordinators

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// markers ends transactions in the partitions of this node.
type markers struct {
	replicas *replication.Manager
	groups   *groups.Coordinator
}

// Write implements txn.Markers. A topic that was deleted and made again gets the marker too, as in
// Kafka.
func (m markers) Write(tp txn.TopicPartition, marker txn.Marker) (coordinator.Pending, error) {
	if tp.Topic == OffsetsTopic {
		return m.endOffsets(tp.Partition, forGroups(marker)), nil
	}
	topic := m.replicas.Image().Topic(tp.Topic)
	if topic == nil {
		return nil, fmt.Errorf("%w: %w: %q", txn.ErrMarkerRefused, metadata.ErrUnknownTopic, tp.Topic)
	}
	p, err := m.replicas.Partition(topic.ID, tp.Partition)
	if err != nil {
		return nil, refusedForGood(err)
	}
	return m.writeTo(p, marker)
}

func forGroups(marker txn.Marker) groups.Marker {
	return groups.Marker{
		ProducerID:       marker.Producer.ID,
		ProducerEpoch:    marker.Producer.Epoch,
		CoordinatorEpoch: marker.CoordinatorEpoch,
		Commit:           marker.Commit,
		RaisesEpoch:      marker.RaisesEpoch,
	}
}

func (m markers) writeTo(p *partition.Partition, marker txn.Marker) (coordinator.Pending, error) {
	if p.Topic() == OffsetsTopic {
		return m.endOffsets(p.Index(), forGroups(marker)), nil
	}
	ack, err := p.EndTransaction(producers.TxnMarker(forGroups(marker)))
	if err != nil {
		return nil, refusedForGood(err)
	}
	return pending{ack}, nil
}

// refusedForGood marks what repeating the marker cannot change.
func refusedForGood(err error) error {
	if errors.Is(err, partition.ErrUnknownPartition) ||
		errors.Is(err, producers.ErrInvalidProducerEpoch) ||
		errors.Is(err, producers.ErrTransactionCoordinatorFenced) {
		return fmt.Errorf("%w: %w", txn.ErrMarkerRefused, err)
	}
	return err
}

// endOffsets ends a transaction in a partition of the offsets topic, whose groups have to know.
func (m markers) endOffsets(index int32, end groups.Marker) coordinator.Pending {
	o := &outcome{done: make(chan struct{})}
	m.groups.EndTransaction(index, end, func(err error) {
		o.err = refusedForGood(err)
		close(o.done)
	})
	return o
}

// outcome is a coordinator.Pending that a callback decides.
type outcome struct {
	done chan struct{}
	err  error // set before done is closed
}

// Done implements coordinator.Pending.
func (o *outcome) Done() <-chan struct{} { return o.done }

// Err implements coordinator.Pending.
func (o *outcome) Err() error { return o.err }
