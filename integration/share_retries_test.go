package integration

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var retriesBackoff = flag.Duration("retries.backoff", 0,
	"run TestAMillionRetries, whose jobs wait for this long to twice as long")

// queueOfJobs returns a queue with jobs of about 100 bytes in batches of 100, and a backoff with full jitter.
func queueOfJobs(t *testing.T, addr string, jobs int, backoff time.Duration) *rawQueue {
	q := newRawQueue(t, addr, "chronos.share.retry.backoff.ms", fmt.Sprint(backoff.Milliseconds()),
		"chronos.share.retry.backoff.jitter", "1")
	b := q.batchOf(100, 96)
	for range jobs / 100 {
		q.append(b)
	}
	return q
}

// process fetches the given number of deliveries, calls got for each, and acknowledges all with the
// type ack.
func (m *rawMember) process(deliveries int, ack int8, got func(offset int64, count int16)) {
	var acks []rawAck
	for last := time.Now(); deliveries > 0; {
		r := m.fetch(1000, acks...)
		r.MinBytes, r.MaxWaitMillis, acks = 1, 1000, nil
		out := rawRequest[*kmsg.ShareFetchResponse](m.t, m.conn, r)
		if words := m.summarize(out); out.ErrorCode != 0 || time.Since(last) > testenv.Patience+*retriesBackoff {
			m.t.Fatalf("%d deliveries are missing, and the response is %q", deliveries, words)
		}
		for _, a := range out.Topics[0].Partitions[0].AcquiredRecords {
			acks, last = append(acks, ackRange(a.FirstOffset, a.LastOffset, ack)), time.Now()
			for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
				got(offset, a.DeliveryCount)
				deliveries--
			}
		}
	}
	m.expect("the last acknowledgement", m.ack(acks...), "ok")
}

// TestManyRetriesBlockNoFreshJob checks that a new job is delivered after a crash while 150,000
// jobs wait for a retry. Their state is too large for one snapshot record.
func TestManyRetriesBlockNoFreshJob(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	q := queueOfJobs(t, s.Addr(), 150_000, time.Hour)
	q.join("a").process(150_000, ackRelease, func(int64, int16) {})
	s.Kill()
	s.Up()
	q.c = dial(t, s.Addr())
	q.awaitOffsets("start 0 lag 150000")
	q.put(1)
	q.expect("a fresh job", q.join("b").acquire(10), "150000-150000#1")
}

// TestAMillionRetries measures the memory of jobs that wait in one partition, and how late they are redelivered.
func TestAMillionRetries(t *testing.T) {
	if *retriesBackoff == 0 {
		t.Skip("this is a measurement; run it with -retries.backoff 4m")
	}
	const jobs = 1_000_000
	s := harness.Start(t, harness.Options{})
	q := queueOfJobs(t, s.Addr(), jobs, *retriesBackoff)
	s.Restart() // The buffers of the producer would hide the growth.
	megabytes := func(of func(pid int) (int64, error)) int64 {
		bytes, err := of(s.Process().Pid())
		if err != nil {
			t.Fatal(err)
		}
		return bytes / 1e6
	}
	m, before := q.join("a"), megabytes(harness.Resident)
	m.process(jobs, ackRelease, func(int64, int16) {})
	waiting, dues := megabytes(harness.Resident), make([]time.Time, jobs)
	for span := range storedShares(t, s.Addr(), q.name).All() {
		for offset := span.First; offset <= span.Last; offset++ {
			dues[offset] = span.Due.Time()
		}
	}
	late := make([]time.Duration, 0, jobs)
	m.process(jobs, ackAccept, func(offset int64, count int16) {
		if late = append(late, time.Since(dues[offset])); count != 2 || late[len(late)-1] < 0 {
			t.Fatalf("offset %d comes with count %d, %v after its time", offset, count, late[len(late)-1])
		}
	})
	q.c = dial(t, s.Addr())
	q.awaitOffsets("start 1000000 lag 0")
	slices.Sort(late)
	inTime, _ := slices.BinarySearch(late, 50*time.Millisecond)
	t.Logf("resident: %d MB before, %d MB while they wait, %d MB at most", before, waiting, megabytes(harness.Peak))
	t.Logf("lateness: p50 %v, p99 %v, p99.9 %v, max %v; %d above 50 ms", late[jobs/2], late[jobs*99/100],
		late[jobs*999/1000], late[jobs-1], jobs-inTime)
}

// storedShares rebuilds the share state from the offsets topic, which is the only source of the
// retry due times. The server must have one group and one topic.
func storedShares(t *testing.T, addr, group string) share.State {
	const topic = "__consumer_offsets"
	ctx, client := testContext(t), newClient(t, addr, kgo.ConsumeTopics(topic))
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	g, end := share.NewGroup(group), int64(0)
	ends.Each(func(o kadm.ListedOffset) { end = max(end, o.Offset) })
	for next := int64(0); err == nil && next < end; err = ctx.Err() {
		for r := range client.PollFetches(ctx).RecordsAll() {
			if next = r.Offset + 1; g.Replay(r.Key, r.Value) != nil {
				t.Fatalf("offset %d of %s cannot be replayed", r.Offset, topic)
			}
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return g.Progress(noTopics{})[0].State
}

type noTopics struct{ consumer.Topics }

func (noTopics) Name(assignor.TopicID) (string, bool) { return "", false }
