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

// markers writes transaction markers to the partitions of this node.
type markers struct {
	replicas *replication.Manager
	groups   *groups.Coordinator
}

// Write implements txn.Markers. As in Kafka, a topic that was deleted and recreated also gets the
// marker.
func (m markers) Write(tp txn.TopicPartition, marker txn.Marker) (coordinator.Pending, error) {
	if tp.Topic == OffsetsTopic {
		return m.endOffsets(tp.Partition, toGroupMarker(marker)), nil
	}
	topic := m.replicas.Image().Topic(tp.Topic)
	if topic == nil {
		return nil, fmt.Errorf("%w: %w: %q", txn.ErrMarkerRejected, metadata.ErrUnknownTopic, tp.Topic)
	}
	p, err := m.replicas.Partition(topic.ID, tp.Partition)
	if err != nil {
		return nil, classifyMarkerError(err)
	}
	return m.writeTo(p, marker)
}

func toGroupMarker(marker txn.Marker) groups.Marker {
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
		return m.endOffsets(p.Index(), toGroupMarker(marker)), nil
	}
	ack, err := p.EndTransaction(producers.TxnMarker(toGroupMarker(marker)))
	if err != nil {
		return nil, classifyMarkerError(err)
	}
	return pending{ack}, nil
}

// classifyMarkerError marks the errors that a retry cannot fix, so that the coordinator gives up on
// the marker.
func classifyMarkerError(err error) error {
	if errors.Is(err, partition.ErrUnknownPartition) ||
		errors.Is(err, producers.ErrInvalidProducerEpoch) ||
		errors.Is(err, producers.ErrTransactionCoordinatorFenced) {
		return fmt.Errorf("%w: %w", txn.ErrMarkerRejected, err)
	}
	return err
}

// endOffsets ends a transaction in a partition of the offsets topic. It goes through the group
// coordinator, which must apply or discard the transaction's offsets.
func (m markers) endOffsets(index int32, end groups.Marker) coordinator.Pending {
	o := &outcome{done: make(chan struct{})}
	m.groups.EndTransaction(index, end, func(err error) {
		o.err = classifyMarkerError(err)
		close(o.done)
	})
	return o
}

// outcome is a coordinator.Pending that a callback completes.
type outcome struct {
	done chan struct{}
	err  error // set before done is closed
}

// Done implements coordinator.Pending.
func (o *outcome) Done() <-chan struct{} { return o.done }

// Err implements coordinator.Pending.
func (o *outcome) Err() error { return o.err }
