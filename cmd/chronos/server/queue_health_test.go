package server_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// skippingClock also advances the monotonic times. Its timers run in real time.
type skippingClock struct{ *clock.Advanceable }

func (c skippingClock) Elapsed() time.Duration { return c.Clock.Elapsed() + c.Advanced() }

func (c skippingClock) Read() (time.Time, time.Duration) {
	now, running := c.Clock.Read()
	skipped := c.Advanced()
	return now.Add(skipped), running + skipped
}

// readCountingFS counts the reads of logs.
type readCountingFS struct {
	vfs.FS
	reads *atomic.Int64
}

type readCountingFile struct {
	vfs.LogFile
	reads *atomic.Int64
}

func (fs readCountingFS) OpenLog(name string) (vfs.LogFile, error) {
	f, err := fs.FS.OpenLog(name)
	return readCountingFile{f, fs.reads}, err
}

func (f readCountingFile) ReadAt(p []byte, at int64) (int, error) {
	f.reads.Add(1)
	return f.LogFile.ReadAt(p, at)
}

type watchedServer struct {
	*coldServer
	clock skippingClock
	reads atomic.Int64
}

func startWatched(t *testing.T, queues ...string) *watchedServer {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	s := &watchedServer{coldServer: &coldServer{t: t, ctx: ctx}, clock: skippingClock{clock.NewAdvanceable(clock.Real())}}
	s.Server, s.kafka = start(t, server.Options{Clock: s.clock, FS: readCountingFS{vfs.OS(), &s.reads}})
	s.AwaitCoordinators(ctx)
	for _, name := range queues {
		s.call(`POST /v1/queues {"name":"`+name+`","partitions":1,"lock":"10m","backoff":"1ms"}`, 200, "")
	}
	return s
}

func (s *watchedServer) until(line string, isDone func(body string) bool) (body string) {
	s.t.Helper()
	for poll := time.Tick(50 * time.Millisecond); ; <-poll {
		if body = s.call(line, 200, ""); isDone(body) {
			return body
		}
	}
}

func has(text string) func(string) bool {
	return func(body string) bool { return strings.Contains(body, text) }
}

// sampleIn returns -1 for a missing series.
func sampleIn(body, series string) float64 {
	_, rest, _ := strings.Cut(body, "\n"+series+" ")
	rest, _, _ = strings.Cut(rest, "\n")
	if value, err := strconv.ParseFloat(rest, 64); err == nil {
		return value
	}
	return -1
}

func (s *watchedServer) awaitAbove(series string, value float64) string {
	s.t.Helper()
	return s.until("GET /metrics", func(body string) bool { return sampleIn(body, series) > value })
}

func ageOf(queue string) string {
	return fmt.Sprintf("chronos_share_oldest_ready_seconds{group=%q}", queue)
}

// receive returns the body that completes the next job.
func (s *watchedServer) receive(queue string) string {
	return receiptIn(s.until("POST /v1/shares/"+queue+`/receive {"wait":"0s"}`, has(`"receipt"`)))
}

func receiptIn(body string) string {
	return "{" + regexp.MustCompile(`"receipt":"[^"]+"`).FindString(body) + "}"
}

