package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// awaitQueues waits for what the queues have done with an ID, as "group offset:state[reasons]" for each job.
func (d *shareOperator) awaitQueues(id, want string) {
	d.t.Helper()
	d.eventually(func() error {
		var h httpapi.History
		out, err := d.command("schedule", "history", "--topic", d.topic, "--id", id, "-o", "json").Output()
		if err != nil || json.Unmarshal(out, &h) != nil || len(h.Topics) != 1 {
			return fmt.Errorf("the history is %s (exit: %v)", out, fmt.Sprint(err))
		}
		var words []string
		for _, q := range h.Topics[0].Queues {
			for _, j := range q.Jobs {
				var reasons []string
				for _, f := range j.Failures {
					reasons = append(reasons, f.Reason)
				}
				words = append(words, fmt.Sprintf("%s %d:%s%v", *q.Group, j.Offset, j.State, reasons))
			}
		}
		if got := strings.Join(words, ", "); got != want {
			return fmt.Errorf("the jobs of %s are %q; want %q", id, got, want)
		}
		return nil
	})
}

// TestReasonsSurviveRestarts restarts each broker in an orderly way, which in a cluster also changes the leader, and
// then kills them all. It finally follows a dead job through its redrive.
func TestReasonsSurviveRestarts(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		d := *q.shareOperator
		d.group, d.topic = "reasons", "reasons"
		d.must("topic", "create", d.topic, "--partitions", "2")
		// The dead letters have to wait, because their topic does not accept them yet.
		d.must("topic", "create", "dlq."+d.topic)
		d.configure("share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq."+d.topic,
			"chronos.share.retry.backoff.ms=600000")
		d.produce(d.record(0, "", "a1"), d.record(1, "", "b65"))
		d.schedule(1, "invoice-7", "c65")
		d.work(exitWithSuffix, "a1", "b65", "c65")
		for _, b := range q.brokers {
			b.Stop()
			b.Up()
			if q.cluster != nil {
				q.cluster.AwaitInSync()
			}
		}
		d.must("topic", "alter", "dlq."+d.topic, "--config", "errors.deadletterqueue.group.enable=true")
		q.crash()
		d.awaitJobs("0/0:waiting", "--failure", "STATUS 1: A1")
		d.wantReasons(map[string]string{"b65": "exit status 65: b65", "c65": "exit status 65: c65"})

		d.must("share", "reset", "late", "--topic", d.topic, "--to-latest")
		const dead = "late 1:not_read[], reasons 1:dead[exit status 65: c65]"
		d.awaitQueues("invoice-7", dead)
		d.must(d.redrive()...)
		d.awaitQueues("invoice-7", dead+", reasons 3:ready[]")
		d.work("echo $(cat)", "b65", "c65")
		d.awaitQueues("invoice-7", dead+", reasons 3:completed[]")
	})
}
