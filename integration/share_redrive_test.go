package integration

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// testShareRedriveForOneGroup checks that other share groups skip redriven records. It uses one
// partition, so a group would get a redriven record before any later one.
func testShareRedriveForOneGroup(t *testing.T, brokers []*harness.Server) {
	const accept, reject = "echo $(cat)", "echo $(cat); exit 65"
	d := newShareOperator(t, brokers)
	billing := *d
	billing.group += "-billing"
	d.put("a")
	produceSync(t, d.client, &kgo.Record{
		Topic: d.topic, Value: []byte("b"), Headers: []kgo.RecordHeader{{Key: "due", Value: []byte("1700000000000")}},
	})
	// Both configs make the broker rebuild a redriven batch.
	d.must("topic", "alter", d.topic, "--config", "compression.type=zstd", "--config", "chronos.schedule.header.ts=due")
	billing.configure("share.auto.offset.reset=earliest")
	billing.work(accept, "a", "b")
	d.work(reject, "a", "b")
	d.awaitDeadLetters(2)

	// The group forgets its progress, so the second batch has a duplicate that the broker removes.
	d.want("redriven: 1 record", "share", "redrive", d.group, "--limit", "1")
	d.await("Empty, 0 members, lag 1", "share", "describe", d.group)
	d.must("group", "delete", d.group)
	d.must("share", "reset", d.group, "--topic", d.topic, "--to-offset", "2")
	d.configure("errors.deadletterqueue.topic.name=dlq." + d.topic)
	d.want("redriven: 2 records", "share", "redrive", d.group)
	d.work(reject, "a", "b")

	// A plain consumer sees the redriven record. If it produces a copy with all headers, every group
	// receives that copy.
	reader := newClient(t, brokers[0].Addr(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{d.topic: {0: kgo.NewOffset().At(2)}}))
	read := reader.PollRecords(testContext(t), 1).Records()
	if len(read) != 1 || !slices.ContainsFunc(read[0].Headers, func(h kgo.RecordHeader) bool {
		return h.Key == deadletter.HeaderRedriveGroup && string(h.Value) == d.group
	}) {
		t.Fatalf("no record names the group: %v", read)
	}
	produceSync(t, d.client, &kgo.Record{Topic: d.topic, Value: []byte("copy"), Headers: read[0].Headers})
	billing.work(accept, "copy")
	billing.await("lag 0", "share", "describe", billing.group)

	d.await("2 dead-letter records left", "share", "redrive", d.group, "--dry-run")
	d.want("redriven: 2 records", "share", "redrive", d.group, "--all-groups")
	billing.work(accept, "a", "b")
	d.work(accept, "a", "b", "copy")
}
