package topicrestore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/topicrestore"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
)

const consumeCopy = `consume copy --committed --until end -f %p/%o/%s\n`

func TestTopicAppearsWholeAndWithItsPositions(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("topic create orders --partitions 3")
	producer := n.client()
	n.produce(producer, 0, "a")
	n.produce(producer, 0, "b")
	n.produce(producer, 2, "c")
	n.commit("orders", 1)
	m, s := n.backUp()
	n.commit("orders", 2)

	var one sync.Mutex
	var position any
	n.intercept = func(path string, body, into any) error {
		one.Lock()
		defer one.Unlock()
		switch body := body.(type) {
		case intake.Completion: // Another client tries to publish too early.
			var r httpapi.PublicationOutcome
			err := n.send(httpapi.TopicRestorePath("copy")+"/publish", httpapi.Publication{TopicID: body.Topic}, &r)
			if err != nil || r.Incomplete == "" {
				t.Errorf("the topic is published without partition %d: %v", body.Index, err)
			}
		case httpapi.RestoredPosition:
			position = body
		}
		err := n.send(path, body, into)
		if strings.Contains(n.run("topic list"), "copy") && n.offsetOf("copy") != 1 {
			t.Errorf("after %s, clients see the topic without the group's position", path)
		}
		return err
	}
	n.restore(m, s)
	n.await(consumeCopy, "0/0/a 0/1/b 2/0/c")
	n.commit("copy", 2)
	err := n.send(httpapi.TopicRestorePath("copy")+"/groups", position, new(struct{}))
	if err == nil || n.offsetOf("copy") != 2 || n.offsetOf("orders") != 2 {
		t.Errorf("the restore has rewound the group: %v", err)
	}
}

// A broker that restarts loses the end of a log. In a compacted topic, that must not pass for a gap.
func TestLostPieceIsSentAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("topic create orders --partitions 1 --config cleanup.policy=compact")
	producer := n.client()
	for _, value := range []string{"a", "b", "c"} {
		n.produce(producer, 0, value+strings.Repeat(" ", 1000))
	}
	m, s := n.backUp()
	m.Partitions[len(m.Partitions)-1].Logs[0].GapsBelow = 3
	pieces := 0
	n.intercept = func(path string, body, into any) error {
		if b, ok := body.(remote.Batches); ok && len(b) > 0 {
			pieces++
			if pieces == 2 {
				into.(*httpapi.LogEnd).End = 2
				return nil
			}
		}
		return n.send(path, body, into)
	}
	o := n.options()
	o.Rate = 15_000 // This makes each batch a piece.
	_, err := topicrestore.Run(t.Context(), m, s, o)
	n.must(err)
	n.await(consumeCopy, "0/0/a 0/1/b 0/2/c")
}

func TestTopicThatDoesNotFitIsRefused(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("topic create orders --partitions 1")
	n.produce(n.client(), 0, "a")
	m, s := n.backUp()
	m.Partitions[len(m.Partitions)-1].Logs[0].Chunks[0].Bytes = 1 << 47
	_, err := topicrestore.Run(t.Context(), m, s, n.options())
	if err == nil || errors.Is(err, topicrestore.ErrUnfinished) || !strings.Contains(err.Error(), "enlarge its disk") {
		t.Errorf("want a refusal with its remedy, got: %v", err)
	}
	n.run("topic create copy") // The name is still free.
}

func TestRetentionWaitsForTheFinish(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("topic create orders --partitions 2")
	producer := n.client()
	n.produce(producer, 0, "old")
	n.produce(producer, 1, "deleted")
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 1, 1, -1)
	_, err := n.admin.DeleteRecords(t.Context(), offsets)
	n.must(err)
	n.restore(n.backUp())
	n.run("topic alter copy --config retention.ms=1")
	n.run("topic alter orders --config retention.ms=1")
	for range 2 { // A whole round of retention passes.
		n.produce(producer, 0, "sentinel")
		n.await("consume orders --until end", "")
	}
	n.await(consumeCopy, "0/0/old")
	if out := n.run("restore finish --topic copy --overdue deliver"); !strings.Contains(out, "deletes up to 1 record") {
		t.Errorf("the finish does not warn of retention:\n%s", out)
	}
	n.await(consumeCopy, "")
	if ends, err := n.admin.ListEndOffsets(t.Context(), "copy"); err != nil || ends["copy"][1].Offset != 1 {
		t.Errorf("the empty partition has lost its offset: %v, %v", ends, err)
	}
}

// commitInTxn adds an offset of the group billing to the producer's open transaction.
func (n *node) commitInTxn(txn *kgo.Client, offset int64) batch.ProducerID {
	id, epoch, err := txn.ProducerID(n.Context())
	n.must(err)
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: "seller", ProducerID: id, ProducerEpoch: epoch, Group: "billing"}
	added, err := add.RequestWith(n.Context(), txn)
	n.must(err)
	n.must(kerr.ErrorForCode(added.ErrorCode))
	commit := kmsg.TxnOffsetCommitRequest{
		TransactionalID: "seller", ProducerID: id, ProducerEpoch: epoch, Group: "billing", Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "orders", TopicID: n.idOf("orders"),
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}
	committed, err := commit.RequestWith(n.Context(), txn)
	n.must(err)
	n.must(kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode))
	return batch.ProducerID(id)
}

