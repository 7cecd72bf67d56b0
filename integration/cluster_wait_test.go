package integration

import (
	"net/http"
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
	d.wantFailure("timed out after 4s: broker 2 is down", "cluster wait --timeout 4s")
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
