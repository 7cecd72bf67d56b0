package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// largeGroups sends group requests of several megabytes.
type largeGroups struct {
	t      *testing.T
	ctx    context.Context
	client *kgo.Client
	topic  [16]byte
}

const largePartitions = 300

var (
	largeMetadata   = strings.Repeat("m", 4000)
	largeAssignment = bytes.Repeat([]byte("assigned"), 500_000)
)

// TestLargeGroupRequests checks that what requests above 1 MiB store survives the restart of a single
// node, and the loss of each broker of a cluster.
func TestLargeGroupRequests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, count := range []int{1, 3} {
		t.Run(fmt.Sprint(count, " brokers"), func(t *testing.T) {
			brokers := startInnerBrokers(t, count, "--group-initial-rebalance-delay=0s",
				"--group-consumer-session-timeout=1h", "--group-consumer-max-session-timeout=1h",
				"--group-share-session-timeout=1h", "--group-share-max-session-timeout=1h") // No member sends heartbeats.
			var addrs []string
			for _, b := range brokers {
				addrs = append(addrs, b.config.KafkaAddr)
			}
			g := connectLargeGroups(t, addrs)
			g.store()
			for _, b := range brokers {
				b.stop()
				if count > 1 {
					connectLargeGroups(t, addrs).check()
				}
				b.start()
				b.awaitServing()
			}
			connectLargeGroups(t, addrs).check()
		})
	}
}

func connectLargeGroups(t *testing.T, addrs []string) *largeGroups {
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	return &largeGroups{t: t, ctx: ctx, client: client}
}

func (g *largeGroups) must(what string, err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatalf("%s: %v", what, err)
	}
}

// send fails the test unless the request gets a response.
func (g *largeGroups) send(r kmsg.Request) kmsg.Response {
	g.t.Helper()
	response, err := g.client.Request(g.ctx, r)
	g.must(kmsg.NameForKey(r.Key()), err)
	return response
}

func (g *largeGroups) store() {
	created, err := kadm.NewClient(g.client).CreateTopic(g.ctx, largePartitions, -1, nil, "t")
	g.must("create the topic", err)
	g.topic = created.ID
	g.must("commit", g.commit("offsets"))
	// Each stored offset repeats the group ID.
	if err := g.commit(strings.Repeat("g", 32_000)); !errors.Is(err, kerr.InvalidCommitOffsetSize) {
		g.t.Errorf("a commit of 10.8 MB gets %v", err)
	}
	g.commitInTransaction()

	join := &kmsg.JoinGroupRequest{
		Group: "classic", InstanceID: new("i"), SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "connect", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: largeAssignment}},
	}
	joined := g.send(join).(*kmsg.JoinGroupResponse)
	g.must("join", kerr.ErrorForCode(joined.ErrorCode))
	g.must("sync", kerr.ErrorForCode(g.send(&kmsg.SyncGroupRequest{
		Group: "classic", Generation: joined.Generation, MemberID: joined.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: largeAssignment},
		},
	}).(*kmsg.SyncGroupResponse).ErrorCode))

	var names []string
	for i := range 10_000 {
		names = append(names, fmt.Sprintf("%0200d", i))
	}
	g.must("join a consumer group", kerr.ErrorForCode(g.send(&kmsg.ConsumerGroupHeartbeatRequest{
		Group: "consumer", MemberID: "m", RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: names,
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode))
	g.must("join a share group", kerr.ErrorForCode(g.send(&kmsg.ShareGroupHeartbeatRequest{
		GroupID: "share", MemberID: "m", SubscribedTopicNames: names,
	}).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode))
}

func (g *largeGroups) commit(group string) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "t", TopicID: g.topic}
	for i := range int32(largePartitions) {
		topic.Partitions = append(topic.Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: i, Offset: 7, Metadata: &largeMetadata})
	}
	r := &kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	return kerr.ErrorForCode(g.send(r).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

func (g *largeGroups) commitInTransaction() {
	p := g.send(&kmsg.InitProducerIDRequest{
		TransactionalID: new("x"), TransactionTimeoutMillis: 3_600_000, ProducerID: -1, ProducerEpoch: -1,
	}).(*kmsg.InitProducerIDResponse)
	g.must("init", kerr.ErrorForCode(p.ErrorCode))
	g.must("add the group", kerr.ErrorForCode(g.send(&kmsg.AddOffsetsToTxnRequest{
		TransactionalID: "x", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: "transactional",
	}).(*kmsg.AddOffsetsToTxnResponse).ErrorCode))
	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: "t", TopicID: g.topic}
	for i := range int32(largePartitions) {
		topic.Partitions = append(topic.Partitions,
			kmsg.TxnOffsetCommitRequestTopicPartition{Partition: i, Offset: 7, Metadata: &largeMetadata})
	}
	g.must("commit in a transaction", kerr.ErrorForCode(g.send(&kmsg.TxnOffsetCommitRequest{
		TransactionalID: "x", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: "transactional",
		Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
	}).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode))
	g.must("end the transaction", kerr.ErrorForCode(g.send(&kmsg.EndTxnRequest{
		TransactionalID: "x", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true,
	}).(*kmsg.EndTxnResponse).ErrorCode))
}

// check waits until the brokers have all that store has sent. A failover or a marker may be under way.
func (g *largeGroups) check() {
	g.t.Helper()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for err := g.compare(); err != nil; err = g.compare() {
		select {
		case <-poll.C:
		case <-g.ctx.Done():
			g.t.Fatal(err)
		}
	}
}

func (g *largeGroups) compare() error {
	admin := kadm.NewClient(g.client)
	for _, group := range []string{"offsets", "transactional"} {
		offsets, err := admin.FetchOffsets(g.ctx, group)
		if last := offsets["t"][largePartitions-1]; len(offsets["t"]) != largePartitions || last.Metadata != largeMetadata {
			return errors.Join(fmt.Errorf("the group %s has %d offsets", group, len(offsets["t"])), err)
		}
	}
	classic, err := (&kmsg.DescribeGroupsRequest{Groups: []string{"classic"}}).RequestWith(g.ctx, g.client)
	if err != nil || len(classic.Groups[0].Members) != 1 ||
		!bytes.Equal(classic.Groups[0].Members[0].MemberAssignment, largeAssignment) ||
		!bytes.Equal(classic.Groups[0].Members[0].ProtocolMetadata, largeAssignment) {
		return errors.Join(errors.New("the classic group lacks its member's data"), err)
	}
	consumers, err := admin.DescribeConsumerGroups(g.ctx, "consumer")
	if m := consumers["consumer"].Members; len(m) != 1 || len(m[0].SubscribedTopics) != 10_000 {
		return errors.Join(errors.New("the consumer group lacks its subscription"), err)
	}
	shares, err := admin.DescribeShareGroups(g.ctx, "share")
	if m := shares["share"].Members; len(m) != 1 || len(m[0].SubscribedTopicNames) != 10_000 {
		return errors.Join(errors.New("the share group lacks its subscription"), err)
	}
	return nil
}
