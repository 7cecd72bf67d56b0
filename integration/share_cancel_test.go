package integration

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const headerCancel = "chronos-schedule-cancel"

// schedule produces a job with a schedule ID that is due at once.
func (d *shareOperator) schedule(partition int32, id, value string) {
	d.t.Helper()
	d.produce(d.record(partition, "", value, "chronos-schedule-id="+id, headerDelay+"=0"))
}

// cancelJobs has two groups, of which one takes its backoff from the topic.
func cancelJobs(d *shareOperator) []func() {
	billing := *d
	billing.group += "-billing"
	cancel := func(id string, flags ...string) []string {
		return append([]string{"schedule", "cancel", "-t", d.topic, "--id", id}, flags...)
	}
	wantBoth := func(want string) {
		d.t.Helper()
		d.wantJobs(want)
		billing.wantJobs(want)
	}
	return []func(){func() {
		d.must("topic", "alter", d.topic, "--config", "chronos.share.retry.backoff.ms=600000")
		billing.configure("share.auto.offset.reset=earliest")
		for i, id := range []string{"a", "b", "c", "d"} {
			d.schedule(int32(i%3), id, id+"1")
		}
		d.work(exitWithSuffix, "a1", "b1", "c1", "d1")
		billing.work(exitWithSuffix, "a1", "b1", "c1", "d1")
	}, func() {
		d.want("0 records jobs in share groups: 2 to drop; 0 running", cancel("a", "--dry-run")...)
		d.want(`"not_pending":0}`, cancel("a", "-p", "1", "-o", "json")...)
		txn := newClient(d.t, d.brokers[0].Addr(), kgo.TransactionalID("cancels"),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err := txn.BeginTransaction(); err != nil {
			d.t.Fatal(err)
		}
		produceSync(d.t, txn, d.record(0, "", "", headerCancel+"=a"))
		if err := txn.EndTransaction(testContext(d.t), kgo.TryAbort); err != nil {
			d.t.Fatal(err)
		}
		wantBoth("0/0:waiting 0/1:waiting 1/0:waiting 2/0:waiting")
		d.want("jobs in share groups: 2 dropped; 0 running", cancel("a")...)
		d.produce(d.record(0, "", "", headerCancel+"=b"), d.record(1, "", "", headerCancel+"=c"))
	}, func() {
		wantBoth("0/1:waiting")
		d.schedule(1, "e", "e")
		worker, _, _ := d.startJob([]string{"--count", "1"})
		d.want("1 dropped; 1 running, without a retry "+d.group+": 1 running "+billing.group+": 1 ready", cancel("e")...)
		_ = worker.Process.Kill()
		_ = worker.Wait()
		d.awaitJobs("0/1:waiting")
	}}
}

// cancellationSender returns a function that sends one and the same idempotent batch to partition 0.
// The batch cancels the IDs x and y.
func (d *shareOperator) cancellationSender() func() {
	t := d.t
	id, epoch, err := d.client.ProducerID(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	raw, err := harness.Batch{
		ProducerID: id, Epoch: epoch, Timestamp: time.Now().UnixMilli(),
		Records: []kmsg.Record{harness.Record("", headerCancel, "x"), harness.Record("", headerCancel, "y")},
	}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		d.eventually(func() error {
			d.turn++
			resp, err := harness.RoundTrip[*kmsg.ProduceResponse](d.brokers[d.turn%len(d.brokers)].Addr(),
				harness.ProduceRequest(d.topic, raw, testenv.Patience), testenv.Patience)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		})
	}
}

// The retry must spare the jobs that have arrived since its original.
func TestRetriedCancellationAtANewLeader(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 3)
	q.configure("chronos.share.retry.backoff.ms=600000")
	q.cluster.AwaitPreferred()
	q.schedule(1, "x", "a1")
	q.work(exitWithSuffix, "a1")
	send := q.cancellationSender()
	send()
	q.schedule(1, "x", "b1")
	q.work(exitWithSuffix, "b1")
	q.schedule(2, "y", "c0")
	const later = "1/1:waiting 2/0:ready"
	q.awaitJobs(later)

	old := q.cluster.Broker(q.cluster.Leader(q.topic, 0))
	old.Kill()
	q.brokers = slices.DeleteFunc(slices.Clone(q.brokers), func(b *harness.Server) bool { return b == old })
	q.retry(func() error { return q.command("share", "jobs", q.group).Run() })
	q.awaitJobs(later)
	send()
	q.wantJobs(later)
	q.work(exitWithSuffix, "c0")
}

