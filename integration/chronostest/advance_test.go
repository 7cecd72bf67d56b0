package chronostest_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/chronostest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	day   = 24 * time.Hour
	topic = "events"

	delay = "chronos-schedule-delay"
	every = "chronos-schedule-every"
	id    = "chronos-schedule-id"
)

// fixture is a server with one topic and a producer.
type fixture struct {
	*chronostest.Server
	t        *testing.T
	ctx      context.Context
	producer *kgo.Client
	admin    *kadm.Client
}

func start(t *testing.T, flags ...string) *fixture {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	f := &fixture{Server: chronostest.Start(t, flags...), t: t, ctx: ctx}
	f.producer = f.client()
	f.admin = kadm.NewClient(f.producer)
	_, err := f.admin.CreateTopic(ctx, -1, -1, nil, topic)
	f.must(err)
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) client(options ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(f.Addr()), kgo.DefaultProduceTopic(topic),
		kgo.ProducerLinger(0))...)
	f.must(err)
	f.t.Cleanup(c.Close)
	return c
}

// record returns a record whose key is its value. headers alternates names and values.
func record(value string, headers ...string) *kgo.Record {
	r := kgo.KeyStringRecord(value, value)
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	return r
}

func (f *fixture) produce(records ...*kgo.Record) {
	f.t.Helper()
	f.must(f.producer.ProduceSync(f.ctx, records...).FirstErr())
}

// wantOffsets checks the sum of the topic's high watermarks with a single request.
func (f *fixture) wantOffsets(want int64) {
	f.t.Helper()
	ends, err := f.admin.ListEndOffsets(f.ctx, topic)
	f.must(err)
	f.must(ends.Error())
	var got int64
	ends.Each(func(o kadm.ListedOffset) { got += o.Offset })
	if got != want {
		f.t.Fatalf("the topic has %d offsets, want %d", got, want)
	}
}

func (f *fixture) poll(c *kgo.Client, n int) (all []*kgo.Record) {
	f.t.Helper()
	for len(all) < n {
		fetches := c.PollFetches(f.ctx)
		f.must(fetches.Err())
		all = append(all, fetches.Records()...)
	}
	return all
}

func (f *fixture) wantValues(c *kgo.Client, want ...string) {
	f.t.Helper()
	var got []string
	for _, r := range f.poll(c, len(want)) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("consumed %q, want %q", got, want)
	}
}

func (f *fixture) post(path string) {
	f.t.Helper()
	request, err := http.NewRequestWithContext(f.ctx, "POST", "http://"+f.HTTPAddr()+path, http.NoBody)
	f.must(err)
	response, err := http.DefaultClient.Do(request)
	f.must(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		f.t.Fatalf("%s: %s", path, response.Status)
	}
}

// in returns the server's time after d as a header value.
func (f *fixture) in(d time.Duration) string {
	return strconv.FormatInt(f.Now().Add(d).UnixMilli(), 10)
}

func remindAfter14Days(t *testing.T) {
	f := start(t)
	f.produce(record("reminder", delay, "14d"))
	f.Advance(14*day - time.Hour)
	f.wantOffsets(0)
	f.Advance(time.Hour)
	f.wantOffsets(1)
	f.wantValues(f.client(kgo.ConsumeTopics(topic)), "reminder")
}

func TestReminder(t *testing.T) { remindAfter14Days(t) }

// TestMeasuredReminderTakesUnderASecond includes the start and the stop of the server. It repeats a slow
// attempt, because other processes may have had the CPU.
func TestMeasuredReminderTakesUnderASecond(t *testing.T) {
	seeds.Long(t)
	for range 20 {
		began := time.Now()
		if !t.Run("attempt", remindAfter14Days) || time.Since(began) < time.Second {
			return
		}
	}
	t.Error("every attempt took a second or more")
}

