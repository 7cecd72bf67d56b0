package replication

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// TestDeleteTopicUnderLoad deletes topics during appends, checkpoints, commits and retention. The
// node must not report a disk failure, and must close cleanly.
func TestDeleteTopicUnderLoad(t *testing.T) {
	n := &node{t: t}
	m, err := Open(Options{
		DataDir: "/data", FS: vfs.NewCrash(1), RetentionInterval: time.Millisecond,
		OnFailure: func(err error) { t.Errorf("the data directory failed: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	for range 60 {
		topic, err := m.CreateTopic(TopicSpec{
			Name: "t", Partitions: 2, ReplicationFactor: -1,
			Configs: map[string]string{
				metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionBytes: "16384",
			},
		}, false)
		if err != nil {
			t.Fatal(err)
		}
		var producers sync.WaitGroup
		for i := range int32(2) {
			producers.Go(func() { n.produceUntilDeleted(topic.ID, i) })
			producers.Go(func() { n.transactUntilDeleted(topic.ID, i) })
		}
		if err := m.DeleteTopic(topic.ID); err != nil {
			t.Error(err)
		}
		producers.Wait()
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// produceUntilDeleted sends plain and scheduled records until the topic is deleted.
func (n *node) produceUntilDeleted(id metadata.TopicID, index int32) {
	value := string(make([]byte, 2000))
	for seq := batch.Sequence(0); ; seq++ {
		p, err := n.Partition(id, index)
		if err != nil {
			return
		}
		r := rec{value: value}
		if seq%2 == 0 {
			r.delay = new(int(seq % 3))
		}
		b := stamped(n.t, time.Now(), 5, seq, r)
		if _, err := p.Append(context.Background(), b, partition.AppendOptions{}); err != nil {
			return
		}
		n.node.RequestCheckpoint(p)
	}
}

// transactUntilDeleted commits transactions with plain and scheduled records until the topic is deleted.
func (n *node) transactUntilDeleted(id metadata.TopicID, index int32) {
	for seq := batch.Sequence(0); ; seq += 3 {
		p, err := n.Partition(id, index)
		if err != nil {
			return
		}
		b := stamped(n.t, time.Now(), 6, seq, rec{value: "plain"}, rec{"soon", new(1)}, rec{"now", new(0)})
		b = reissued(b, 0, b.Attributes()|batch.AttrTransactional)
		if _, err := p.Append(context.Background(), b, partition.AppendOptions{Transactional: true}); err != nil {
			return
		}
		if _, err := p.EndTransaction(producers.TxnMarker{ProducerID: 6, Commit: true}); err != nil {
			return
		}
	}
}
