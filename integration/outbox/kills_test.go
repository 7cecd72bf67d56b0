package outbox

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/postgres"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var kills = flag.Int("outbox.kills", 50, "how many forwarders TestKills kills")

const (
	writers = 6
	// Transactions choose among a few neighbouring invoices, so they often wait for each other. That window
	// moves on, so the last reminders of the invoices come from all phases of the test.
	invoices, window, commitsPerInvoice = 900, 3, 20
)

var errRollback = errors.New("the application has changed its mind")

// application commits and rolls back transactions.
type application struct {
	pool                       *pgxpool.Pool
	tokens, commits, rollbacks atomic.Int64
}

func (a *application) run(ctx context.Context, rng *rand.Rand) {
	write := func(tx pgx.Tx) error { return a.write(tx, rng) }
	for ctx.Err() == nil {
		// A commit is never abandoned, because it could land after the test has read the ledger.
		switch err := pgx.BeginFunc(context.Background(), a.pool, write); {
		case err == nil:
			a.commits.Add(1)
		case errors.Is(err, errRollback):
			a.rollbacks.Add(1)
		}
		time.Sleep(time.Duration(rng.IntN(40)) * time.Millisecond)
	}
}

// write adds its rows before it locks the invoice, so only the trigger can put them in order.
func (a *application) write(tx pgx.Tx, rng *rand.Rand) error {
	invoice := (int(a.commits.Load())/commitsPerInvoice + rng.IntN(window)) % invoices
	var b pgx.Batch
	var jobs []string
	for range 1 + rng.IntN(3) {
		token := strconv.FormatInt(a.tokens.Add(1), 10)
		jobs = append(jobs, token)
		b.Queue(insertSQL, "jobs", withRandomKey(rng, fmt.Sprintf(`"key":"%d","value":%q`, invoice, token)))
	}
	b.Queue("SAVEPOINT undone")
	b.Queue(insertSQL, "jobs", fmt.Sprintf(`{"key":"%d","value":"undone"}`, invoice))
	b.Queue("ROLLBACK TO undone")
	reminder, fields := "", fmt.Sprintf(`"schedule":{"cancel":"%d"}`, invoice)
	if rng.IntN(3) > 0 { // The key varies, so the jobs of an ID go to different partitions.
		reminder = jobs[0]
		fields = fmt.Sprintf(`"key":%q,"value":%[1]q,"schedule":{"id":"%d","in":"1d"}`, reminder, invoice)
	}
	b.Queue(insertSQL, "reminders", withRandomKey(rng, fields))
	b.Queue("SELECT pg_sleep(random() / 100)")
	b.Queue(`WITH locked AS (UPDATE invoices SET version = version + 1 WHERE id = $1 RETURNING version)
		INSERT INTO ledger SELECT $1, version, $2, $3 FROM locked`, invoice, jobs, reminder)
	if err := tx.SendBatch(context.Background(), &b).Close(); err != nil || rng.IntN(5) > 0 {
		return err
	}
	return errRollback
}

// withRandomKey gives half of the records an idempotency key, as a library does.
func withRandomKey(rng *rand.Rand, fields string) string {
	if rng.IntN(2) == 0 {
		fields += fmt.Sprintf(`,"idempotency_key":"%x"`, rng.Uint64())
	}
	return "{" + fields + "}"
}

