package api_test

import (
	"bytes"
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
	nodePartitionsMax = 5 // of one topic
	nodeJournalBytes  = 8 << 20
	nodeOffsetsTopic  = "__consumer_offsets"
)

// node is a bench over real floors: partitions on a disk in memory, groups and transactions whose
// logs are lists. Whoever waits for other clients or for more data is answered at once.
type node struct {
	*bench
	topicID  [16]byte // of "t", which has two partitions
	producer []byte   // id and epoch of the transactional id "x"
	floor    api.Replicas
	close    func() error
}

// What stands in requests that are written down for what each node names anew.
var (
	writtenTopicID  = [16]byte([]byte("the id of topic "))
	writtenProducer = []byte{0, 0, 0, 0, 0, 0, 0, 5, 0, 3} // as in populateTransaction
)

// named puts the node's own names into a frame, and the topic back if the last one has deleted it.
func (n *node) named(frame []byte) []byte {
	if n.floor.Image().Topic("t") == nil {
		n.topicID = n.topic("t", 2)
	}
	frame = bytes.ReplaceAll(frame, writtenTopicID[:], n.topicID[:])
	return bytes.ReplaceAll(frame, writtenProducer, n.producer)
}

func startNode(t testing.TB) *node {
	n := &node{bench: newBench(t)}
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
	n.floor = small{api.ReplicasOf(m)}
	n.service, err = api.NewService(api.Options{
		Replicas: n.floor, Groups: c, Transactions: x, Shares: apitest.Shares{},
		AdvertisedHost: "broker.test", AdvertisedPort: 9092, AutoCreate: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.waiter.Buffers = growing{}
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

// small keeps a node small, whatever topics it is asked for.
type small struct{ api.Replicas }

func (s small) CreateTopic(
	spec replication.TopicSpec, validateOnly bool,
) (*metadata.Topic, error) {
	if spec.Partitions > nodePartitionsMax || spec.Name != "t" && len(s.Image().Topics()) >= nodeTopicsMax {
		return nil, fmt.Errorf("%w: no room", metadata.ErrInvalidPartitions)
	}
	return s.Replicas.CreateTopic(spec, validateOnly)
}

// markers ends transactions in the partitions of the node.
type markers struct{ m *replication.Manager }

func (k markers) Write(tp txn.TopicPartition, marker txn.Marker) (coordinator.Pending, error) {
	if tp.Topic == nodeOffsetsTopic {
		return durable{}, nil
	}
	topic := k.m.Image().Topic(tp.Topic)
	if topic == nil {
		return nil, txn.ErrMarkerRefused
	}
	partition, err := k.m.Partition(topic.ID, tp.Partition)
	if err != nil {
		return nil, txn.ErrMarkerRefused
	}
	ack, err := partition.EndTransaction(producers.TxnMarker{
		ProducerID: marker.Producer.ID, ProducerEpoch: marker.Producer.Epoch,
		CoordinatorEpoch: marker.CoordinatorEpoch, Commit: marker.Commit, RaisesEpoch: marker.RaisesEpoch,
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", txn.ErrMarkerRefused, err)
	}
	return written{ack}, nil
}

// written is a marker on its way.
type written struct{ *progress.Ack }

func (w written) Err() error {
	_, err := w.Result()
	return err
}

// durable is a write that is on the disk at once.
type durable struct{}

func (durable) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func (durable) Err() error { return nil }

// growing are buffers in which a long answer is not copied for each partition.
type growing struct{ fresh }

func (growing) Grow(p []byte, n int) []byte { return slices.Grow(p, n) }
