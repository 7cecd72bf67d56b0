package shareclients

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var batchJobs = flag.Int("shareclients.jobs", 100, "the jobs of TestOnlyBadJobsDie, of which one in twenty is bad")

const jobsPerBadJob = 20

// batchWorker starts a worker that releases every poll with a bad job in it, and accepts the
// others. It reports each poll before it acknowledges it, and stops with the test.
type batchWorker func(t *testing.T, addrs []string, report func(poll []string))

// TestOnlyBadJobsDie runs clients that merge the responses of three brokers into one poll.
func TestOnlyBadJobsDie(t *testing.T) {
	harness.Parallel(t)
	t.Run("franz-go", func(t *testing.T) { workInBatches(t, franzBatchWorker()) })
	t.Run("franz-go asking in turn", func(t *testing.T) {
		needAll(t)
		workInBatches(t, franzBatchWorker(kgo.ShareMaxRecords(500), kgo.ShareMaxRecordsStrict()))
	})
	t.Run("Java", func(t *testing.T) {
		needAll(t)
		workInBatches(t, javaBatchWorker(buildJava(t)))
	})
}

func isBad(job string) bool { return strings.HasPrefix(job, "bad") }

func franzBatchWorker(more ...kgo.Opt) batchWorker {
	return func(t *testing.T, addrs []string, report func([]string)) {
		client, err := kgo.NewClient(append(more,
			kgo.SeedBrokers(addrs...), kgo.ShareGroup(queueName), kgo.ConsumeTopics(queueName))...)
		must(t, err)
		var worker sync.WaitGroup
		worker.Go(func() {
			for t.Context().Err() == nil {
				records := client.PollFetches(t.Context()).Records()
				var poll []string
				for _, r := range records {
					poll = append(poll, string(r.Value))
				}
				report(poll)
				if slices.ContainsFunc(poll, isBad) {
					client.MarkAcks(kgo.AckRelease, records...)
				} else {
					client.MarkAcks(kgo.AckAccept, records...)
				}
				_ = client.FlushAcks(t.Context()) // It fails only at the end of the test.
			}
		})
		t.Cleanup(func() {
			worker.Wait()
			client.Close()
		})
	}
}

func javaBatchWorker(java javaArguments) batchWorker {
	return func(t *testing.T, addrs []string, report func([]string)) {
		cmd := command(t, "java", java(newestJava, "BatchWorker", strings.Join(addrs, ","), queueName)...)
		cmd.Stderr = t.Output()
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		var reader sync.WaitGroup
		reader.Go(func() {
			for lines := bufio.NewScanner(out); lines.Scan(); {
				report(strings.Fields(lines.Text()))
			}
		})
		t.Cleanup(func() { // The test's context has already killed the program.
			reader.Wait()
			_ = cmd.Wait()
		})
	}
}

func workInBatches(t *testing.T, start batchWorker) {
	c := harness.StartSettledCluster(t, 3)
	q := &queue{t: t, producer: newProducer(t, c.Addrs()), jobs: map[recordKey]string{}}
	_, err := kadm.NewClient(q.producer).CreateTopic(t.Context(), queuePartitions, -1, nil, queueName)
	must(t, err)
	c.AwaitPreferred()
	q.configure("share.auto.offset.reset", "earliest")
	records := make([]*kgo.Record, *batchJobs)
	for i := range records {
		records[i] = kgo.StringRecord(fmt.Sprint("good-", i))
		if i%jobsPerBadJob == jobsPerBadJob/2 {
			records[i] = kgo.StringRecord(fmt.Sprint("bad-", i))
		}
	}
	must(t, q.producer.ProduceSync(t.Context(), records...).FirstErr())
	leaders := map[int32]bool{}
	for partition := range int32(queuePartitions) {
		leaders[c.Leader(queueName, partition)] = true
	}
	if len(leaders) < 2 {
		t.Fatal("one broker leads all partitions")
	}
	for _, r := range records {
		q.jobs[recordKey{r.Partition, r.Offset}] = string(r.Value)
	}
	var mu sync.Mutex
	var first, last time.Time
	lastPoll := map[string][]string{}
	start(t, c.Addrs(), func(poll []string) {
		mu.Lock()
		defer mu.Unlock()
		for _, job := range poll {
			lastPoll[job], last = poll, time.Now()
		}
		if first.IsZero() {
			first = last
		}
	})
	must(t, harness.Eventually(testenv.Patience, func() error {
		if !q.isDrained() {
			return errors.New("some jobs are unfinished")
		}
		return nil
	}))
	// The report of a Java poll passes through a pipe, and may arrive after its acknowledgement.
	must(t, harness.Eventually(testenv.Patience, func() error {
		mu.Lock()
		defer mu.Unlock()
		var lost []string
		for _, job := range q.jobs {
			if poll := lastPoll[job]; poll == nil || !isBad(job) && slices.ContainsFunc(poll, isBad) {
				lost = append(lost, fmt.Sprintf("%s ended in the poll %v", job, poll))
			}
		}
		if len(lost) > 0 {
			return fmt.Errorf("%d jobs are lost after %v:\n%s", len(lost), last.Sub(first), strings.Join(lost, "\n"))
		}
		t.Logf("%d jobs took %v", len(q.jobs), last.Sub(first))
		return nil
	}))
}
