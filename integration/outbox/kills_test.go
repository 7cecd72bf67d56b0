package outbox

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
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
	writers = 16
	// Transactions choose among a few neighbouring invoices, so they often wait for each other. That window
	// moves on, so the last reminders of the invoices come from all phases of the test.
	invoices, window, commitsPerInvoice = 900, 8, 20
)

// ledgerSQL lets the database number the commits of each invoice. A payment gets its number only
// within its commit, after a deferred key that may wait. Some commits then stall with numbered rows.
const ledgerSQL = `CREATE TABLE invoices (id int PRIMARY KEY, version int DEFAULT 0);
INSERT INTO invoices SELECT generate_series(0, %d);
CREATE TABLE ledger (invoice int, version int, jobs text[], reminder text, kind text);
CREATE TABLE payments (invoice int REFERENCES invoices DEFERRABLE INITIALLY DEFERRED, jobs text[], reminder text, kind text);
CREATE FUNCTION book(invoice int, jobs text[], reminder text, kind text) RETURNS void LANGUAGE sql AS $$
	WITH locked AS (UPDATE invoices SET version = version + 1 WHERE id = invoice RETURNING version)
	INSERT INTO ledger SELECT invoice, version, jobs, reminder, kind FROM locked $$;
CREATE FUNCTION pay() RETURNS trigger LANGUAGE plpgsql AS $$
	BEGIN PERFORM book(NEW.invoice, NEW.jobs, NEW.reminder, NEW.kind); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER pay AFTER INSERT ON payments DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pay();
CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.3); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER stall AFTER INSERT ON ledger DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
	WHEN (random() < 0.1) EXECUTE FUNCTION stall();
GRANT ALL ON invoices, ledger, payments TO shop`

var levels = []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable}

var errRollback = errors.New("the application has changed its mind")

// application commits and rolls back transactions.
type application struct {
	pool                       *pgxpool.Pool
	tokens, commits, rollbacks atomic.Int64
}

// start runs the writers until stop is called, which waits for their last commits.
func (a *application) start(ctx context.Context, seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for i := range uint64(writers) {
		all.Go(func() { a.run(ctx, rand.New(rand.NewPCG(seed, i))) })
	}
	return func() {
		cancel()
		all.Wait()
	}
}

func (a *application) run(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		level := levels[rng.IntN(len(levels))]
		write := func(tx pgx.Tx) error { return a.write(tx, level, rng) }
		// A commit is never abandoned, because it could land after the test has read the ledger.
		switch err := pgx.BeginTxFunc(context.Background(), a.pool, pgx.TxOptions{IsoLevel: level}, write); {
		case err == nil:
			a.commits.Add(1)
		case errors.Is(err, errRollback):
			a.rollbacks.Add(1)
		}
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	}
}

// write adds its rows before it locks the invoice, so only the trigger can put them in order.
func (a *application) write(tx pgx.Tx, level pgx.TxIsoLevel, rng *rand.Rand) error {
	invoice := (int(a.commits.Load())/commitsPerInvoice + rng.IntN(window)) % invoices
	var b pgx.Batch
	var jobs []string
	reminder := ""
	for range 1 + rng.IntN(3) {
		token := strconv.FormatInt(a.tokens.Add(1), 10)
		jobs = append(jobs, token)
		b.Queue("SAVEPOINT kept")
		b.Queue(insertSQL, "jobs", withRandomKey(rng, fmt.Sprintf(`"key":"%d","value":%q`, invoice, token)))
		b.Queue("RELEASE kept")
		reminder = token
		if rng.IntN(3) == 0 {
			reminder = ""
		}
		b.Queue(insertSQL, "reminders", reminderOf(rng, invoice, reminder))
	}
	b.Queue("SAVEPOINT undone")
	b.Queue(insertSQL, "jobs", fmt.Sprintf(`{"key":"%d","value":"undone"}`, invoice))
	b.Queue(insertSQL, "reminders", reminderOf(rng, invoice, []string{"", "undone"}[rng.IntN(2)]))
	b.Queue("ROLLBACK TO undone")
	b.Queue("SELECT pg_sleep(random() / 100)")
	if rng.IntN(2) == 0 {
		b.Queue("INSERT INTO payments VALUES ($1, $2, $3, $4)", invoice, jobs, reminder, level+", deferred")
	} else {
		b.Queue("SELECT FROM invoices WHERE id = $1 FOR UPDATE", invoice)
		b.Queue("SELECT book($1, $2, $3, $4)", invoice, jobs, reminder, level)
	}
	if err := tx.SendBatch(context.Background(), &b).Close(); err != nil || rng.IntN(5) > 0 {
		return err
	}
	return errRollback
}

// reminderOf adds or postpones an invoice's reminder, or cancels it if the token is empty. A third of
// the invoices vary the key, so that the jobs of their ID go to different partitions.
func reminderOf(rng *rand.Rand, invoice int, token string) string {
	if token == "" {
		return withRandomKey(rng, fmt.Sprintf(`"schedule":{"cancel":"%d"}`, invoice))
	}
	key := []string{"", fmt.Sprintf(`"key":"customer-%d",`, invoice), fmt.Sprintf(`"key":%q,`, token)}[invoice%3]
	return withRandomKey(rng, fmt.Sprintf(`%s"value":%q,"schedule":{"id":"%d","in":"1d"}`, key, token, invoice))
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
	s := openShop(t, postgres.Start(t, "--fsync=off", "--deadlock_timeout=100ms"), cluster.Brokers)
	s.chronos("queue", "create", "jobs", "--partitions", "3")
	s.chronos("queue", "create", "reminders", "--partitions", "3")
	s.sql(fmt.Sprintf(ledgerSQL, invoices))
	// With a distant database, many kills fall between a request and the deletion of its rows.
	s.url = strings.Replace(s.url, s.db.Addr(), harness.Distant(t, s.db.Addr(), 20*time.Millisecond), 1)

	app, seed := &application{pool: s.connect("shop")}, seeds.New(t)
	stop := app.start(t.Context(), seed)
	defer stop()
	forwarders := s.killInTurns(cluster, rand.New(rand.NewPCG(seed, writers)))
	stop()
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
	if kinds := s.number("SELECT count(DISTINCT kind) FROM ledger"); kinds != 2*len(levels) {
		t.Errorf("only %d kinds of transactions have committed", kinds)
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
