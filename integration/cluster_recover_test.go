package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestTwoOfThreeDisksAreLost follows the steps of the manual, with a survivor that was restarted and is not ready.
func TestTwoOfThreeDisksAreLost(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	d := &clusterOperator{t: t, cluster: c, at: c.Broker(1)}
	d.wantOutput("the cluster is at feature level 8", "cluster upgrade")
	d.wantOutput("feature level 8\nnothing was changed", "cluster upgrade --dry-run")
	d.wantOutput("3 partitions", "topic create orders --partitions 3")
	d.awaitOutput("all replicas are in sync", "cluster status")
	// This client keeps the leader epochs and the producer ID from before the loss.
	producer := newClient(t, c.Broker(1).Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	write := func() {
		var records []*kgo.Record
		for i := range int32(30) {
			records = append(records, &kgo.Record{Topic: "orders", Partition: i % 3, Value: fmt.Append(nil, i)})
		}
		if err := producer.ProduceSync(testContext(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	d.wantOutput("", "schedule put --topic orders --in 1h --value reminder")
	d.wantFailure("can still reach it", "cluster recover --lost 2,3 --accept-loss")

	// With broker 2 stopped, the survivor is in every write quorum, so it is known to have all
	// records.
	c.Broker(2).Stop()
	d.awaitOutput("would remove brokers: 2", "cluster upgrade --lost 2 --dry-run")
	d.awaitOutput("2 of 3 up", "cluster status")
	write()
	d.wantOutput("", "schedule put --topic orders --in 1h --value reminder")
	d.wantOutput("", "group reset billing --topic orders --to-latest")
	// The coordinator cannot tell this from a commit of records that only the lost brokers had.
	commitAt(t, c.Broker(1), "ahead", "orders", 25)
	c.Broker(3).Kill()
	c.Broker(3).Wipe()
	c.Broker(1).Kill()
	c.Broker(1).Spawn()
	d.awaitOutput("1 of 3 up", "cluster status")
	if status, _ := c.Broker(1).Health(); status != http.StatusServiceUnavailable {
		t.Errorf("the survivor's health is %d", status)
	}
	d.wantFailure("broker 3 does not respond", "cluster recover --lost 2 --accept-loss")
	d.wantFailure("nothing was changed: add --accept-loss", "cluster recover --lost 2,3")
	d.wantOutput("nothing was changed: --dry-run", "cluster recover --lost 2,3 --accept-loss -y --dry-run")
	d.wantOutput("have moved back to them.\n\nWhat remains to do", "cluster recover --lost 2,3 --accept-loss")
	c.Broker(1).AwaitUp()
	d.wantOutput("nothing to recover", "cluster recover --lost 2,3 --accept-loss")
	d.awaitOutput("1 of 1 up", "cluster status")
	d.wantOutput("", "txn find-hanging")
	write()
	wantCommitted(t, c.Broker(1), "ahead", "orders", 20)
	wantCommitted(t, c.Broker(1), "billing", "orders", 20)
	commitAt(t, c.Broker(1), "billing", "orders", 28)

	// Broker 2 starts again with its old disk.
	c.Broker(2).Spawn()
	if code, _ := c.Broker(2).AwaitExit(testenv.Patience); code == 0 ||
		!strings.Contains(c.Broker(2).Logs(), "was declared lost") {
		t.Errorf("the lost broker ends with code %d", code)
	}
	c.Broker(2).Wipe()
	c.UpAll()
	d.awaitOutput("3 of 3 up", "cluster status")
	d.awaitSum("kafka_topic_partition_in_sync_replica", 3*(3+50)) // with __consumer_offsets

	checkWithoutSurvivor(d)
}

// checkWithoutSurvivor checks that the new replicas have all the data.
func checkWithoutSurvivor(d *clusterOperator) {
	t, c := d.t, d.cluster
	c.Broker(1).Stop()
	d.at = c.Broker(3)
	d.awaitSum("chronos_pending_records", 2)
	wantCommitted(t, c.Broker(3), "ahead", "orders", 20)
	wantCommitted(t, c.Broker(3), "billing", "orders", 28)
	if out, _ := d.run("doctor"); !strings.Contains(out, "note: the cluster was recovered at") {
		t.Errorf("doctor does not mention the recovery:\n%s", out)
	}
	if out := d.wantOutput("", "consume orders --until end"); strings.Count(out, "\n") != 90 {
		t.Errorf("want 90 records, got:\n%s", out)
	}
	inspectFiles(t, true, "log", "verify", "--data-dir", c.Broker(1).DataDir())
}

func TestConsumersSkipNothingOfAPartitionThatRestartsEmpty(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, "--accept-loss")
	d := &clusterOperator{t: t, cluster: c, at: c.Broker(1)}
	create := kmsg.NewCreateTopicsRequestTopic()
	create.Topic, create.NumPartitions, create.ReplicationFactor = "clicks", -1, -1
	create.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{3}}}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, create)
	r, err := request.RequestWith(testContext(t), newClient(t, c.Broker(1).Addr()))
	if err != nil || r.Topics[0].ErrorCode != 0 {
		t.Fatal(r, err)
	}
	write := func(n int) {
		var records []*kgo.Record
		for range n {
			records = append(records, &kgo.Record{Topic: "clicks"})
		}
		if err := newClient(t, c.Broker(1).Addr()).ProduceSync(testContext(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(45)
	commitAt(t, c.Broker(1), "stats", "clicks", 45)
	d.wantOutput("", "cluster wait")
	c.Broker(3).Kill()
	c.Broker(3).Wipe()
	c.Broker(3).Spawn()
	c.Broker(3).AwaitUp()
	write(60)
	d.wantOutput("", "cluster wait")
	wantCommitted(t, c.Broker(1), "stats", "clicks", 0)
}

// commitAt commits an offset of partition 0.
func commitAt(t *testing.T, at *harness.Server, group, topic string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	if err := kadm.NewClient(newClient(t, at.Addr())).CommitAllOffsets(testContext(t), group, offsets); err != nil {
		t.Fatal(err)
	}
}

func wantCommitted(t *testing.T, at *harness.Server, group, topic string, want int64) {
	t.Helper()
	offsets, err := kadm.NewClient(newClient(t, at.Addr())).FetchOffsets(testContext(t), group)
	if got, ok := offsets.Lookup(topic, 0); err != nil || !ok || got.At != want {
		t.Fatalf("group %s resumes %s-0 at %+v, want %d: %v", group, topic, got, want, err)
	}
}

func (d *clusterOperator) wantFailure(want, words string) {
	d.t.Helper()
	out, ok := d.run(words)
	d.t.Logf("chronos %s\n%s", words, out)
	if ok || !strings.Contains(out, want) {
		d.t.Fatalf("chronos %s has succeeded, or does not say %q", words, want)
	}
}