// testCancellationOverHTTP sends the header with POST /v1/topics/{topic}/records, through each broker.
func testCancellationOverHTTP(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "chronos.share.retry.backoff.ms=600000")
	for i, b := range brokers {
		d.schedule(1, "x", "a1")
		d.work(exitWithSuffix, "a1")
		d.wantJobs(fmt.Sprintf("1/%d:waiting", i))
		resp, err := http.Post("http://"+b.HTTPAddr()+"/v1/topics/"+d.topic+"/records", "application/json",
			strings.NewReader(`{"partition": 0, "schedule": {"cancel": "x"}}`))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if _ = resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK || bytes.Contains(body, []byte("warnings")) {
			t.Fatalf("%s: %s, %v", resp.Status, body, err)
		}
		d.wantJobs("")
	}
}

// testCancellationAfterRetryAfter has a job that waits although its group has no backoff.
func testCancellationAfterRetryAfter(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, _ string) {
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusTooManyRequests)
	}}
	d.schedule(1, "x", "a")
	d.want("released (HTTP 429", "share", "push", d.group, d.topic, "--url", endpoint.start(t), "-n", "1")
	d.wantJobs("1/0:waiting")
	d.eventually(func() error { // The cancellation skips this group while its coordinator loads a shard.
		d.must("schedule", "cancel", "-t", d.topic, "--id", "x")
		if jobs := d.jobs(); len(jobs) > 0 {
			return fmt.Errorf("the jobs are %s", jobsText(jobs))
		}
		return nil
	})
}

// A partition with one replica keeps its leader when the coordinators lose their quorum. The
// producer does not retry, and the leader crashes before it can tidy the job away.
func TestACancellationNeedsNoCoordinator(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 3)
	q.topic += "-unreplicated"
	q.must("topic", "create", q.topic, "--partitions", "1", "--replicas", "1",
		"--config", "chronos.share.retry.backoff.ms=600000")
	leader, plain := q.cluster.Leader(q.topic, 0), ""
	for i := 0; plain == "" || q.cluster.Leader(plain, 0) != leader; i++ {
		plain = fmt.Sprint("plain-", i)
		q.must("topic", "create", plain, "--partitions", "1", "--replicas", "1")
	}
	q.schedule(0, "x", "a1")
	q.work(exitWithSuffix, "a1")
	raw, err := harness.PlainBatch(time.Now().UnixMilli(), harness.Record("", headerCancel, "x")).Encode()
	if err != nil {
		t.Fatal(err)
	}
	send := func(topic string) error {
		resp, err := harness.RoundTrip[*kmsg.ProduceResponse](q.cluster.Broker(leader).Addr(),
			harness.ProduceRequest(topic, raw, testenv.Patience), testenv.Patience)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	for _, b := range q.brokers {
		if b != q.cluster.Broker(leader) {
			b.Kill()
		}
	}
	if err := send(plain); err != nil {
		t.Errorf("a cancellation in a topic without a backoff returns %v", err)
	}
	if err := send(q.topic); err != nil {
		t.Errorf("a cancellation without coordinators returns %v", err)
	}
	q.cluster.Broker(leader).Kill()
	q.startAll()
	q.wantJobs("")
	q.await(`"dropped":1`, "share", "describe", q.group, "-o", "json")
}
