package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestASteadyWorkerLosesNoLock uses a client with default settings, which fetches all jobs at once
// from three brokers. It reaches the last broker's jobs only after the lock duration, yet no lock
// may expire.
func TestASteadyWorkerLosesNoLock(t *testing.T) {
	harness.Parallel(t)
	const jobs, jobTime = 90, 300 * time.Millisecond
	c := harness.StartSettledCluster(t, 3)
	d, ctx := newShareOperator(t, c.Brokers, "share.record.lock.duration.ms=15000"), testContext(t)
	c.AwaitPreferred()
	var all []*kgo.Record
	for i := range int32(jobs) {
		all = append(all, &kgo.Record{Topic: d.topic, Partition: i % 3})
	}
	if err := d.client.ProduceSync(ctx, all...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	worker := newClient(t, c.Brokers[0].Addr(), kgo.ShareGroup(d.group), kgo.ConsumeTopics(d.topic))
	pace := time.NewTicker(jobTime)
	defer pace.Stop()
	for done := 0; done < jobs; {
		if ctx.Err() != nil {
			t.Fatalf("%d of %d jobs have come", done, jobs)
		}
		for job := range worker.PollFetches(ctx).RecordsAll() {
			<-pace.C
			job.Ack(kgo.AckAccept)
			done++
		}
	}
	d.metric("expired_locks_total{group=%q}", 0)
}
