package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// TestTwoOfThreeDisksAreLost follows the steps of the manual, with a survivor that was restarted and is not ready.
func TestTwoOfThreeDisksAreLost(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	d := &desk{t: t, cluster: c, at: c.Broker(1)}
	d.says("the cluster is at feature level 3", "cluster upgrade")
	d.says("3 partitions", "topic create orders --partitions 3")
	d.awaitSays("all replicas are in sync", "cluster status")
	// The epochs and the producer id of this client are from before the loss.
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
	d.says("", "schedule put --topic orders --in 1h --value reminder")
	d.refuses("can still reach it", "cluster recover --lost 2,3 --accept-loss")

	// Without broker 2, the survivor has to acknowledge each write, so the test knows what it has.
	c.Broker(2).Stop()
	write()
	d.says("", "schedule put --topic orders --in 1h --value reminder")
	d.says("", "group reset billing --topic orders --to-latest")
	c.Broker(3).Kill()
	c.Broker(3).Wipe()
	c.Broker(1).Kill()
	c.Broker(1).Begin()
	d.awaitSays("1 of 3 up", "cluster status")
	if status, _ := c.Broker(1).Health(); status != http.StatusServiceUnavailable {
		t.Errorf("the survivor's health is %d", status)
	}
	d.refuses("broker 3 does not respond", "cluster recover --lost 2 --accept-loss")
	d.refuses("nothing was changed: add --accept-loss", "cluster recover --lost 2,3")
	d.says("The cluster is recovered", "cluster recover --lost 2,3 --accept-loss")
	c.Broker(1).AwaitUp()
	d.says("nothing to recover", "cluster recover --lost 2,3 --accept-loss")
	d.awaitSays("1 of 1 up", "cluster status")
	d.says("", "group reset billing --shift-by 0")
	d.says("", "txn find-hanging")
	write()

	// The old disk of broker 2 turns up again.
	c.Broker(2).Begin()
	if code, _ := c.Broker(2).AwaitExit(time.Minute); code == 0 ||
		!strings.Contains(c.Broker(2).Logs(), "was declared lost") {
		t.Errorf("the lost broker ends with code %d", code)
	}
	c.Broker(2).Wipe()
	c.UpAll()
	d.awaitSays("3 of 3 up", "cluster status")
	d.awaitSum("kafka_topic_partition_in_sync_replica", 3*(3+50)) // with __consumer_offsets

	// The new replicas have everything.
	c.Broker(1).Stop()
	d.at = c.Broker(3)
	d.awaitSum("chronos_pending_records", 2)
	if out := d.says("", "consume orders --until end"); strings.Count(out, "\n") != 90 {
		t.Errorf("want 90 records, got:\n%s", out)
	}
	inspectFiles(t, true, "log", "verify", "--data-dir", c.Broker(1).DataDir())
}

func (d *desk) refuses(want, words string) {
	d.t.Helper()
	out, ok := d.run(words)
	if d.t.Logf("chronos %s\n%s", words, out); ok || !strings.Contains(out, want) {
		d.t.Fatalf("chronos %s has succeeded, or does not say %q", words, want)
	}
}
