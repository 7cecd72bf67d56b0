package integration

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestClusterLogLevel sets the level of one broker and of all, also without a quorum.
func TestClusterLogLevel(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, "--log-level=info")
	d := &clusterOperator{t: t, cluster: c, at: c.Broker(1)}
	d.awaitOutput("3       info", "cluster log-level")
	d.wantOutput("2       debug", "cluster log-level debug --broker 2")
	d.wantOutput("1       info   -\n2       debug  -\n3       info   -", "cluster log-level")
	if !strings.Contains(c.Broker(2).Logs(), "log level changed") {
		t.Error("broker 2 has not logged the change")
	}

	c.Broker(2).Kill()
	c.Broker(3).Kill()
	d.wantFailure("broker 3: "+c.Broker(3).Addr(), "cluster log-level warn")
	d.wantOutput("1       warn", "cluster log-level --broker 1")
	c.Broker(2).Up()
	d.wantOutput("2       info", "cluster log-level --broker 2")
}
