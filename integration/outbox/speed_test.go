package outbox

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/postgres"
)

// newSyncingShop has the default settings, so both servers sync their writes.
func newSyncingShop(b *testing.B, flags ...string) *shop {
	s := openShop(b, postgres.Start(b, flags...), oneBroker(b))
	s.chronos("queue", "create", "jobs")
	// A database in use recycles its WAL files. A new one stops all commits to fill each with zeros.
	for range 3 {
		s.sql("SELECT pg_logical_emit_message(true, '', ''), pg_switch_wal()")
	}
	s.sql("CHECKPOINT")
	b.ReportMetric(0, "ns/op")
	return s
}

// jobSQL begins a record as the libraries write it, with a value of 100 bytes.
const jobSQL = `format('{"idempotency_key":"%s","value":"%s"`

// awaitLastRow waits until the row with the last number is gone. Counting the table, as a scrape does,
// would take much of the processors.
func (s *shop) awaitLastRow() {
	last := s.number("SELECT last_value FROM chronos_outbox_seq_seq")
	for began := time.Now(); s.number("SELECT count(*) FROM chronos_outbox WHERE seq = $1", last) > 0; {
		if time.Since(began) > waitMax {
			s.Fatal("the last row still waits")
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// BenchmarkBacklog times a forwarder from its start until it has emptied the table.
func BenchmarkBacklog(b *testing.B) {
	const count = 100_000
	const reminder = jobSQL + `,"schedule":{"id":"%s","in":"14d"}}', md5(n::text), repeat('v', 100), `
	for _, c := range []struct{ name, record string }{
		{"plain", jobSQL + `}', md5(n::text), repeat('v', 100))`},
		{"ids", reminder + "n)"},
		{"repeated", reminder + "n / 2)"},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := newSyncingShop(b)
			s.addMany("jobs", c.record, count)
			began := time.Now()
			f := s.spawn()
			s.awaitLastRow()
			b.ReportMetric(count/time.Since(began).Seconds(), "rows/s")
			f.awaitMetrics(map[string]float64{"forwarded_rows_total": count})
			peak, err := harness.Peak(f.Pid())
			s.must(err)
			b.ReportMetric(float64(peak)/1e6, "peak-MB")
		})
	}
}

// BenchmarkSnapshot counts the pages of an idle poll beside an open snapshot. The forwarder sends the
// first 10,000 rows. To save time, the others pass without the trigger, and SQL deletes them.
func BenchmarkSnapshot(b *testing.B) {
	const few, many = 10_000, 1_000_000
	s := newSyncingShop(b, withStatements, "--fsync=off")
	s.openSnapshot()
	s.spawn()
	s.addMany("jobs", `'{"value":1}'`, few)
	s.awaitLastRow()
	b.ReportMetric(float64(s.idlePages()), "pages/10k")
	s.sql(fmt.Sprintf(`SET LOCAL session_replication_role = replica;
		INSERT INTO chronos_outbox (queue, record) SELECT 'jobs', '{"value":1}' FROM generate_series(1, %d);
		DELETE FROM chronos_outbox`, many-few))
	b.ReportMetric(float64(s.idlePages()), "pages/1M")
}

// commitEach commits 1,000 rows a second, each by itself, and returns how long each commit took.
func commitEach(
	ctx context.Context, app *pgxpool.Pool, began time.Time, count int, statement func(i int) string,
) ([]time.Duration, error) {
	const connections = 8
	took := make([]time.Duration, count)
	var writers errgroup.Group
	for first := range connections {
		writers.Go(func() (err error) {
			for i := first; i < count && err == nil; i += connections {
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Millisecond)))
				start := time.Now()
				_, err = app.Exec(ctx, statement(i), "jobs", fmt.Sprintf(`{"value":"%0100d"}`, i))
				took[i] = time.Since(start)
			}
			return err
		})
	}
	return took, writers.Wait()
}

// percentile returns it in milliseconds.
func percentile(took []time.Duration, percent int) float64 {
	return slices.Sorted(slices.Values(took))[len(took)*percent/100].Seconds() * 1000
}

// BenchmarkLatency times a row from when its commit should begin until a consumer has it. It also
// times the commits beside that forwarder, and does all that with version 0.7.0's table and forwarder.
func BenchmarkLatency(b *testing.B) {
	const count, warmUp = 12_000, 1000 // The first commits open the connections. The others include a sweep.
	for _, version := range []string{"current", "0.7.0"} {
		b.Run(version, func(b *testing.B) {
			s := newSyncingShop(b)
			binary := s.binary()
			if version != "current" {
				binary = harness.BuildReleased(b, releasedCommit)
				s.useReleasedTable()
			}
			s.spawnFrom(binary).awaitHealth("")
			consumer, app := s.consumer("jobs"), s.connect("shop")
			ctx, cancel := context.WithTimeout(b.Context(), waitMax)
			defer cancel()
			s.add("jobs", `{"value":"the consumer is connected"}`)
			s.must(consumer.PollFetches(ctx).Err())

			began := time.Now()
			var commits []time.Duration
			took := make([]time.Duration, count)
			var writer errgroup.Group
			writer.Go(func() (err error) {
				commits, err = commitEach(ctx, app, began, count, func(int) string { return insertSQL })
				return err
			})
			for arrived := 0; arrived < count && ctx.Err() == nil; {
				for _, r := range consumer.PollFetches(ctx).Records() {
					i, err := strconv.Atoi(string(r.Value))
					s.must(err)
					took[i] = time.Since(began) - time.Duration(i)*time.Millisecond
					arrived++
				}
			}
			s.must(writer.Wait())
			s.must(ctx.Err())
			took, commits = took[warmUp:], commits[warmUp:]
			b.ReportMetric(percentile(took, 50), "p50-ms")
			b.ReportMetric(percentile(took, 99), "p99-ms")
			b.ReportMetric(percentile(commits, 50), "commit-p50-ms")
			b.ReportMetric(percentile(commits, 99), "commit-p99-ms")
			b.ReportMetric(slices.Max(commits).Seconds()*1000, "commit-max-ms")
		})
	}
}

// BenchmarkCommit times a transaction that does nothing but insert one row. It takes turns
// between this table and that of version 0.7.0, so that both meet the same disk. No forwarder runs.
func BenchmarkCommit(b *testing.B) {
	const count = 6000
	s := newSyncingShop(b)
	s.sql("CREATE SCHEMA released; SET LOCAL search_path = released;" + s.releasedSchema() +
		"GRANT USAGE ON SCHEMA released TO shop; GRANT INSERT ON chronos_outbox TO shop")
	statements := []string{insertSQL, "INSERT INTO released.chronos_outbox (queue, record) VALUES ($1, $2)"}
	turn := func(i int) int { return (i + i/8) % 2 } // Each connection alternates too.
	statement := func(i int) string { return statements[turn(i)] }
	took, err := commitEach(b.Context(), s.connect("shop"), time.Now(), count, statement)
	s.must(err)
	var byTable [2][]time.Duration
	for i, one := range took {
		byTable[turn(i)] = append(byTable[turn(i)], one)
	}
	current, released := percentile(byTable[0], 50), percentile(byTable[1], 50)
	b.ReportMetric(current, "p50-ms")
	b.ReportMetric(released, "0.7.0-p50-ms")
	b.ReportMetric(100*(current/released-1), "%slower")
}
