package integration

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestShareWorkerFollowsItsCoordinator checks that a worker keeps sending heartbeats after its
// coordinator is killed, and after the group moves back. Each step adds a partition, which the
// worker can discover only through a heartbeat.
func TestShareWorkerFollowsItsCoordinator(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3, "--group-share-min-heartbeat-interval", "200ms",
		"--group-share-heartbeat-interval", "200ms")
	d := newShareOperator(t, c.Brokers)
	c.AwaitPreferred()
	node := c.Coordinator(harness.GroupCoordinator, d.group)
	const job = "echo job of partition $CHRONOS_JOB_PARTITION >&2"
	cmd := d.command("share", "work", d.group, d.topic, "--", "sh", "-c", job)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, err := cmd.StderrPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	lines, partition := bufio.NewScanner(output), int32(3)
	for _, move := range []func(){func() {}, c.Broker(node).Kill, func() { c.Broker(node).Up(); c.AwaitPreferred() }} {
		move()
		d.putInNewPartition(c.Broker(node%3+1), partition)
		d.awaitLine(lines, fmt.Sprint("job of partition ", partition))
		partition++
	}
	d.signal(cmd)
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	d.await("Empty, 0 members", "share", "describe", d.group)
}

func (d *shareOperator) putInNewPartition(at *harness.Server, partition int32) {
	d.t.Helper()
	ctx, client := testContext(d.t), newClient(d.t, at.Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	err := harness.Eventually(testenv.Patience, func() error {
		client.ForceMetadataRefresh()
		grown, err := kadm.NewClient(client).UpdatePartitions(ctx, int(partition)+1, d.topic)
		if err := errors.Join(err, grown.Error()); err != nil && !errors.Is(err, kerr.InvalidPartitions) {
			return err
		}
		return client.ProduceSync(ctx, &kgo.Record{Topic: d.topic, Partition: partition}).FirstErr()
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestShareWorkerNamesTheFinalAttempt(t *testing.T) {
	harness.Parallel(t)
	d := newShareOperator(t, []*harness.Server{harness.Start(t, harness.Options{})}, "share.delivery.count.limit=4")
	d.put("job")
	out, err := d.command("share", "work", d.group, d.topic, "-n", "4", "--", "false").CombinedOutput()
	if err != nil || strings.Count(string(out), "final") != 1 ||
		!strings.Contains(string(out), "delivery 4: released (exit status 1); this was the final attempt\n") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// TestShareConfigWarnsOfAnUnusableDeadLetterTopic also follows the advice of each warning.
func TestShareConfigWarnsOfAnUnusableDeadLetterTopic(t *testing.T) {
	harness.Parallel(t)
	d := newShareOperator(t, []*harness.Server{harness.Start(t, harness.Options{})})
	d.must("topic", "create", "dlq.plain")
	for topic, want := range map[string]string{"dlq.missing": "does not exist", "dlq.plain": "does not accept"} {
		warning := func() string {
			var errOut strings.Builder
			cmd := d.command("share", "config", d.group, "--config", "errors.deadletterqueue.topic.name="+topic)
			cmd.Stderr = &errOut
			if out, err := cmd.Output(); err != nil || string(out) != "changed: "+d.group+"\n" {
				t.Fatalf("%v: %s%s", err, out, &errOut)
			}
			return errOut.String()
		}
		problem, advice, _ := strings.Cut(warning(), "; run chronos ")
		if !strings.Contains(problem, topic+" "+want) {
			t.Fatalf("the warning is %q, want %q", problem, want)
		}
		d.must(strings.Fields(advice)...)
		if got := warning(); got != "" {
			t.Errorf("after chronos %s: %s", advice, got)
		}
	}
}
