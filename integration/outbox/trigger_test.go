package outbox

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

func TestSerializableTransactionsDoNotConflict(t *testing.T) {
	const connections, commits = 8, 50
	onEachVersion(t, func(s *shop) {
		// PostgreSQL keeps a transaction's predicate locks while an older one is open.
		s.begin(s.admin, "SELECT 1")
		f, app := s.spawn(), s.connect("shop")
		var writers errgroup.Group
		for range connections {
			writers.Go(func() (err error) {
				for i := 0; i < commits && err == nil; i++ {
					err = pgx.BeginFunc(s.Context(), app, func(tx pgx.Tx) error {
						_, err := tx.Exec(s.Context(), insertSQL, "jobs", `{"value":1,"schedule":{"id":"a","in":"1d"}}`)
						return err
					})
				}
				return err
			})
		}
		s.must(writers.Wait())
		f.awaitMetrics(map[string]float64{"forwarded_rows_total": connections * commits, "waiting_rows": 0})
		const locks = "SELECT count(*) FROM pg_locks WHERE mode = 'SIReadLock' AND relation::regclass::text LIKE 'chronos%'"
		if n := s.number(locks); n > 0 {
			s.Errorf("the outbox has %d predicate locks", n)
		}
	}, "--default_transaction_isolation=serializable")
}

// In each case, the second row is inserted first, but its commit waits for that of the first.
func TestACommitThatWaitsComesLater(t *testing.T) {
	const second, payment = `{"value":"second"}`, "INSERT INTO payments VALUES (7)"
	const immediate, deferred = "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL DEFERRED"
	const change = "UPDATE chronos_outbox SET record = replace(record, 'draft', 'second')"
	const lock = "SELECT FROM invoices FOR UPDATE"
	onEachVersion(t, func(s *shop) {
		s.sql(`CREATE TABLE invoices (id int PRIMARY KEY); INSERT INTO invoices VALUES (7);
			CREATE TABLE payments (invoice int REFERENCES invoices DEFERRABLE INITIALLY DEFERRED)`)
		var want []string
		for _, statements := range [][]string{
			{insertOf(second), payment},
			{"SAVEPOINT a", insertOf(second), "RELEASE a", payment},
			{insertOf(`{"value":"draft"}`), change, payment},
			{immediate, insertOf(second), payment},
			{insertOf(second), immediate, deferred, lock},
			{insertOf(second), immediate, deferred, payment},
			{insertOf(second), immediate, immediate, deferred, payment},
			{immediate, insertOf(`{"value":"draft"}`), change, lock},
		} {
			first, later := s.begin(s.admin, lock), s.begin(s.admin)
			var waiting errgroup.Group
			waiting.Go(func() error {
				for _, statement := range statements {
					if _, err := later.Exec(s.Context(), statement); err != nil {
						return err
					}
				}
				return later.Commit(s.Context())
			})
			s.awaitRow("SELECT FROM pg_locks WHERE NOT granted")
			s.exec(first, insertOf(`{"value":"first"}`))
			s.must(first.Commit(s.Context()))
			s.must(waiting.Wait())
			s.chronos("outbox", "--once", s.url)
			want = append(want, "first", "second")
			s.Log(statements)
			s.wantValues("jobs", want...)
		}
	})
}

// A transaction may have more rows than PostgreSQL has locks.
func TestALargeTransactionKeepsItsOrder(t *testing.T) {
	s := newShop(t)
	s.addMany("jobs", "n::text", 20_000)
	const misplaced = `SELECT count(*) FROM (SELECT record, created, row_number() OVER (ORDER BY seq) FROM chronos_outbox) r
		WHERE record <> row_number::text OR NOT isfinite(created)`
	if n := s.number(misplaced); n > 0 {
		t.Errorf("%d rows have a wrong number or time", n)
	}
}

func TestRowsMovedToAnotherQueueKeepTheirOrder(t *testing.T) {
	s := newShop(t, "jobs")
	s.add("jbos", `{"value":1}`, `{"value":2}`)
	f := s.spawn()
	f.awaitHealth("queue jbos: the queue is missing")
	s.sql(`UPDATE chronos_outbox SET record = record WHERE record = '{"value":1}'`) // It is now stored last.
	s.sql("UPDATE chronos_outbox SET queue = 'jobs'")
	s.awaitForwarded("true")
	s.wantValues("jobs", "1", "2")
	f.awaitHealth("")
}
