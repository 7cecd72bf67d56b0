package outbox

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/postgres"
)

// newSyncingShop has the default settings, so both servers sync their writes.
func newSyncingShop(b *testing.B) *shop {
	s := openShop(b, postgres.Start(b), []*harness.Server{harness.Start(b, harness.Options{})})
	s.chronos("queue", "create", "jobs")
	return s
}

// BenchmarkBacklog times a forwarder from its start until it has emptied the table.
func BenchmarkBacklog(b *testing.B) {
	const job = `format('{"idempotency_key":"%s","value":"%s"`
	for _, c := range []struct {
		name, record string
		count        int
	}{
		{"jobs", job + `}', md5(n::text), repeat('v', 100))`, 100_000},
		{"reminders", job + `,"schedule":{"id":"%s","in":"14d"}}', md5(n::text), repeat('v', 100), n)`, 100_000},
		{"pairs", job + `,"schedule":{"id":"%s","in":"14d"}}', md5(n::text), repeat('v', 100), n / 2)`, 2000},
		{"jobs", job + `}', md5(n::text), repeat('v', 100))`, 1_000_000},
	} {
		b.Run(fmt.Sprint(c.name, "=", c.count), func(b *testing.B) {
			s := newSyncingShop(b)
			began := time.Now()
			s.addMany("jobs", c.record, c.count)
			b.ReportMetric(float64(time.Since(began).Microseconds())/float64(c.count), "µs/insert")
			began = time.Now()
			f := s.spawn()
			// Counting the rows would take much of the processors.
			for isLeft := true; isLeft; time.Sleep(100 * time.Millisecond) {
				const last = "SELECT EXISTS (SELECT FROM chronos_outbox WHERE queue = 'jobs' AND seq = $1 AND error IS NULL)"
				s.must(s.admin.QueryRow(b.Context(), last, 2*c.count).Scan(&isLeft))
			}
			b.ReportMetric(float64(c.count)/time.Since(began).Seconds(), "rows/s")
			f.awaitMetrics(map[string]float64{"forwarded_rows_total": float64(c.count)})
			peak, err := harness.Peak(f.Pid())
			s.must(err)
			b.ReportMetric(float64(peak)/1e6, "peak-MB")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkLatency commits 1,000 rows a second, each by itself. It times a row from when its commit should
// begin until a consumer has it, which includes the time from its commit to its acceptance.
func BenchmarkLatency(b *testing.B) {
	const count, every, connections = 10_000, time.Millisecond, 8
	s := newSyncingShop(b)
	s.spawn().awaitHealth("")
	consumer, app := s.consumer("jobs"), s.connect("shop")
	ctx, cancel := context.WithTimeout(b.Context(), waitMax)
	defer cancel()
	s.add("jobs", `{"value":"the consumer is connected"}`)
	s.must(consumer.PollFetches(ctx).Err())

	began := time.Now()
	var writers errgroup.Group
	for first := range connections {
		writers.Go(func() (err error) {
			for i := first; i < count && err == nil; i += connections {
				time.Sleep(time.Until(began.Add(time.Duration(i) * every)))
				_, err = app.Exec(ctx, insertSQL, "jobs", fmt.Sprintf(`{"value":%d}`, i))
			}
			return err
		})
	}
	var took []float64
	for len(took) < count && ctx.Err() == nil {
		for _, r := range consumer.PollFetches(ctx).Records() {
			i, err := strconv.Atoi(string(r.Value))
			s.must(err)
			took = append(took, (time.Since(began)-time.Duration(i)*every).Seconds()*1000)
		}
	}
	s.must(writers.Wait())
	s.must(ctx.Err())
	slices.Sort(took)
	b.ReportMetric(took[count/2], "p50-ms")
	b.ReportMetric(took[count*99/100], "p99-ms")
	b.ReportMetric(0, "ns/op")
}
