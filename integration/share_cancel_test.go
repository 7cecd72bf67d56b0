package integration

import (
	"bytes"
	"errors"
	"flag"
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

	"github.com/chronosdb/chronosdb/integration/harness"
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
func (d *shareOperator) cancellationSender() func() (warning string) {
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
	return func() (warning string) {
		d.eventually(func() error {
			d.turn++
			resp, err := harness.RoundTrip[*kmsg.ProduceResponse](d.brokers[d.turn%len(d.brokers)].Addr(),
				harness.ProduceRequest(d.topic, raw, testMax), testMax)
			if err != nil {
				return err
			}
			p := resp.Topics[0].Partitions[0]
			if p.ErrorMessage != nil {
				warning = *p.ErrorMessage
			}
			return kerr.ErrorForCode(p.ErrorCode)
		})
		return warning
	}
}

// newLevel4Queue returns a queue in a cluster that still cancels jobs through sweeps.
func newLevel4Queue(t *testing.T) watchedQueue {
	t.Helper()
	c := harness.StartLevel4Cluster(t, 3)
	return watchedQueue{newShareOperator(t, c.Brokers), c}
}

func TestSweepsAtLevel4(t *testing.T) {
	t.Parallel()
	brokers := newLevel4Queue(t).brokers
	for name, test := range map[string]func(*testing.T, []*harness.Server){
		"resent": testResentCancellation, "http": testCancellationOverHTTP,
		"plain":   func(t *testing.T, _ []*harness.Server) { testCancellationInAPlainGroup(newShareOperator(t, brokers)) },
		"running": func(t *testing.T, _ []*harness.Server) { testCancellationStopsAJob(newShareOperator(t, brokers)) },
	} {
		t.Run(name, func(t *testing.T) { test(t, brokers) })
	}
}

func TestAJobThatWasRedrivenAtLevel4CanBeCancelledAtLevel5(t *testing.T) {
	t.Parallel()
	q := newLevel4Queue(t)
	q.create()
	q.schedule(0, "other", "a0")
	q.work(exitWithSuffix, "a0")
	q.produce(q.deadLetter(100, "", "b0", "chronos-job-name=b", "chronos-position=0.0.0"))
	q.want("redriven: 1 record", q.redrive()...)
	q.retry(func() error { return q.command("cluster", "upgrade").Run() })
	q.eventually(func() error { // A broker learns of the level a moment later.
		q.produce(q.record(1, "", "", headerCancel+"=b"))
		if jobs := q.jobs(); len(jobs) > 0 {
			return fmt.Errorf("the jobs are %s", jobsText(jobs))
		}
		return nil
	})
}

// testResentCancellation sends one batch twice, as a producer does after an error. The first time,
// the group does not read the topic yet, and so the cancellation does not find its job.
func testResentCancellation(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "chronos.share.retry.backoff.ms=600000")
	d.schedule(1, "x", "a1")
	send := d.cancellationSender()
	send()
	d.work(exitWithSuffix, "a1")
	d.wantJobs("1/0:waiting")
	d.schedule(1, "x", "b1")
	d.work(exitWithSuffix, "b1")
	if warning := send(); strings.Contains(warning, `"x"`) || !strings.Contains(warning, `"y"`) {
		t.Errorf("the warning is %q", warning)
	}
	d.wantJobs("1/1:waiting")
}

// The new leader knows the time of the cancellation only from its replica of the batch. The retry must cancel
// the earlier job, which the original has missed as in testResentCancellation, and spare the later ones.
func TestRetriedCancellationAtANewLeader(t *testing.T) {
	t.Parallel()
	q := newLevel4Queue(t)
	q.configure("chronos.share.retry.backoff.ms=600000")
	q.cluster.AwaitPreferred()
	q.schedule(1, "x", "a1")
	q.want("a1", "consume", q.topic, "-n", "1")
	send := q.cancellationSender()
	send()
	q.work(exitWithSuffix, "a1")
	q.schedule(1, "x", "b1")
	q.work(exitWithSuffix, "b1")
	q.schedule(2, "y", "c0")
	const later = "1/1:waiting 2/0:ready"
	q.awaitJobs("1/0:waiting " + later)

	old := q.cluster.Broker(q.cluster.Leader(q.topic, 0))
	old.Kill()
	q.brokers = slices.DeleteFunc(slices.Clone(q.brokers), func(b *harness.Server) bool { return b == old })
	q.retry(func() error { return q.command("share", "jobs", q.group).Run() })
	q.awaitJobs("1/0:waiting " + later)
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

// A partition with one replica keeps its leader when the coordinators lose their quorum. At level 4,
// the topic with a backoff then depends on them.
func TestASweepNeedsTheCoordinators(t *testing.T) {
	t.Parallel()
	q := newLevel4Queue(t)
	send, leader := q.cancelWithoutCoordinators(kerr.RequestTimedOut)
	leader.Kill()
	q.startAll()
	q.wantJobs("0/0:waiting")
	q.retry(send)
	q.wantJobs("")
}

// The producer does not retry, and the leader crashes before it can tidy the job away.
func TestACancellationNeedsNoCoordinator(t *testing.T) {
	t.Parallel()
	q := newWatchedQueue(t, 3)
	_, leader := q.cancelWithoutCoordinators(nil)
	leader.Kill()
	q.startAll()
	q.wantJobs("")
	q.await(`"dropped":1`, "share", "describe", q.group, "-o", "json")
}

// cancelWithoutCoordinators cancels a job that waits for its retry, after it has killed all other
// brokers than its leader. It returns a function that sends the cancellation again.
func (q *watchedQueue) cancelWithoutCoordinators(want error) (func() error, *harness.Server) {
	t := q.t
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
			harness.ProduceRequest(topic, raw, testMax), testMax)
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
	if err := send(q.topic); !errors.Is(err, want) {
		t.Errorf("a cancellation without coordinators returns %v", err)
	}
	return func() error { return send(q.topic) }, q.cluster.Broker(leader)
}

