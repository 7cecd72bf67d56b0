package shareclients

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	queueName       = "jobs" // both the topic and the group
	queuePartitions = 3
	// The members process roundRecords in about a second, at a millisecond per record.
	roundRecords, transactionRecords = 2400, 30
)

// queue is a job topic, a client program whose members consume it, and the events that they
// reported.
type queue struct {
	t                    *testing.T
	addrs                string
	producer, transactor *kgo.Client
	jobs                 map[recordKey]string // values of the committed records
	sent                 int
	tracker              *tracker
	ended                chan struct{} // closed when the program's output ends
}

// program returns the command that runs the members: Sharer.java or sharer.py.
type program func(t *testing.T, addrs string) *exec.Cmd

// workOnOne runs the members against one broker, where no acknowledgement may fail.
func workOnOne(t *testing.T, p program) {
	q := startQueue(t, startOne(t), p)
	q.feed()
	q.finish()
	q.tracker.mu.Lock()
	defer q.tracker.mu.Unlock()
	for event := range q.tracker.counts {
		if !strings.Contains("accept release reject renew drop confirmed", event) {
			t.Errorf("an acknowledgement was refused with %s", event)
		}
	}
}

// workUnderKills kills the coordinator and then two partition leaders. At each kill, some records
// are acquired, more are available, and a transaction is open. The members must finish these
// records without the dead broker, and keep working while it restarts.
func workUnderKills(t *testing.T, p program) {
	c := startThree(t)
	q := startQueue(t, c.Addrs(), p)
	for round := range int32(3) {
		c.AwaitInSync()
		confirmed := q.tracker.count("confirmed")
		q.feed()
		commits := round != 1
		must(t, q.transactor.BeginTransaction())
		q.send(q.transactor, transactionRecords, commits)
		q.await("confirmations", func() bool { return q.tracker.count("confirmed") >= confirmed+roundRecords/4 })
		victim := victimOf(c, round)
		c.Broker(victim).Kill()
		killed, open := time.Now(), len(q.tracker.unfinished(q.jobs))
		q.send(q.producer, roundRecords/8, true)
		must(t, q.transactor.EndTransaction(t.Context(), kgo.TransactionEndTry(commits)))
		q.await("the round's end", func() bool { return len(q.tracker.unfinished(q.jobs)) == 0 })
		t.Logf("broker %d was killed with %d records open; they took %s", victim, open, time.Since(killed))
		q.send(q.producer, roundRecords/2, true)
		c.UpAll()
	}
	q.finish()
}

// victimOf returns the coordinator in round 0, and later the leader of a partition: if possible, not the coordinator.
func victimOf(c *harness.Cluster, round int32) int32 {
	coordinator := c.Coordinator(harness.GroupCoordinator, queueName)
	if round == 0 {
		return coordinator
	}
	for i := range int32(queuePartitions) {
		if leader := c.Leader(queueName, (round+i)%queuePartitions); leader != coordinator {
			return leader
		}
	}
	return coordinator
}

func startQueue(t *testing.T, addrs []string, p program) *queue {
	q := &queue{t: t, jobs: map[recordKey]string{}, tracker: newTracker(), ended: make(chan struct{})}
	q.addrs, q.producer = strings.Join(addrs, ","), newProducer(t, addrs)
	q.transactor = newProducer(t, addrs, kgo.TransactionalID(queueName), kgo.TransactionTimeout(programMax))
	_, err := kadm.NewClient(q.producer).CreateTopic(t.Context(), queuePartitions, -1, nil, queueName)
	must(t, err)
	q.configure("share.auto.offset.reset", "earliest")
	q.configure("share.isolation.level", "read_committed")
	q.configure("share.record.lock.duration.ms", "8000")
	cmd := p(t, q.addrs)
	var logs strings.Builder
	cmd.Stderr = &logs
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	go func() {
		defer close(q.ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			q.tracker.addLine(lines.Text())
		}
	}()
	t.Cleanup(func() { // The test's context has already killed the program.
		<-q.ended
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", cmd, err, &logs)
		}
	})
	return q
}

func (q *queue) configure(name, value string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queueName,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	resp, err := req.RequestWith(q.t.Context(), q.producer)
	must(q.t, err)
	must(q.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// feed produces one round of jobs: alternately committed and aborted transactions, with plain
// records during and after the last one.
func (q *queue) feed() {
	const transactions, records = 4, transactionRecords
	for i := range transactions {
		commits := i%2 == 0
		must(q.t, q.transactor.BeginTransaction())
		q.send(q.transactor, records, commits)
		if i == transactions-1 { // The open transaction blocks these, so they become available at once.
			q.send(q.producer, roundRecords, true)
			q.send(q.transactor, records, commits)
		}
		must(q.t, q.transactor.EndTransaction(q.t.Context(), kgo.TransactionEndTry(commits)))
	}
	q.send(q.producer, records, true)
}

func (q *queue) send(client *kgo.Client, count int, isJob bool) {
	records := make([]*kgo.Record, count)
	for i := range records {
		q.sent++
		records[i] = kgo.StringRecord(fmt.Sprint("job-", q.sent))
	}
	ctx, cancel := context.WithTimeout(q.t.Context(), testenv.Patience)
	defer cancel()
	must(q.t, client.ProduceSync(ctx, records...).FirstErr())
	for _, r := range records {
		if isJob {
			q.jobs[recordKey{r.Partition, r.Offset}] = string(r.Value)
		}
	}
}

func (q *queue) await(what string, holds func() bool) {
	q.t.Helper()
	err := harness.Eventually(testenv.Patience, func() error {
		select {
		case <-q.ended:
			q.t.Fatal("the program has ended")
		default:
		}
		if holds() {
			return nil
		}
		return fmt.Errorf("timed out waiting for %s", what)
	})
	if err != nil {
		q.t.Fatalf("%v\n%v\n%s", err, q.tracker.verify(q.jobs), q.serverView())
	}
}

// serverView tells whether the jobs that no member has finished are late or lost: a late job is
// still listed, and a lost one is only counted in a total.
func (q *queue) serverView() string {
	binary, err := harness.Binary()
	must(q.t, err)
	var view strings.Builder
	for _, verb := range []string{"describe", "jobs"} {
		cmd := command(q.t, binary, "queue", verb, queueName, "--bootstrap", q.addrs)
		out, err := cmd.CombinedOutput()
		fmt.Fprintf(&view, "%s: %v\n%s", cmd, err, out)
	}
	return view.String()
}

// finish waits until both the members and the server report all jobs as done, so that no redelivery
// can follow. It then verifies the history.
func (q *queue) finish() {
	q.await("all records", func() bool { return len(q.tracker.unfinished(q.jobs)) == 0 })
	q.await("the start offsets to pass all records", q.isDrained)
	q.tracker.mu.Lock()
	q.t.Logf("%d records: %v", len(q.jobs), q.tracker.counts)
	q.tracker.mu.Unlock()
	must(q.t, q.tracker.verify(q.jobs))
	for _, event := range []string{"accept", "release", "reject", "confirmed"} {
		if q.tracker.count(event) == 0 {
			q.t.Errorf("no member reported %q", event)
		}
	}
}

func (q *queue) isDrained() bool {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queueName}}
	resp, err := req.RequestWith(q.t.Context(), q.producer)
	if err != nil || len(resp.Groups[0].Topics) == 0 {
		return false
	}
	starts := map[int32]int64{}
	for _, p := range resp.Groups[0].Topics[0].Partitions {
		starts[p.Partition] = p.StartOffset
	}
	for at := range q.jobs {
		if at.offset >= starts[at.partition] {
			return false
		}
	}
	return true
}
