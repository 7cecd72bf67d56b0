package integration

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestClusterWaitAcrossRestarts runs chronos cluster wait right after a broker was killed and
// started again: first another broker, and then the one that the command asks.
func TestClusterWaitAcrossRestarts(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	d := &clusterOperator{t: t, cluster: c, at: c.Broker(1)}
	d.wantOutput("3 partitions", "topic create orders --partitions 3")
	c.Broker(2).Kill()
	await(t, "the command to name the broker", func() (string, bool) { // An election may outlast its timeout.
		out, ok := d.run("cluster wait --timeout 4s")
		if ok || !strings.Contains(out, "timed out after 4s") {
			t.Fatalf("chronos cluster wait has succeeded, or has not timed out:\n%s", out)
		}
		return out, strings.Contains(out, "timed out after 4s: broker 2 is down")
	})
	startAndWait := func(node int32) {
		c.Broker(node).Spawn()
		d.wantOutput("3 of 3 brokers are up; all replicas are in sync", "cluster wait")
		if code, body := c.Broker(node).Health(); code != http.StatusOK {
			t.Fatalf("cluster wait returned before broker %d was ready: %d %s", node, code, body)
		}
	}
	startAndWait(2)
	c.Broker(1).Kill()
	startAndWait(1)
}
