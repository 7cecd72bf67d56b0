package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var shareKills = flag.Int("share.kills", 4, "how often TestKillUnderRetriesAndLetters kills")

// A job's number modulo jobKinds determines its outcome.
const (
	jobSucceeds = iota
	jobSucceedsLate
	jobIsRejected
	jobNeverWorks
	jobKinds

	jobLimit     = 3
	jobsPerKill  = 2000
	jobTopic     = "jobs"
	jobDeadTopic = "dlq.jobs"
)

// jobTracker records the deliveries and dead letters of the jobs, by job number.
type jobTracker struct {
	sync.Mutex
	counts      map[int]int32 // highest delivery count
	accepted    map[int]bool  // A worker sent an accept, which may have been lost.
	deadLetters map[int]int
	faults      []string
}

// TestKillUnderRetriesAndLetters kills random brokers under a share group. Every job that can
// succeed must be accepted, and every other job must have exactly one dead letter.
func TestKillUnderRetriesAndLetters(t *testing.T) {
	harness.Parallel(t)
	t.Run("one node", func(t *testing.T) { killUnderJobs(t, []*harness.Server{harness.Start(t, harness.Options{})}) })
	t.Run("three brokers", func(t *testing.T) { killUnderJobs(t, harness.StartCluster(t, 3).Brokers) })
}

func killUnderJobs(t *testing.T, servers []*harness.Server) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.Addr())
	}
	connect := func(options ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(harness.Quick(50*time.Millisecond, append(options, kgo.SeedBrokers(addrs...))...)...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		return client
	}
	producer := connect(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	prepareJobs(t, servers[0], kadm.NewClient(producer))
	b := &jobTracker{counts: map[int]int32{}, accepted: map[int]bool{}, deadLetters: map[int]int{}}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer func() { stop(); running.Wait() }()
	for range 3 {
		client := connect(kgo.ShareGroup(jobTopic), kgo.ConsumeTopics(jobTopic), kgo.ShareMaxRecords(50),
			// In this mode the client polls the brokers in turn, so the wait is short.
			kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(20*time.Millisecond))
		running.Go(func() { b.each(ctx, client, b.work) })
	}
	reader := connect(kgo.ConsumeTopics(jobDeadTopic))
	running.Go(func() { b.each(ctx, reader, func(job int, _ *kgo.Record) { b.deadLetters[job]++ }) })
	jobs := 0
	for range *shareKills {
		var records []*kgo.Record
		for ; len(records) < jobsPerKill; jobs++ {
			records = append(records, &kgo.Record{Topic: jobTopic, Value: []byte(strconv.Itoa(jobs))})
		}
		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		letters := (jobs - jobsPerKill + rng.IntN(jobsPerKill*3/4)) / 2 // Kill in the middle of the round.
		b.await(t, func() error { return wantAtLeast("letters", len(b.deadLetters), letters) })
		s := servers[rng.IntN(len(servers))]
		s.Kill()
		s.Up()
	}
	if err := harness.Eventually(testenv.Patience, func() error {
		return b.checkFinished(ctx, producer, jobs)
	}); err != nil {
		t.Error(err)
	}
	stop()
	running.Wait()
	if err := b.verify(jobs); err != nil || len(b.faults) > 0 {
		t.Errorf("%v %q", err, b.faults)
	}
}

func prepareJobs(t *testing.T, s *harness.Server, admin *kadm.Client) {
	t.Helper()
	enabled := map[string]*string{"errors.deadletterqueue.group.enable": new("true")}
	for topic, partitions := range map[string]int32{jobTopic: 6, jobDeadTopic: 4} {
		if _, err := admin.CreateTopic(t.Context(), partitions, -1, enabled, topic); err != nil {
			t.Fatal(err)
		}
	}
	runCommands(t, s, fmt.Sprintf("chronos share config %s --config share.auto.offset.reset=earliest"+
		" --config share.delivery.count.limit=%d --config chronos.share.retry.backoff.ms=20"+
		" --config errors.deadletterqueue.topic.name=%s", jobTopic, jobLimit, jobDeadTopic))
}

func wantAtLeast(what string, got, want int) error {
	if got < want {
		return fmt.Errorf("%d %s, want %d", got, what, want)
	}
	return nil
}

// each calls f for every record that client polls, with the tracker locked.
func (b *jobTracker) each(ctx context.Context, client *kgo.Client, f func(job int, r *kgo.Record)) {
	for ctx.Err() == nil {
		for r := range client.PollFetches(ctx).RecordsAll() {
			job, err := strconv.Atoi(string(r.Value))
			b.Lock()
			f(job, r)
			if err != nil {
				b.faults = append(b.faults, err.Error())
			}
			b.Unlock()
		}
	}
}

func (b *jobTracker) work(job int, r *kgo.Record) {
	count := r.DeliveryCount()
	b.counts[job] = max(b.counts[job], count)
	if count > jobLimit {
		b.faults = append(b.faults, fmt.Sprintf("job %d has come with count %d", job, count))
	}
	switch kind := job % jobKinds; {
	case kind == jobSucceeds, kind == jobSucceedsLate && count > 1:
		b.accepted[job] = true
		r.Ack(kgo.AckAccept)
	case kind == jobIsRejected:
		r.Ack(kgo.AckReject)
	default:
		r.Ack(kgo.AckRelease)
	}
}

// verify checks the outcome of every job. A job that succeeds may still have a dead letter if the
// accept of its last delivery was lost with the share session.
func (b *jobTracker) verify(jobs int) error {
	for job := range jobs {
		kind, letters, isSpent := job%jobKinds, b.deadLetters[job], b.counts[job] == jobLimit
		works := kind == jobSucceeds || kind == jobSucceedsLate
		if letters > 1 || works && !b.accepted[job] || !works && letters == 0 ||
			letters == 1 && kind != jobIsRejected && !isSpent {
			return fmt.Errorf("job %d was delivered %d times and has %d dead letters", job, b.counts[job], letters)
		}
	}
	return nil
}

func (b *jobTracker) await(t *testing.T, check func() error) {
	t.Helper()
	if err := harness.Eventually(testenv.Patience, func() error {
		b.Lock()
		defer b.Unlock()
		return check()
	}); err != nil {
		t.Fatal(err)
	}
}

// checkFinished returns nil once the group's start offsets have passed all jobs, so that no more
// dead letters can be written, and all dead letters have been read.
func (b *jobTracker) checkFinished(ctx context.Context, client *kgo.Client, jobs int) error {
	r := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	r.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: jobTopic}}
	resp, err := r.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, jobDeadTopic)
	done, written, read := 0, 0, 0
	for _, topic := range resp.Groups[0].Topics {
		for _, p := range topic.Partitions {
			done += int(p.StartOffset)
		}
	}
	ends.Each(func(end kadm.ListedOffset) { written += int(end.Offset) })
	b.Lock()
	defer b.Unlock()
	for _, n := range b.deadLetters {
		read += n
	}
	return errors.Join(err, ends.Error(), wantAtLeast("jobs are done", done, jobs),
		wantAtLeast("letters are read", read, written))
}
