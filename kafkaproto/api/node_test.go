package api_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	nodeTopicsMax     = 50
	nodePartitionsMax = 5 // per topic
	nodeJournalBytes  = 8 << 20
	nodeOffsetsTopic  = "__consumer_offsets"
)

// node is a fixture with real lower layers: partitions on an in-memory file system, and
// coordinators with in-memory logs. It is always draining, so requests never wait for other clients
// or for data.
type node struct {
	*fixture
	topicID      [16]byte // ID of topic "t", which has two partitions
	producer     []byte   // encoded producer ID and epoch of transactional ID "x"
	realReplicas api.Replicas
	close        func() error
}

// The fuzz corpus uses these placeholders for IDs that differ on each node.
var (
	placeholderTopicID  = [16]byte([]byte("the id of topic "))
	placeholderProducer = []byte{0, 0, 0, 0, 0, 0, 0, 5, 0, 3} // as in populateTransaction
)

// substituteIDs replaces the placeholders in frame with the node's IDs. It first recreates topic
// "t" if an earlier request deleted it.
func (n *node) substituteIDs(frame []byte) []byte {
	if n.realReplicas.Image().Topic("t") == nil {
		n.topicID = n.topic("t", 2)
	}
	frame = bytes.ReplaceAll(frame, placeholderTopicID[:], n.topicID[:])
	return bytes.ReplaceAll(frame, placeholderProducer, n.producer)
}

func startNode(t testing.TB) *node {
	n := &node{fixture: newFixture(t)}
	m, err := replication.Open(replication.Options{
		DataDir: "/data", FS: vfs.NewCrash(1), Clock: clock.Real(), JournalBytes: nodeJournalBytes,
		OnFailure: func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := groups.Open(groups.Options{
		OpenLog: func(int32) (coordinator.Log, error) { return new(coordinatortest.Log), nil },
		Clock:   clock.Real(), InitialRebalanceDelay: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	x, err := txn.Open(txn.Options{
		OpenLog: func(int32) (coordinator.Log, error) { return new(coordinatortest.Log), nil },
		Markers: markers{m}, NewProducerID: m.NextProducerID,
		GroupPartition: func(id string) txn.TopicPartition {
			return txn.TopicPartition{Topic: nodeOffsetsTopic, Partition: c.PartitionFor(id)}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	<-c.Ready()
	<-x.Ready()
	n.realReplicas = cappedReplicas{api.ReplicasOf(m)}
	n.service, err = api.NewService(api.Options{
		Replicas: n.realReplicas, Groups: c, Transactions: x, Shares: apitest.Shares{},
		Listeners: listenerAt("broker.test", 9092), AutoCreate: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.waiter.Buffers = growingBuffers{}
	n.topicID = n.topic("t", 2)
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = new("x"), 60_000
	r.ProducerID, r.ProducerEpoch = -1, -1
	p, ok := n.do(r).(*kmsg.InitProducerIDResponse)
	if !ok || p.ErrorCode != 0 {
		t.Fatalf("no producer id: %+v", p)
	}
	n.producer = binary.BigEndian.AppendUint64(nil, uint64(p.ProducerID))
	n.producer = binary.BigEndian.AppendUint16(n.producer, uint16(p.ProducerEpoch))
	close(n.drain)
	n.close = func() error { return errors.Join(x.Close(), c.Close(), m.Close()) }
	return n
}

// cappedReplicas limits the topics and partitions that a request can create.
type cappedReplicas struct{ api.Replicas }

func (s cappedReplicas) CreateTopicsContext(
	ctx context.Context, specs []replication.TopicSpec, validateOnly bool,
) []replication.CreatedTopic {
	results := make([]replication.CreatedTopic, len(specs))
	for i, spec := range specs {
		if spec.Partitions > nodePartitionsMax || spec.Name != "t" && len(s.Image().Topics()) >= nodeTopicsMax {
			results[i].Err = fmt.Errorf("%w: over the test's limit", metadata.ErrInvalidPartitions)
		} else {
			results[i] = s.Replicas.CreateTopicsContext(ctx, specs[i:i+1], validateOnly)[0]
		}
	}
	return results
}

// markers writes transaction markers to the node's partitions.
type markers struct{ m *replication.Manager }

func (k markers) Write(tp txn.TopicPartition, marker txn.Marker) (coordinator.Pending, error) {
	if tp.Topic == nodeOffsetsTopic {
		return durable{}, nil
	}
	topic := k.m.Image().Topic(tp.Topic)
	if topic == nil {
		return nil, txn.ErrMarkerRejected
	}
	partition, err := k.m.Partition(topic.ID, tp.Partition)
	if err != nil {
		return nil, txn.ErrMarkerRejected
	}
	ack, err := partition.EndTransaction(producers.TxnMarker{
		ProducerID: marker.Producer.ID, ProducerEpoch: marker.Producer.Epoch,
		CoordinatorEpoch: marker.CoordinatorEpoch, Commit: marker.Commit, RaisesEpoch: marker.RaisesEpoch,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", txn.ErrMarkerRejected, err)
	}
	return pendingMarker{ack}, nil
}

// pendingMarker adapts the Ack of a marker to coordinator.Pending.
type pendingMarker struct{ *progress.Ack }

func (w pendingMarker) Err() error {
	_, err := w.Result()
	return err
}

// durable is a coordinator.Pending that has already succeeded.
type durable struct{}

func (durable) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func (durable) Err() error { return nil }

// growingBuffers grows buffers geometrically, so that a large response is not copied for each
// partition.
type growingBuffers struct{ unpooledBuffers }

func (growingBuffers) Grow(p []byte, n int) []byte { return slices.Grow(p, n) }
