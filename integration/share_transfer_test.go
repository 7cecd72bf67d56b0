package integration

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestOrderlyLeaderChangesRepeatNoJob keeps a worker busy, so that it holds a record at almost every moment.
func TestOrderlyLeaderChangesRepeatNoJob(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3)
	d := newShareOperator(t, c.Brokers)
	c.AwaitPreferred()
	backlog := make([]*kgo.Record, 1000)
	for i := range backlog {
		backlog[i] = &kgo.Record{Topic: d.topic}
	}
	produceSync(t, d.client, backlog...)
	cmd := d.command("share", "work", d.group, d.topic, "--", "sh", "-c", "echo $CHRONOS_JOB_OFFSET; sleep 0.3")
	var offsets, warnings strings.Builder
	cmd.Stdout, cmd.Stderr = &offsets, &warnings
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	accepted := fmt.Sprintf(`chronos_share_acknowledged_records_total{group=%q,how="accepted"}`, d.group)
	awaitWork := func() *harness.Server {
		leader := c.Broker(c.Leader(d.topic, 0))
		d.brokers = []*harness.Server{leader}
		d.within(accepted, 1, float64(len(backlog)))
		return leader
	}
	preferred := awaitWork()
	preferred.Stop()
	awaitWork()
	preferred.Up()
	c.AwaitPreferred()
	awaitWork()
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Fatal(err)
	}
	for i, offset := range strings.Fields(offsets.String()) {
		if offset != fmt.Sprint(i) {
			t.Fatalf("run %d was for offset %s; the worker says:\n%s", i, offset, &warnings)
		}
	}
}

// TestALongJobDoesNotHoldUpThePreferredLeader checks that leadership moves away and back while a job
// runs, and that the job keeps its lock. On the way back, the worker's connection stays open.
func TestALongJobDoesNotHoldUpThePreferredLeader(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3)
	d := newShareOperator(t, c.Brokers)
	c.AwaitPreferred()
	d.put("a")
	cmd, stderr, gate := d.startJob([]string{"--count", "1"})
	preferred := c.Broker(c.Leader(d.topic, 0))
	preferred.Stop()
	preferred.Up()
	c.AwaitPreferred()
	_ = gate.Close()
	d.wantQuietEnd(cmd, stderr)
	d.brokers = []*harness.Server{preferred}
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 1)
}