func TestParallelServersHaveTheirOwnClocks(t *testing.T) {
	t.Parallel()
	for days := range 4 {
		t.Run(strconv.Itoa(days), func(t *testing.T) {
			t.Parallel()
			f := start(t)
			f.produce(record("job", id, "job", every, "24h"))
			f.Advance(time.Duration(days) * day)
			f.wantOffsets(int64(days))
			if ahead := time.Until(f.Now()).Round(time.Hour); ahead != time.Duration(days)*day {
				t.Errorf("the clock is %v ahead", ahead)
			}
		})
	}
}

func TestEveryRunIsDeliveredAtItsTime(t *testing.T) {
	t.Parallel()
	f := start(t, "--num-partitions=4", "--tick-ms=1000")
	for job := range 8 {
		f.produce(record(fmt.Sprint(job), id, fmt.Sprint(job), every, "24h"))
	}
	f.produce(record("limited", id, "limited", every, "1h", "chronos-schedule-count", "3"))
	began := f.Now()
	f.Advance(14 * day)
	f.wantOffsets(8*14 + 3)
	runs := map[string]time.Duration{}
	for _, r := range f.poll(f.client(kgo.ConsumeTopics(topic)), 8*14+3) {
		job, interval := string(r.Key), day
		if job == "limited" {
			interval = time.Hour
		}
		runs[job]++
		if after := r.Timestamp.Sub(began).Round(time.Hour); after != runs[job]*interval {
			t.Errorf("run %d of job %s was delivered after %v", runs[job], job, after)
		}
	}
}

func TestEachAdvanceWaitsForItsDeliveries(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"batch", "every_event", "periodic"} {
		f := start(t, "--fsync-mode", mode, "--fsync-interval=1ms", "--num-partitions=2")
		for i := range int64(50) {
			f.produce(record(fmt.Sprint(i), delay, "1h"))
			f.Advance(time.Hour)
			f.wantOffsets(i + 1)
		}
	}
}

func TestAdvanceDeliversABurst(t *testing.T) {
	t.Parallel()
	f := start(t)
	due, burst := f.in(day), make([]*kgo.Record, 50_000)
	for i := range burst {
		burst[i] = record("x", "chronos-schedule-ts", due)
	}
	f.produce(burst...)
	f.Advance(day)
	f.wantOffsets(int64(len(burst)))
}

func TestPausedTopicsWaitAndTheirRecordsExpire(t *testing.T) {
	t.Parallel()
	const expire = "chronos-schedule-expire-ts"
	f := start(t)
	f.produce(record("in time", delay, "1d", expire, f.in(day+time.Hour)),
		record("cancelled", delay, "1d", id, "a"))
	f.produce(record("", "chronos-schedule-cancel", "a"))
	f.Advance(14 * day)
	f.wantOffsets(1)

	f.produce(record("expired", delay, "1d", expire, f.in(2*day)), record("late", delay, "1d"))
	f.post("/v1/topics/" + topic + "/pause")
	f.Advance(14 * day)
	f.wantOffsets(1)
	f.post("/v1/topics/" + topic + "/resume")
	f.Advance(0)
	f.wantOffsets(2)
	f.wantValues(f.client(kgo.ConsumeTopics(topic)), "in time", "late")
}

func TestMessageIDsExpire(t *testing.T) {
	t.Parallel()
	f := start(t)
	for _, step := range []struct {
		advance time.Duration
		want    int64
	}{{0, 1}, {6 * day, 1}, {2 * day, 2}, {day, 2}} {
		f.Advance(step.advance)
		f.produce(record("payment", "chronos-message-id", "p-1"))
		f.wantOffsets(step.want)
	}
}

func TestTimestampsMayFollowEitherClock(t *testing.T) {
	t.Parallel()
	f := start(t, "--topic-defaults=message.timestamp.before.max.ms=3600000")
	f.Advance(14 * day)
	f.produce(record("real time"), &kgo.Record{Timestamp: f.Now()})
	if err := f.producer.ProduceSync(f.ctx, &kgo.Record{Timestamp: f.Now().Add(-7 * day)}).FirstErr(); err == nil {
		t.Error("a timestamp that is far from both clocks was accepted")
	}
	f.wantOffsets(2)
}