func (n *node) idOf(topic string) [16]byte {
	topics, err := n.admin.ListTopics(n.Context(), topic)
	n.must(err)
	return topics[topic].ID
}

func TestOpenTransactionIsEnded(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("topic create orders --partitions 2")
	schedule := func(client *kgo.Client, partition int32, id, value string) {
		n.produce(client, partition, value, batch.HeaderScheduleDelay, "1h", batch.HeaderScheduleID, id)
	}
	producer, txn := n.client(), n.client(kgo.TransactionalID("seller"))
	schedule(producer, 1, "x", "x-before")
	n.commit("orders", 1)
	n.must(txn.BeginTransaction())
	n.produce(txn, 0, "plain", batch.HeaderMessageID, "m-1")
	schedule(txn, 0, "x", "x-last")
	schedule(txn, 0, "y", "y-first")
	schedule(txn, 1, "y", "y-last")
	schedule(txn, 1, "z", "z-first")
	schedule(txn, 0, "z", "z-last")
	n.produce(producer, 0, "after")
	id := n.commitInTxn(txn, 2)
	m, s := n.backUp()

	for _, c := range []struct {
		name       string
		committing batch.ProducerID
		pending    int
		offset     int64
		records    string
	}{
		{"aborted", id + 1, 1, 1, "after again x-before"},
		{"committed", id, 3, 2, "after plain x-last y-last z-last"},
	} {
		o := n.options()
		o.As = c.name
		_, err := topicrestore.RunCommitting(t.Context(), m, s, o, c.committing)
		n.must(err)
		if got := n.offsetOf(c.name); got != c.offset {
			t.Errorf("%s: the group's offset is %d, want %d", c.name, got, c.offset)
		}
		n.eventually(func() error {
			if out := n.run("schedule list -o json --topic " + c.name); strings.Count(out, `"position"`) != c.pending {
				return fmt.Errorf("%s: want %d pending records, got:\n%s", c.name, c.pending, out)
			}
			return nil
		})
		// A transaction that is still open would hold this message ID, and the client would retry forever.
		impatient := n.client(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(20*time.Second))
		n.must(impatient.ProduceSync(t.Context(), &kgo.Record{
			Topic: c.name, Value: []byte("again"),
			Headers: []kgo.RecordHeader{{Key: batch.HeaderMessageID, Value: []byte("m-1")}},
		}).FirstErr())
		n.run("restore finish --overdue deliver --topic " + c.name)
		n.run("schedule now --yes --topic " + c.name)
		n.await("consume --committed --until end "+c.name, c.records)
	}
}

func TestQueueMovesToAnotherServer(t *testing.T) {
	t.Parallel()
	n, other := startNode(t), startNode(t)
	n.run("queue create orders --partitions 1 --attempts 7")
	producer := n.client()
	n.produce(producer, 0, "done")
	worker := n.client(kgo.ShareGroup("orders"), kgo.ConsumeTopics("orders"))
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for _, job := range worker.PollFetches(ctx).Records() {
		job.Ack(kgo.AckAccept)
	}
	n.must(worker.FlushAcks(ctx))
	worker.Close()
	n.produce(producer, 0, "open")
	m, s := n.backUp()
	for i, c := range []struct {
		on           *node
		moves, skips bool
		groups, note string
	}{
		{on: n, groups: "[]", note: "--move-queues"},
		{on: n, moves: true, groups: "[orders]"},
		{on: other, skips: true, groups: "[]"},
		{on: other, groups: "[orders]", note: "has no topic orders"},
	} {
		o := c.on.options()
		o.As, o.MovesQueues, o.SkipsGroups = fmt.Sprint("copy", i), c.moves, c.skips
		r, err := topicrestore.Run(t.Context(), m, s, o)
		n.must(err)
		if fmt.Sprint(r.Groups) != c.groups || !strings.Contains(fmt.Sprint(r.Notes), c.note) {
			t.Errorf("%s has the groups %v, want %s; %v", o.As, r.Groups, c.groups, r.Notes)
		}
	}
	out := other.run("share describe orders")
	if !strings.Contains(out, "lag 1") || !strings.Contains(out, "dlq.orders") {
		t.Errorf("the group lacks its progress or its configs:\n%s", out)
	}
}

func TestACopyGivesWorkersNoJobs(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.run("queue create orders --partitions 1")
	n.produce(n.client(), 0, "pay")
	n.restore(n.backUp())
	n.run("restore finish --overdue deliver --topic copy")
	var got httpapi.Received
	n.must(n.send("/v1/shares/orders/receive", map[string]any{"max": 9, "wait": "30s"}, &got))
	if out := n.run("share describe orders"); len(got.Jobs) != 1 || strings.Contains(out, "copy") {
		t.Errorf("a worker gets %+v from\n%s", got.Jobs, out)
	}
}
