package shareclients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// keyedQueue is a queue of one partition on a real server.
type keyedQueue struct {
	tb   testing.TB
	addr string
	name string
}

func newKeyedQueue(tb testing.TB, s *harness.Server, name string, flags ...string) keyedQueue {
	tb.Helper()
	binary, err := harness.Binary()
	if err != nil {
		tb.Fatal(err)
	}
	args := append([]string{"queue", "create", name, "--partitions", "1", "--bootstrap", s.Addr()}, flags...)
	if out, err := exec.CommandContext(tb.Context(), binary, args...).CombinedOutput(); err != nil {
		tb.Fatalf("%v: %s", err, out)
	}
	return keyedQueue{tb, s.Addr(), name}
}

func (q keyedQueue) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(q.addr))...)
	if err != nil {
		q.tb.Fatal(err)
	}
	return cl
}

// fill appends jobs of 100 bytes, in uncompressed batches of up to 64 KiB.
func (q keyedQueue) fill(jobs int, keyOf func(i int) string) {
	cl := q.client(kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	value, first := make([]byte, 100), kgo.AbortingFirstErrPromise(cl)
	for i := range jobs {
		cl.Produce(q.tb.Context(), &kgo.Record{Topic: q.name, Key: []byte(keyOf(i)), Value: value}, first.Promise())
	}
	if err := first.Err(); err != nil {
		q.tb.Fatal(err)
	}
}

// work accepts jobs until run returns false.
func (q keyedQueue) work(workers int, records int32, run func(r *kgo.Record) bool) {
	ctx, cancel := context.WithTimeout(q.tb.Context(), testenv.Patience)
	defer cancel()
	var all sync.WaitGroup
	for range workers {
		cl := q.client(kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareMaxRecords(records))
		all.Go(func() {
			defer cl.Close()
			for ctx.Err() == nil {
				cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					r.Ack(kgo.AckAccept)
					if ctx.Err() == nil && !run(r) {
						cancel()
					}
				})
			}
		})
	}
	all.Wait()
	if !errors.Is(context.Cause(ctx), context.Canceled) {
		q.tb.Fatal("the workers have not finished in time")
	}
}

func TestABusyKeyStarvesNoOther(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	for i, flags := range []string{"--ordered --rate 100/s", "--fair", "--key-concurrency 2", "--key-rate 100/10s"} {
		q, ran := newKeyedQueue(t, s, fmt.Sprint("q", i), strings.Fields(flags)...), 0
		q.fill(301, func(i int) string { return fmt.Sprint(i / 300) })
		q.work(1, 1, func(r *kgo.Record) bool { ran++; return r.Offset < 300 })
		if ran != 2 {
			t.Errorf("with %s, the second key's job has run as number %d", flags, ran)
		}
	}
}

const backlogJobs = 1_000_000

// BenchmarkFairness measures how fast four workers finish a backlog, from its first tenth to its last.
func BenchmarkFairness(b *testing.B) {
	for _, c := range []struct {
		name, flags string
		keyOf       func(i int) int
	}{
		{"plain", "", func(i int) int { return i % 1000 }},
		{"one key", "--fair", func(int) int { return 0 }},
		{"1000 keys mixed", "--fair", func(i int) int { return i % 1000 }},
		{"1000 keys in blocks", "--fair", func(i int) int { return i / 1000 }},
		{"a million keys", "--fair", func(i int) int { return i }},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := harness.Start(b, harness.Options{})
			q := newKeyedQueue(b, s, "jobs", strings.Fields(c.flags)...)
			q.fill(backlogJobs, func(i int) string { return fmt.Sprint(c.keyOf(i)) })
			var done, began atomic.Int64
			q.work(4, 500, func(*kgo.Record) bool {
				n := done.Add(1)
				if n == backlogJobs/10 {
					began.Store(int64(b.Elapsed()))
				} else if n == backlogJobs*9/10 {
					b.ReportMetric(0.8*backlogJobs/(b.Elapsed()-time.Duration(began.Load())).Seconds(), "jobs/s")
				}
				return n < backlogJobs*9/10
			})
			if peak, err := harness.Peak(s.Process().Pid()); err == nil {
				b.ReportMetric(float64(peak>>20), "peak-MiB")
			}
		})
	}
}

// BenchmarkNewKey measures the wait of a new key's job behind a million jobs of another key, which take
// 10 ms each. The first such job is in the queue when the worker starts, and the second is sent later.
func BenchmarkNewKey(b *testing.B) {
	q := newKeyedQueue(b, harness.Start(b, harness.Options{}), "jobs", "--fair")
	q.fill(backlogJobs+1, func(i int) string { return fmt.Sprint(i / backlogJobs) })
	began := time.Now()
	q.work(1, 1, func(r *kgo.Record) bool {
		switch string(r.Key) {
		case "0":
			time.Sleep(10 * time.Millisecond)
		case "1":
			b.ReportMetric(time.Since(began).Seconds()*1000, "first-ms")
			began = time.Now()
			q.fill(1, func(int) string { return "2" })
		default:
			b.ReportMetric(time.Since(began).Seconds()*1000, "later-ms")
			return false
		}
		return true
	})
}
