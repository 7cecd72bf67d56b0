package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestPipelinedBatchesOutliveTheirConnection closes connections while their batches look up IDs.
func TestPipelinedBatchesOutliveTheirConnection(t *testing.T) {
	harness.Parallel(t)
	const topic, batches = "pipelined", 10
	c := harness.StartCluster(t, 3)
	a := &adminCluster{c, kadm.NewClient(newClient(t, c.Broker(1).Addr()))}
	if _, err := a.admin.CreateTopic(testContext(t), 6, 3, nil, topic); err != nil {
		t.Fatal(err)
	}
	produce := func(id int) *kmsg.ProduceRequest {
		now := clock.ToMs(time.Now())
		b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
		appendErr := b.Append(batch.RecordFields{
			TimestampMs: now, Headers: []batch.Header{{Key: batch.HeaderMessageID, Value: fmt.Append(nil, id)}},
		})
		raw, err := b.Build(nil)
		if err := errors.Join(appendErr, err); err != nil {
			t.Fatal(err)
		}
		return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: patienceMs, Topics: []kmsg.ProduceRequestTopic{{
			Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: raw}},
		}}}
	}
	var leader *harness.Server
	a.await(t, "the preferred leaders accept IDs", func() bool {
		r := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(topic)}}}
		all := requestAt[*kmsg.MetadataResponse](t, c.Broker(1), r).Topics[0].Partitions
		for _, p := range all {
			if p.Leader != p.Replicas[0] {
				return false
			}
			leader = c.Broker(all[0].Leader)
		}
		return leader != nil &&
			requestAt[*kmsg.ProduceResponse](t, leader, produce(0)).Topics[0].Partitions[0].ErrorCode == 0
	})
	for id := 1; id < batches; id++ {
		conn := dial(t, leader.Addr())
		if err := errors.Join(conn.Send(produce(id)), conn.Close()); err != nil {
			t.Fatal(err)
		}
	}
	a.await(t, "all batches are committed", func() bool {
		ends, _ := a.admin.ListEndOffsets(testContext(t), topic)
		return ends[topic][0].Offset == batches
	})
}