func TestOnlyAQueueWithReadyJobsAndNoWorkersIsReported(t *testing.T) {
	seeds.Long(t)
	s := startWatched(t, "deserted", "empty", "paused", "busy", "outbox", "nightly")
	s.call(`POST /v1/shares/nightly/limits {"worker_warning":false}`, 200, `"worker_warning":false`)
	outbox, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr().String()), kgo.TransactionalID("outbox"))
	s.check(err)
	defer outbox.Close()
	s.check(outbox.BeginTransaction())
	later := []kgo.RecordHeader{{Key: "chronos-schedule-delay", Value: []byte("24h")}}
	s.check(outbox.ProduceSync(s.ctx, &kgo.Record{Topic: "outbox", Headers: later}).FirstErr())
	s.check(outbox.EndTransaction(s.ctx, kgo.TryCommit))
	s.call("POST /v1/shares/paused/pause", 200, "")
	for _, queue := range []string{"nightly", "paused", "busy", "busy", "deserted"} {
		s.call("POST /v1/topics/"+queue+`/records {"value":"v"}`, 200, "")
	}
	s.receive("busy")
	s.awaitAbove(`chronos_share_without_workers_seconds{group="deserted"}`, 0)
	s.clock.Advance(2 * time.Minute)
	if body := s.awaitAbove(ageOf("deserted"), 120); sampleIn(body, `chronos_condition{condition="share_workers"}`) != 0 {
		t.Error("an autoscaler gets no time to start a worker")
	}
	s.clock.Advance(4 * time.Minute)
	health := s.until("GET /health/details", has(`group \"deserted\" has had no worker`))
	if strings.Count(health, "has had no worker") != strings.Count(health, `deserted\" has had no worker`) {
		t.Errorf("other queues are reported: %s", health)
	}
	body := s.awaitAbove(ageOf("paused"), 360)
	for series, want := range map[string]float64{
		ageOf("empty"): 0, ageOf("outbox"): 0, `chronos_share_waiting_records{group="busy"}`: 0,
		`kafka_consumergroup_members{consumergroup="busy"}`: 1,
	} {
		if got := sampleIn(body, series); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
	s.awaitAbove(ageOf("nightly"), 360)
	if got := sampleIn(body, `chronos_share_without_workers_seconds{group="nightly"}`); got > 0 {
		t.Errorf("the alert sees %v s for a queue without the warning", got)
	}
	s.call("GET /v1/shares/deserted", 200, `"oldest_ready_ms"`)
	s.receive("deserted")
	s.until("GET /health/details", func(body string) bool { return !has("has had no worker")(body) })
}

func TestHTTPJobsThatKeepRunningTwiceAreReported(t *testing.T) {
	seeds.Long(t)
	s := startWatched(t, "slow", "ticker")
	s.call(`POST /v1/topics/slow/records {"value":"v"}`, 200, "")
	s.call(`POST /v1/topics/ticker/records {"value":"v"}`, 200, "")
	awaitRound := func() { s.awaitAbove(ageOf("ticker"), sampleIn(s.awaitAbove(ageOf("ticker"), 0), ageOf("ticker"))) }
	for range 2 {
		awaitRound()
		awaitRound()
		receipt := s.receive("slow")
		s.call("GET /metrics", 200, `chronos_condition{condition="share_repeated_jobs"} 0`)
		s.clock.Advance(11 * time.Minute)
		s.call("POST /v1/shares/slow/complete "+receipt, 409, "lock-lost")
	}
	s.until("GET /health/details", has(`group \"slow\" finished 2 jobs after their lock of 10m0s`))
	s.call("GET /metrics", 200, `chronos_share_repeated_jobs{group="slow"} 2`)
}

func TestAScrapeReadsNoBacklog(t *testing.T) {
	seeds.Long(t)
	s := startWatched(t)
	s.call(`POST /v1/topics {"topic":"old","partitions":1}`, 200, "")
	for range 64 { // The first record must leave the log's write buffer.
		job := &kgo.Record{Topic: "old", Value: noise(512 << 10), Timestamp: s.Now().Add(-time.Hour)}
		s.check(s.kafka.ProduceSync(s.ctx, job).FirstErr())
	}
	before := s.reads.Load()
	s.call(`POST /v1/shares/old/reset {"topic":"old","to":"earliest"}`, 200, "")
	age := sampleIn(s.awaitAbove(ageOf("old"), 3600), ageOf("old"))
	dated := s.reads.Load()
	s.clock.Advance(time.Minute)
	s.awaitAbove(ageOf("old"), age+61)
	if after := s.reads.Load(); dated == before || after != dated {
		t.Errorf("dating the job took %d reads, and later scrapes %d; want some, and none", dated-before, after-dated)
	}
}

func noise(n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	return p
}

func TestAPausedPartitionIsNotOverdue(t *testing.T) {
	s := startWatched(t, "paused")
	s.call(`POST /v1/topics/paused/records {"value":"v","schedule":{"in":"1m"}}`, 200, "")
	s.call("POST /v1/topics/paused/pause", 200, "")
	s.awaitAbove("chronos_paused_partitions", 0)
	s.clock.Advance(time.Hour)
	s.call("GET /metrics", 200, "\nchronos_overdue_seconds 0\n")
}
