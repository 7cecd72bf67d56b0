package integration

import (
	"fmt"
	"testing"
)

// TestReasonsSurviveRestarts restarts each broker in an orderly way, which in a cluster also changes the leader, and
// then kills them all. One job has an ID, and the others have none.
func TestReasonsSurviveRestarts(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		d := *q.shareOperator
		d.group, d.topic = "reasons", "reasons"
		d.must("topic", "create", d.topic, "--partitions", "2")
		// The dead letter has to wait, because its topic does not accept it yet.
		d.must("topic", "create", "dlq."+d.topic)
		d.configure("share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq."+d.topic,
			"chronos.share.retry.backoff.ms=600000")
		d.produce(d.record(0, "", "a1"), d.record(0, "", "b65"))
		d.schedule(1, "invoice-7", "c2")
		d.work(exitWithSuffix, "a1", "b65", "c2")
		check := func() {
			d.awaitJobs("0/0:waiting 0/1:dead 1/0:waiting", "--failure", "EXIT STATUS")
			var got []string
			for _, j := range d.jobs() {
				got = append(got, j.Failure)
			}
			if want := "[exit status 1: a1 exit status 65: b65 exit status 2: c2]"; fmt.Sprint(got) != want {
				d.t.Fatalf("the reasons are %q; want %s", got, want)
			}
		}
		for _, b := range q.brokers {
			b.Stop()
			if b.Up(); q.cluster != nil {
				q.cluster.AwaitInSync()
			}
		}
		check()
		q.crash()
		check()
		d.must("topic", "alter", "dlq."+d.topic, "--config", "errors.deadletterqueue.group.enable=true")
		d.wantReasons(map[string]string{"b65": "exit status 65: b65"})
	})
}
