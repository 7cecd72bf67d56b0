package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestQueueHealthInACluster(t *testing.T) {
	harness.Parallel(t)
	p := &puller{workstation: newWorkstation(t), c: harness.StartSettledCluster(t, 3), t: t}
	p.expect(0, "profile set all --bootstrap "+strings.Join(p.c.Addrs(), ","), "")
	p.expect(0, "profile use all", "")
	p.testAges()
	p.create(t, "mails", "").testHTTPWorkersCount()
	p.create(t, "slow", "--partitions 1 --lock 15s --backoff 1ms").testRepeats()
}

// testAges gives one partition several groups, so that some have a coordinator other than its leader.
func (p *puller) testAges() {
	p.expect(0, "topic create old --partitions 1", "")
	client, err := kgo.NewClient(kgo.SeedBrokers(p.c.Addrs()...))
	p.check(err)
	defer client.Close()
	p.check(client.ProduceSync(p.t.Context(), &kgo.Record{Topic: "old", Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
	for _, group := range []string{"a", "b", "c"} {
		p.expect(0, "share reset "+group+" --topic old --to-earliest", "")
		p.await("share describe "+group, "oldest ready job: 1h")
		await(p.t, "the time without workers", func() (string, bool) {
			seconds := p.next().Metrics()[`chronos_share_without_workers_seconds{group="`+group+`"}`]
			return fmt.Sprint(seconds), seconds > 0
		})
	}
}

func (p *puller) testHTTPWorkersCount() {
	if out := p.expect(0, "queue delete mails --dry-run", ""); strings.Contains(out, "warning") {
		p.t.Error("a queue without workers has a warning")
	}
	p.enqueue("mails", `{"value":"a"}`)
	p.settle("fail", p.receive(longPoll, "a:1")[0], `,"final":true`, 200, `"done"`)
	p.poll(p.t.Context(), p.next())
	p.await("queue describe mails", "Stable, 1 HTTP worker, lag 0; dead letters go to dlq.mails\ndead jobs: 1\n")
	p.await("queue jobs mails", "ShareConsumerRecordRecoverer.RELEASING")
	p.expect(0, "share list -o json", `"state":"Stable","http_workers":1`)
	for _, line := range []string{
		"share reset mails --to-latest", "group delete mails --dry-run", "queue delete mails -y",
	} {
		p.expect(0, line, "warning: group mails has had 1 HTTP worker")
	}
}

// testRepeats completes each attempt after the next has begun.
func (p *puller) testRepeats() {
	p.enqueue("slow", `{"value":"a"}`)
	job := p.receive(longPoll, "a:1")[0]
	for _, want := range []string{"a:2", "a:3"} {
		next := p.receive(longPoll, want)[0]
		p.settle("complete", job, "", 409, "lock-lost")
		job = next
	}
	for _, b := range p.c.Brokers {
		await(p.t, "the condition", func() (string, bool) {
			level := b.Metrics()[`chronos_condition{condition="share_repeated_jobs"}`]
			return fmt.Sprint(level), level == 1
		})
	}
	p.expect(1, "doctor", `group "slow" finished`)
}
