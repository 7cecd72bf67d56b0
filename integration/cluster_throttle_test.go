package integration

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestClusterThrottle sets rates with the command, also for a broker that is down, and refills an empty disk under a
// rate at which that would take minutes.
func TestClusterThrottle(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	d := &clusterOperator{t: t, cluster: c, at: c.Broker(1)}
	d.wantOutput("1 partition", "topic create orders --partitions 1")
	d.wantOutput("records", "bench produce --topic orders --count 1000 --size 1000")
	d.wantOutput("default  50MB/s  50MB/s", "cluster throttle 50MB/s")
	d.wantFailure("there is no broker 4; the brokers are 1, 2, 3", "cluster throttle 1MB --broker 4")

	c.Broker(3).Kill()
	d.wantOutput("3        1KB/s (own)  1KB/s (own)", "cluster throttle 1KB --broker 3")
	d.wantOutput(`{"node":3,"send":{"mode":"limit","bytes_per_second":1000,"source":"broker"}`, "cluster throttle -o json")
	c.Broker(3).Wipe()
	c.Broker(3).Up()
	d.wantFailure("timed out", "cluster wait --timeout 2s")
	if limit, err := c.Broker(3).Metrics().Sum("chronos_replica_copy_limit_bytes_per_second"); limit != 2000 {
		t.Errorf("the limits of both directions add up to %v (%v)", limit, err)
	}

	d.wantOutput("3        auto  auto", "cluster throttle auto")
	d.wantOutput("all replicas are in sync", "cluster wait")
	if copied, err := c.Broker(3).Metrics().Sum("chronos_replica_copy_bytes_total"); copied < 1e6 {
		t.Errorf("%v bytes were copied (%v)", copied, err)
	}
}