var cancelRounds = flag.Int("cancel.rounds", 0, "run TestCostOfCancellations with this many rounds")

// TestCostOfCancellations measures cancellations by header that match nothing. The cases alternate
// within each round, and the figures are medians.
func TestCostOfCancellations(t *testing.T) {
	if *cancelRounds == 0 {
		t.Skip("this is a measurement; run it with -cancel.rounds 5")
	}
	const waiting, backoff = 10_000, "chronos.share.retry.backoff.ms="
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			q := newWatchedQueue(t, size)
			q.must("topic", "create", "other", "--partitions", "3")
			q.must("topic", "create", "own-backoff", "--partitions", "3", "--config", backoff+"1000")
			q.configure(backoff + "3600000")
			var jobs []*kgo.Record
			for i := range waiting {
				jobs = append(jobs, q.record(int32(i%3), "", "", fmt.Sprint("chronos-schedule-id=", i), headerDelay+"=0"))
			}
			q.produce(jobs...)
			q.releaseAll(waiting)
			cases := []struct{ name, topic, backoff string }{
				{"no group with a backoff", "other", "0"},
				{"such a group in another topic", "other", "3600000"},
				{"a backoff on the topic, and no jobs", "own-backoff", "0"},
				{"10,000 jobs wait in the topic", q.topic, "3600000"},
			}
			figures := make([][3][]float64, len(cases))
			for range *cancelRounds {
				for i, c := range cases {
					q.configure(backoff + c.backoff)
					for at, figure := range q.measureCancellations(c.topic) {
						figures[i][at] = append(figures[i][at], figure)
					}
				}
			}
			for i, c := range cases {
				t.Logf("%s: one at a time %.2f ms and %.0f µs of server CPU; %.0f a second at once", c.name,
					medianOf(figures[i][0]), medianOf(figures[i][1]), medianOf(figures[i][2]))
			}
		})
	}
}

func medianOf(figures []float64) float64 {
	return slices.Sorted(slices.Values(figures))[len(figures)/2]
}

func (q watchedQueue) releaseAll(jobs int) {
	ctx := testContext(q.t)
	worker := newClient(q.t, q.brokers[0].Addr(), kgo.ShareGroup(q.group), kgo.ConsumeTopics(q.topic))
	defer worker.Close()
	for jobs > 0 && ctx.Err() == nil {
		for job := range worker.PollFetches(ctx).RecordsAll() {
			job.Ack(kgo.AckRelease)
			jobs--
		}
	}
	if err := worker.FlushAcks(ctx); err != nil {
		q.t.Fatal(err)
	}
}

// measureCancellations returns the latency in milliseconds and the CPU time in microseconds of a
// single cancellation, and the rate of concurrent ones.
func (q watchedQueue) measureCancellations(topic string) [3]float64 {
	const singles, concurrent = 300, 30_000
	client := newClient(q.t, q.brokers[0].Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	defer client.Close()
	var records []*kgo.Record
	for i := range 1 + singles + concurrent {
		records = append(records, q.record(int32(i%3), "", "", fmt.Sprint(headerCancel, "=none-", i)))
		records[i].Topic = topic
	}
	cpu := func() (sum time.Duration) {
		for _, b := range q.brokers {
			used, err := harness.CPU(b.Process().Pid())
			sum += used
			if err != nil {
				q.t.Fatal(err)
			}
		}
		return sum
	}
	timed := func(some []*kgo.Record) float64 {
		began := time.Now()
		produceSync(q.t, client, some...)
		return time.Since(began).Seconds()
	}
	timed(records[:1])
	before, latencies := cpu(), []float64{}
	for one := range slices.Chunk(records[1:1+singles], 1) {
		latencies = append(latencies, 1000*timed(one))
	}
	used := float64((cpu() - before).Microseconds()) / singles
	return [3]float64{medianOf(latencies), used, concurrent / timed(records[1+singles:])}
}
