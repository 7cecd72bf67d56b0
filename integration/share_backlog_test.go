package integration

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// cancelInBacklog is a story of TestJobControl. No worker connects before the last step.
func cancelInBacklog(d *shareOperator) []func() {
	return []func(){func() {
		d.create()
		d.configure("chronos.share.rate.limit=1000/s")
		d.schedule(0, "a", "a0")
		txn := newClient(d.t, d.brokers[0].Addr(), kgo.TransactionalID("backlog"),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err := txn.BeginTransaction(); err != nil {
			d.t.Fatal(err)
		}
		produceSync(d.t, txn, d.record(0, "", "t0"))
		if err := txn.EndTransaction(testContext(d.t), kgo.TryCommit); err != nil {
			d.t.Fatal(err)
		}
		d.awaitLagOf(3)
		for _, id := range []string{"b", "c", "d"} {
			d.schedule(0, id, id+"0")
		}
		d.want("1 dropped; 0 running, without a retry "+d.group+": 1 ready", "schedule", "cancel", "-t", d.topic, "--id", "d")
		d.produce(d.record(1, "", "", headerCancel+"=b"))
		d.wantJobs("0/0:ready 0/1:ready 0/4:ready") // Offset 2 is the transaction's marker.
	}, func() {
		d.schedule(0, "d", "e0")
		d.wantJobs("0/0:ready 0/1:ready 0/4:ready 0/6:ready")
	}, func() {
		d.work(exitWithSuffix, "a0", "c0", "e0", "t0")
		d.wantJobs("")
	}}
}

// awaitLagOf waits until a partition has the given lag.
func (d *shareOperator) awaitLagOf(lag int) {
	d.t.Helper()
	d.await(fmt.Sprintf(`"lag":%d`, lag), "share", "describe", d.group, "-o", "json")
}

// The group has no config that makes a job wait, so only its backlog has the job.
func testCancellationInAPlainGroup(d *shareOperator) {
	d.create()
	d.schedule(1, "x", "a0")
	d.eventually(func() error {
		d.produce(d.record(0, "", "", headerCancel+"=x"))
		if jobs := d.jobs(); len(jobs) > 0 {
			return fmt.Errorf("the jobs are %s", jobsText(jobs))
		}
		return nil
	})
}

func testCancellationWithoutTheTopicsBackoff(d *shareOperator) {
	d.must("topic", "alter", d.topic, "--config", "chronos.share.retry.backoff.ms=600000")
	d.configure("chronos.share.retry.backoff.ms=0")
	testCancellationInAPlainGroup(d)
}

// One partition of the queue has no leader, and may have jobs. The test uses the route that
// only counts, because a produced cancellation also looks for pending records in that partition.
func TestACountFailsInAnIdlePartitionsOutage(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 3)
	q.topic += "-unreplicated"
	q.must("topic", "create", q.topic, "--partitions", "3", "--replicas", "1",
		"--config", "chronos.share.retry.backoff.ms=600000")
	q.schedule(0, "x", "a0")
	q.schedule(1, "y", "b0")
	q.work(exitWithSuffix, "a0", "b0")
	leader, other := q.cluster.Leader(q.topic, 0), q.cluster.Leader(q.topic, 1)
	if leader == other {
		t.Fatal("both partitions have the same leader")
	}
	q.cluster.Broker(other).Kill()
	q.retry(func() error { // The coordinator shards of that broker have to move first.
		resp, err := http.Get("http://" + q.cluster.Broker(leader).HTTPAddr() + "/v1/schedules/jobs?id=x&topic=" + q.topic)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable || strings.Contains(string(body), `"dropped"`) {
			return errors.Join(err, fmt.Errorf("%s: %s", resp.Status, body))
		}
		return nil
	})
}

func testCancellationStopsAJob(d *shareOperator) {
	d.schedule(0, "x", "a0")
	worker, lines, _ := d.startJob([]string{"--count", "1", "--stop-cancelled"})
	d.want(d.group+": 1 running", "schedule", "cancel", "-t", d.topic, "--id", "x")
	d.awaitLine(lines, "dropped (cancelled)")
	if err := worker.Wait(); err != nil {
		d.t.Error(err)
	}
	d.wantJobs("")
}

func testUniqueQueue(d *shareOperator) {
	d.topic += "-unique"
	d.group = d.topic
	if said := d.must("queue", "create", d.topic, "--unique"); !strings.Contains(said, d.topic+", 1 partition") {
		d.t.Errorf("the command says %s", said)
	}
	d.configure("chronos.share.unique.enable=true")
	for _, job := range []string{"a:a0", "b:b0", "a:c0"} {
		d.schedule(0, job[:1], job[2:])
	}
	d.work(exitWithSuffix, "a0", "b0")
	d.schedule(0, "a", "d0")
	d.work(exitWithSuffix, "d0")
	d.metric(`dropped_records_total{group=%q,reason="duplicate"}`, 1)
}

func TestCancelledAndUniqueJobs(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		for name, test := range map[string]func(*shareOperator){
			"plain": testCancellationInAPlainGroup, "running": testCancellationStopsAJob, "unique": testUniqueQueue,
			"override": testCancellationWithoutTheTopicsBackoff,
		} {
			q.t.Run(name, func(t *testing.T) { test(newShareOperator(t, q.brokers)) })
		}
	})
}
