package shareclients

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var dayLength = flag.Duration("shareclients.day", 10*time.Second,
	"minimum length of TestADayOfAQueue; its events repeat once for each full minute, and HTTP jobs then take 90 s")

const (
	deadLetterTopic = "dlq." + queueName
	deliveryLimit   = 5
	// These values give 200 jobs per second, half the capacity of the four workers.
	jobsPerBurst, burstInterval = 10, 50 * time.Millisecond
	jobsPerFailingJob           = 100
)

// day simulates the routine operation of a job queue: deployments, restarts and scaling under
// steady traffic.
type day struct {
	t        *testing.T
	cluster  *harness.Cluster
	java     javaArguments
	producer *kgo.Client
	workers  []*dayWorker
	log      runLog
	mails    *mailQueue

	// While the traffic runs, its goroutine owns jobs and partitions.
	stopTraffic func()
	jobs        []string
	partitions  int
}

// TestADayOfAQueue checks that everyday operation loses no job and dead-letters only the jobs that fail. It prints
// how many jobs ran twice, and why. On a second queue, no long job of the quick starts' HTTP workers may run twice.
func TestADayOfAQueue(t *testing.T) {
	needAll(t)
	harness.Parallel(t)
	d := startDay(t)
	events := []struct {
		name string
		run  func()
	}{
		{"an orderly deployment", func() { d.mails.deploy(); d.deploy(syscall.SIGTERM) }},
		{"a rolling restart", d.restartBrokers},
		{"a move and a drain", d.moveAndDrain},
		{"the addition of a partition", func() { d.addPartition(); d.startTraffic() }},
		{"a deployment that kills", func() { d.deploy(syscall.SIGKILL) }},
		{"scaling to zero and back", d.scaleToZeroAndBack},
	}
	events = slices.Repeat(events, max(int(*dayLength/time.Minute), 1))
	began := time.Now()
	for i, event := range events {
		t.Logf("%5.1f s: %s", time.Since(began).Seconds(), event.name)
		d.log.locked(func() { d.log.event = event.name })
		if i == len(events)-1 {
			d.mails.windDown() // The last event concerns only the Kafka workers.
		}
		event.run()
		<-time.After(*dayLength*time.Duration(i+1)/time.Duration(len(events)) - time.Since(began))
	}
	d.scaleToZero()
	d.checkDeadLetters()
	d.report(time.Since(began))
	d.mails.check()
}