func TestRetentionKeepsToTheRealTime(t *testing.T) {
	t.Parallel()
	f := start(t, "--retention-check-interval=10ms")
	f.produce(record("before"))
	f.produce(record("day 1", delay, "1d"))
	f.Advance(14 * day)
	f.produce(record("after"))

	// Repeated deletions in another topic prove that a whole round of retention has run.
	_, err := f.admin.CreateTopic(f.ctx, 1, 1, nil, "old")
	f.must(err)
	for round := range int64(3) {
		f.produce(&kgo.Record{Topic: "old", Timestamp: time.Now().Add(-8 * day)})
		for deleted := int64(0); deleted <= round; {
			starts, err := f.admin.ListStartOffsets(f.ctx, "old")
			f.must(err)
			deleted = starts["old"][0].Offset
		}
	}
	f.produce(record("same producer"))
	f.wantValues(f.client(kgo.ConsumeTopics(topic)), "before", "day 1", "after", "same producer")
}

func TestGroupMembersAndOffsetsSurvive(t *testing.T) {
	t.Parallel()
	f := start(t)
	member := f.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	f.produce(record("first"), record("second", delay, "14d"))
	f.wantValues(member, "first")
	f.must(member.CommitUncommittedOffsets(f.ctx))
	memberID, generation := member.GroupMetadata()

	f.Advance(14 * day)
	f.wantValues(member, "second")
	f.must(member.CommitUncommittedOffsets(f.ctx))
	if gotID, got := member.GroupMetadata(); gotID != memberID || got != generation {
		t.Errorf("member %s of generation %d became %s of %d", memberID, generation, gotID, got)
	}
	member.Close()

	f.Advance(14 * day)
	f.produce(record("third"))
	f.wantValues(f.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics(topic)), "third")
}

func TestTransactionsSurviveAndTheirRecordsAreAwaited(t *testing.T) {
	t.Parallel()
	f := start(t)
	f.producer = f.client(kgo.TransactionalID("tx"))
	f.must(f.producer.BeginTransaction())
	f.produce(record("open"))
	f.Advance(14 * day)
	// The coordinator aborts by the age that this filter also uses.
	f.wantNoTransactionOlderThan(time.Hour)
	f.must(f.producer.EndTransaction(f.ctx, kgo.TryCommit))

	consumer := f.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	f.wantValues(consumer, "open")
	for i := range int64(20) {
		f.must(f.producer.BeginTransaction())
		f.produce(record("scheduled", delay, "1d"))
		f.must(f.producer.EndTransaction(f.ctx, kgo.TryCommit))
		f.Advance(day)
		f.wantOffsets(2 * (i + 2)) // Each transaction has a record and a marker.
	}
}

func (f *fixture) wantNoTransactionOlderThan(age time.Duration) {
	f.t.Helper()
	request := kmsg.NewPtrListTransactionsRequest()
	request.DurationFilterMillis = age.Milliseconds()
	response, err := request.RequestWith(f.ctx, f.producer)
	f.must(err)
	if len(response.TransactionStates) > 0 {
		f.t.Fatalf("older than %v: %+v", age, response.TransactionStates)
	}
}

func TestShareGroupBackoffPasses(t *testing.T) {
	t.Parallel()
	f := start(t, "--topic-defaults=chronos.share.retry.backoff.ms=3600000")
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	_, err := alter.RequestWith(f.ctx, f.producer)
	f.must(err)
	worker := f.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(time.Second))
	f.produce(record("failing"))
	f.poll(worker, 1)[0].Ack(kgo.AckRelease)
	f.must(worker.FlushAcks(f.ctx))

	f.Advance(30 * time.Minute)
	f.produce(record("fresh"))
	f.wantValues(worker, "fresh")
	f.Advance(31 * time.Minute)
	if r := f.poll(worker, 1)[0]; string(r.Value) != "failing" || r.DeliveryCount() != 2 {
		t.Errorf("got delivery %d of %q", r.DeliveryCount(), r.Value)
	}
}
