package integration

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Each broker is killed in turn, so both the leaders and the coordinator change after the reset.
func TestAResetLeavesOutCancelledJobsAfterFailovers(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3)
	d := cutoffsOperator(t, c)
	cancel := func(id string) { d.produce(d.record(1, "", "", headerCancel+"="+id)) }
	d.must("queue", "create", d.topic, "--partitions", "2")
	for _, id := range []string{"before", "between", "kept", "last"} {
		d.schedule(0, id, id)
	}
	cancel("before")
	d.awaitLagOf(3)
	d.must("share", "reset", d.group, "--to-earliest")
	cancel("between")
	for _, s := range c.Brokers {
		s.Kill()
		c.Leader(d.topic, 0)
		s.Up()
		c.AwaitInSync()
	}
	d = cutoffsOperator(t, c)
	cancel("last")
	d.work("cat; echo", "kept")
	d.awaitJobs("")
}