func startDay(t *testing.T) *day {
	d := &day{t: t, java: buildJava(t), cluster: startThree(t), partitions: queuePartitions}
	if isLongDay() {
		d.cluster.Join(serverFlags...) // With a fourth broker, a move copies replicas.
	}
	d.mails = startMailQueue(d)
	d.log = runLog{event: "the start", runs: map[string][]*dayWorker{}, repeats: map[string]int{}}
	d.producer = newProducer(t, d.cluster.Addrs(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	admin := kadm.NewClient(d.producer)
	_, err := admin.CreateTopic(t.Context(), queuePartitions, -1, nil, queueName)
	must(t, err)
	_, err = admin.CreateTopic(t.Context(), 1, -1,
		map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, deadLetterTopic)
	must(t, err)
	group := queue{t: t, producer: d.producer}
	group.configure("errors.deadletterqueue.topic.name", deadLetterTopic)
	group.configure("share.delivery.count.limit", fmt.Sprint(deliveryLimit))
	group.configure("share.record.lock.duration.ms", "10000")
	group.configure("chronos.share.retry.backoff.ms", "100")
	// The group keeps share.auto.offset.reset=latest, which must not skip the jobs of added partitions.
	d.chronos("share", "reset", queueName, "--topic", queueName, "--to-earliest")
	d.startTraffic()
	d.scaleUp()
	d.mails.awaitWorking()
	return d
}

func isLongDay() bool { return *dayLength >= time.Minute }

// chronos runs a command against the first broker.
func (d *day) chronos(args ...string) {
	binary, err := harness.Binary()
	must(d.t, err)
	run(d.t, binary, append(args, "--bootstrap", d.cluster.Broker(1).Addr())...)
}

func (d *day) produce(partition int) {
	job := fmt.Sprint("sound-", len(d.jobs))
	if len(d.jobs)%jobsPerFailingJob == 0 {
		job = fmt.Sprint(failingPrefix, len(d.jobs))
	}
	d.jobs = append(d.jobs, job)
	ctx := d.t.Context()
	d.producer.Produce(ctx, &kgo.Record{Partition: int32(partition), Value: []byte(job)}, func(_ *kgo.Record, err error) {
		if err != nil && ctx.Err() == nil {
			d.t.Errorf("producing %s: %v", job, err)
		}
	})
}

func (d *day) flush() {
	ctx, cancel := context.WithTimeout(d.t.Context(), testenv.Patience)
	defer cancel()
	must(d.t, d.producer.Flush(ctx))
}

func (d *day) startTraffic() {
	ctx, cancel := context.WithCancel(d.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for bursts := time.Tick(burstInterval); ctx.Err() == nil; <-bursts {
			for range jobsPerBurst {
				d.produce(len(d.jobs) % d.partitions)
			}
		}
	})
	d.stopTraffic = func() { cancel(); running.Wait() }
	d.t.Cleanup(d.stopTraffic)
}

// startPair starts a worker of each library.
func (d *day) startPair() {
	d.workers = append(d.workers, d.startWorker(javaLibrary), d.startWorker(franzLibrary))
}

func (d *day) awaitWorking() {
	for _, w := range d.workers {
		d.await(w.working, "the first job of a "+w.library+" worker")
	}
}

func (d *day) scaleUp() {
	d.startPair()
	d.startPair()
	d.awaitWorking()
}

// deploy replaces all workers, two at a time.
func (d *day) deploy(how syscall.Signal) {
	for range len(d.workers) / 2 {
		d.startPair()
		d.stopWorkers(d.workers[:2], how)
		d.workers = d.workers[2:]
		d.awaitWorking()
	}
}

func (d *day) restartBrokers() {
	for _, broker := range d.cluster.Brokers {
		broker.Stop()
		broker.Up()
		d.cluster.AwaitInSync()
	}
	d.cluster.AwaitPreferred()
}

// moveAndDrain moves all partitions of the HTTP workers' queue to one leader, and then drains that broker.
func (d *day) moveAndDrain() {
	to, nodes, leader := []string{}, d.cluster.Nodes(), int(d.cluster.Leader(mailQueueName, 0))
	for i := range 3 {
		to = append(to, fmt.Sprint(nodes[(leader+i)%len(nodes)]))
	}
	d.chronos("topic", "move", mailQueueName, "--partition", "0,1,2", "--to", strings.Join(to, ","))
	d.chronos("cluster", "drain", to[0])
	d.chronos("cluster", "drain", to[0], "--undo")
}

// addPartition stops the traffic, and replaces the producer by one that knows the new partition.
func (d *day) addPartition() {
	d.stopTraffic()
	d.flush()
	d.partitions++
	added, err := kadm.NewClient(d.producer).UpdatePartitions(d.t.Context(), d.partitions, queueName)
	must(d.t, errors.Join(err, added.Error()))
	for _, addr := range d.cluster.Addrs() {
		must(d.t, harness.Eventually(testenv.Patience, func() error {
			known, err := harness.Metadata(addr, queueName)
			if err == nil && len(known.Topics[0].Partitions) < d.partitions {
				return fmt.Errorf("%s does not know the added partition", addr)
			}
			return err
		}))
	}
	d.producer = newProducer(d.t, d.cluster.Addrs(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

// scaleToZero stops all workers when the reported lag is 0, as an autoscaler does. Every job must have run by then.
func (d *day) scaleToZero() {
	d.stopTraffic()
	d.flush()
	d.awaitLag(queueName, 0)
	d.stopWorkers(d.workers, syscall.SIGTERM)
	d.workers = nil
	for _, job := range d.jobs {
		if len(d.log.runs[job]) == 0 {
			d.t.Fatalf("the lag is 0, but %s has never run", job)
		}
	}
}

// scaleToZeroAndBack sends the first new jobs to a partition that no worker has seen.
func (d *day) scaleToZeroAndBack() {
	d.scaleToZero()
	d.checkDeadLetters()
	d.addPartition()
	for range jobsPerBurst {
		d.produce(d.partitions - 1)
	}
	d.awaitLag(queueName, jobsPerBurst)
	d.startTraffic()
	d.scaleUp()
}

func (d *day) awaitLag(name string, want int) {
	must(d.t, harness.Eventually(testenv.Patience, func() error {
		response, err := http.Get("http://" + d.cluster.Broker(1).HTTPAddr() + "/v1/shares/" + name)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		var group map[string]any
		if err = json.NewDecoder(response.Body).Decode(&group); err == nil && group["lag"] != float64(want) {
			return fmt.Errorf("want a lag of %d in %v", want, group)
		}
		return err
	}))
}

// checkDeadLetters checks that each failing job has exactly one dead letter, and that no other job
// has one.
func (d *day) checkDeadLetters() {
	want := slices.DeleteFunc(slices.Clone(d.jobs), func(job string) bool { return !isFailing(job) })
	ctx, cancel := context.WithTimeout(d.t.Context(), testenv.Patience)
	defer cancel()
	reader := newProducer(d.t, d.cluster.Addrs(), kgo.ConsumeTopics(deadLetterTopic))
	defer reader.PurgeTopicsFromConsuming(deadLetterTopic)
	for read, end := int64(0), int64(0); len(want) > 0 || read < end; {
		if ctx.Err() != nil {
			d.t.Fatalf("these jobs have no dead letter: %v", want)
		}
		reader.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
			end = max(end, p.HighWatermark)
			for _, r := range p.Records {
				i := slices.Index(want, string(r.Value))
				if i < 0 {
					d.t.Fatalf("unexpected dead letter for %s: %s", r.Value, r.Headers)
				}
				want, read = slices.Delete(want, i, i+1), r.Offset+1
			}
		})
	}
}

func (d *day) report(took time.Duration) {
	failing, repeated, byAttempts := 0, 0, map[int]int{}
	for job, runs := range d.log.runs {
		if isFailing(job) {
			failing++
			byAttempts[len(runs)]++
		} else if len(runs) > 1 {
			repeated++
		}
	}
	d.t.Logf("%d jobs in %.0f s: %d accepted, %d dead letters", len(d.jobs), took.Seconds(), len(d.jobs)-failing, failing)
	for _, attempts := range slices.Sorted(maps.Keys(byAttempts)) {
		d.t.Logf("%6d failing jobs ran %d times; the limit is %d", byAttempts[attempts], attempts, deliveryLimit)
	}
	d.t.Logf("%d successful jobs ran more than once", repeated)
	for _, cause := range slices.Sorted(maps.Keys(d.log.repeats)) {
		d.t.Logf("%6d %s", d.log.repeats[cause], cause)
	}
}