func TestKills(t *testing.T) {
	cluster := harness.StartCluster(t, 3)
	s := openShop(t, postgres.Start(t, "--fsync=off"), cluster.Brokers)
	s.chronos("queue", "create", "jobs", "--partitions", "3")
	s.chronos("queue", "create", "reminders", "--partitions", "3")
	s.sql(fmt.Sprintf(`CREATE TABLE invoices (id int PRIMARY KEY, version int DEFAULT 0);
		INSERT INTO invoices SELECT generate_series(0, %d);
		CREATE TABLE ledger (invoice int, version int, jobs text[], reminder text);
		GRANT ALL ON invoices, ledger TO shop`, invoices))
	// With a distant database, many kills fall between a request and the deletion of its rows.
	addr := net.JoinHostPort(s.db.Host, s.db.Port)
	s.url = strings.Replace(s.url, addr, harness.Distant(t, addr, 20*time.Millisecond), 1)

	app := &application{pool: s.connect("shop")}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	seed := seeds.New(t)
	for i := range uint64(writers) {
		all.Go(func() { app.run(ctx, rand.New(rand.NewPCG(seed, i))) })
	}
	forwarders := s.killInTurns(cluster, rand.New(rand.NewPCG(seed, writers)))
	cancel()
	all.Wait()
	s.admin.Reset()
	s.awaitForwarded("true")
	for _, f := range forwarders {
		f.awaitMetrics(map[string]float64{"refused_rows": 0})
		s.must(f.Stop())
	}
	cluster.AwaitInSync()

	rows := 0
	for invoice, h := range s.histories() {
		rows += len(h.committed) + len(h.reminders)
		if found := judge(*h); len(found) > 0 {
			t.Errorf("invoice %s: %s", invoice, strings.Join(found, "; "))
		}
	}
	t.Logf("%d rows in %d commits, and %d rollbacks", rows, app.commits.Load(), app.rollbacks.Load())
	if app.commits.Load() < int64(*kills) || app.rollbacks.Load() == 0 {
		t.Error("the application has done too little")
	}
}

// killInTurns kills two forwarders in turns. Between those kills come PostgreSQL, each broker, and all
// brokers at once. It returns the forwarders that run at its end, with everything else.
func (s *shop) killInTurns(cluster *harness.Cluster, rng *rand.Rand) []*forwarder {
	forwarders := []*forwarder{s.spawn(), s.spawn()}
	repeated := 0.0
	kill := func(brokers ...*harness.Server) {
		for _, b := range brokers {
			n, _ := b.Metrics().Sum("chronos_topic_duplicate_records_total") // It is absent before the first.
			repeated += n
			b.Kill()
		}
	}
	for i := range *kills {
		switch i % 25 {
		case 2, 7, 12:
			kill(cluster.Brokers[i%25/5])
		case 17:
			kill(cluster.Brokers...)
		case 5, 10, 15, 18:
			cluster.UpAll()
		case 8, 21:
			s.db.Kill()
			s.db.Up()
		}
		f := forwarders[i%2]
		f.awaitLog("forwarding the rows")
		time.Sleep(time.Duration(100+rng.IntN(500)) * time.Millisecond)
		f.Kill()
		if f.ExitCode() != -1 {
			s.Fatalf("a forwarder has exited by itself:\n%s", f.Logs())
		}
		forwarders[i%2] = s.spawn()
	}
	cluster.UpAll()
	s.Logf("the brokers have dropped at least %.0f repeated rows", repeated)
	if repeated == 0 {
		s.Error("no kill has left a request in doubt")
	}
	return forwarders
}

// histories returns the history of each invoice.
func (s *shop) histories() map[string]*history {
	all := map[string]*history{}
	of := func(invoice string) *history {
		if all[invoice] == nil {
			all[invoice] = &history{}
		}
		return all[invoice]
	}
	var invoice, reminder string
	var jobs []string
	rows, _ := s.admin.Query(s.Context(), "SELECT invoice::text, jobs, reminder FROM ledger ORDER BY version")
	_, err := pgx.ForEachRow(rows, []any{&invoice, &jobs, &reminder}, func() error {
		h := of(invoice)
		h.committed, h.reminders = append(h.committed, jobs...), append(h.reminders, reminder)
		return nil
	})
	s.must(err)
	for _, r := range s.delivered("jobs") {
		h := of(string(r.Key))
		h.arrived = append(h.arrived, string(r.Value))
	}
	for id, values := range s.pendingValues("reminders") {
		of(id).pending = values
	}
	return all
}
