package outbox

import (
	"strings"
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

// Django checks its constraints early in this way, for example when it loads data.
func TestEarlyConstraintChecksKeepTheOrderOfRows(t *testing.T) {
	const row = "INSERT INTO chronos_outbox (queue, record) SELECT 'jobs', nextval('inserts') FROM generate_series(1, 2)"
	steps := []string{row, "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL DEFERRED", "SAVEPOINT a"}
	onEachVersion(t, func(s *shop) {
		s.sql("CREATE SEQUENCE inserts")
		for choice := range 4 * 4 * 4 * 4 {
			statements := []string{steps[choice%4], steps[choice/4%4], steps[choice/16%4], steps[choice/64]}
			s.must(s.begin(s.admin, statements...).Commit(s.Context()))
			s.sql("BEGIN;" + strings.Join(statements, ";") + "; COMMIT") // These share a statement_timestamp.
			const misplaced = `SELECT count(*) FROM (SELECT record::int, lag(record::int) OVER (ORDER BY seq)
				FROM chronos_outbox) r WHERE record < lag`
			if s.number(misplaced) > 0 {
				s.Fatalf("%q reorders rows", statements)
			}
		}
	})
}

// The trigger must not wait for a time that the column never gets.
func TestACommitEndsIfItsTimeIsNotStored(t *testing.T) {
	s := newShop(t)
	s.sql(`CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.created = OLD.created; RETURN NEW; END';
		CREATE TRIGGER keep BEFORE UPDATE ON chronos_outbox FOR EACH ROW EXECUTE FUNCTION keep()`)
	s.must(s.begin(s.admin, insertOf(`{"value":1}`)).Commit(s.Context()))
	if n := s.number("SELECT seq FROM chronos_outbox"); n > 3 {
		t.Errorf("the row has taken %d numbers", n)
	}
}

// A transaction may have more rows than PostgreSQL has locks.
func TestALargeTransactionKeepsItsOrder(t *testing.T) {
	s := newShop(t)
	s.addMany("jobs", "n::text", 20_000)
	const misplaced = `SELECT count(*) FROM (SELECT record, row_number() OVER (ORDER BY seq) FROM chronos_outbox) r
		WHERE record <> row_number::text`
	if n := s.number(misplaced); n > 0 {
		t.Errorf("%d rows have a wrong number", n)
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
