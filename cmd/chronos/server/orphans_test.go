package server

import (
	"errors"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// newStorage opens a server without listeners. Each internal topic has only one partition, because
// creating the default total of 100 takes long on a slow disk.
func newStorage(t *testing.T) *Server {
	t.Helper()
	return newStorageWithLogger(t, zap.NewNop())
}

func newStorageWithLogger(t *testing.T, logger *zap.Logger) *Server {
	t.Helper()
	c := config.Default()
	c.DataDir, c.FsyncMode, c.KafkaAddr = t.TempDir(), "periodic", "127.0.0.1:0"
	first, err := replication.Open(replication.Options{DataDir: c.DataDir, NodeID: int32(c.NodeID)})
	if err != nil {
		t.Fatal(err)
	}
	for name, partitions := range map[string]int32{
		coordinators.OffsetsTopic: 1, coordinators.TransactionsTopic: 1, "orders": 2,
	} {
		spec := replication.TopicSpec{
			Name: name, Partitions: partitions, ReplicationFactor: -1, Internal: name != "orders",
		}
		if _, err := first.CreateTopic(spec, false); err != nil {
			t.Fatal(err)
		}
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	s := newServer(Options{Config: c, Logger: logger})
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(s.openAccess(), s.openStorage(t.Context())); err != nil {
		t.Fatal(err)
	}
	<-s.coordinators.Groups.Ready()
	<-s.coordinators.Transactions.Ready()
	return s
}

// writeOpen appends a transactional record to a partition of "orders", bypassing the transaction
// coordinator.
func (s *Server) writeOpen(t *testing.T, index int32, p txn.Producer) *partition.Partition {
	t.Helper()
	orders, err := s.replicas.Partition(s.replicas.Image().Topic("orders").ID, index)
	if err != nil {
		t.Fatal(err)
	}
	builder := batch.NewBuilder(batch.BuilderOptions{
		Attributes: batch.AttrTransactional, ProducerID: p.ID, ProducerEpoch: p.Epoch,
	})
	if err := builder.Append(batch.RecordFields{Value: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	ack, err := orders.Append(t.Context(), b, partition.AppendOptions{Transactional: true})
	if err != nil {
		t.Fatal(err)
	}
	<-ack.Done()
	return orders
}

// beginTxn starts a transaction at the coordinator and adds partition 1 of "orders" to it.
func (s *Server) beginTxn(t *testing.T) txn.Producer {
	t.Helper()
	claimed := make(chan txn.Response, 1)
	s.coordinators.Transactions.Init(txn.InitRequest{
		TransactionalID: "x", Timeout: txn.TimeoutMaxDefault, Expected: txn.NoProducer,
	}, func(r txn.Response) { claimed <- r })
	known := (<-claimed).Producer
	if err := s.coordinators.Transactions.VerifyOrAdd(t.Context(), txn.PartitionsRequest{
		TransactionalID: "x", Producer: known,
		Partitions: []txn.TopicPartition{{Topic: "orders", Partition: 1}},
	}, true); err != nil {
		t.Fatal(err)
	}
	return known
}

// commitOpen commits offset 7 for the group "g" in a transaction, bypassing the transaction
// coordinator.
func (s *Server) commitOpen(t *testing.T, p txn.Producer) {
	t.Helper()
	committed := make(chan groups.CommitResponse, 1)
	s.coordinators.Groups.CommitInTransaction(groups.TxnCommitRequest{
		GroupID: "g", Generation: -1, ProducerID: p.ID, ProducerEpoch: p.Epoch,
		Topics: []groups.CommitTopic{{Topic: "orders", Partitions: []groups.CommitPartition{{Offset: 7}}}},
	}, func(r groups.CommitResponse) { committed <- r })
	if r := <-committed; r.Err != nil {
		t.Fatal(r.Err)
	}
}

// committed fetches the offset of the group "g" with RequireStable set.
func (s *Server) committed() groups.FetchedOffset {
	return s.coordinators.Groups.Fetch(groups.FetchRequest{
		GroupID: "g", RequireStable: true,
		Topics: []groups.FetchTopic{{Topic: "orders", Partitions: []int32{0}}},
	}).Topics[0].Partitions[0]
}

// TestOrphansAreEnded checks that AbortOrphans aborts the transactions that the coordinator does
// not know, and leaves the others open.
func TestOrphansAreEnded(t *testing.T) {
	s := newStorage(t)
	known := s.beginTxn(t)
	orphaned, tracked := s.writeOpen(t, 0, known), s.writeOpen(t, 1, known)
	lost := txn.Producer{ID: known.ID + 1}
	s.writeOpen(t, 0, lost)
	s.commitOpen(t, lost)

	s.coordinators.AbortOrphans(t.Context())

	if at, end := orphaned.LastStable(), orphaned.HighWatermark(); at != end || end != 4 {
		t.Errorf("last stable offset %d, high watermark %d, want 4 for both", at, end)
	}
	if at := tracked.LastStable(); at != 0 {
		t.Errorf("a transaction with a coordinator was ended: the last stable offset is %d", at)
	}
	offset := s.committed()
	if offset.Err != nil || offset.Offset != -1 {
		t.Errorf("the offset of an aborted transaction is %+v", offset)
	}
}
