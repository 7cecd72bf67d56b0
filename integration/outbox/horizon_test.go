package outbox

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
)

// withStatements lets a test count the forwarder's queries and their pages, without a delay.
const withStatements = "--shared_preload_libraries=pg_stat_statements"

const ofForwarder = " FROM pg_stat_statements WHERE userid = 'forwarder'::regrole AND query "

// awaitQueries starts the counts anew, and waits until the forwarder has run a query so often.
func (s *shop) awaitQueries(part string, count int) {
	s.Helper()
	s.sql("CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT pg_stat_statements_reset()")
	s.awaitRow("SELECT"+ofForwarder+"LIKE '%' || $1 || '%' AND calls >= $2", part, count)
}

// awaitPolls is long enough for the forwarder to learn that the earlier commits have ended.
func (s *shop) awaitPolls(count int) { s.awaitQueries("pg_sequence_last_value", count) }

// pages returns the pages of the forwarder's dearest query, on average over its calls. It leaves out
// the rare sweep, and the look at the trigger, which reads only the catalog.
func (s *shop) pages() int {
	return s.number("SELECT max((shared_blks_hit + shared_blks_read) / calls)" + ofForwarder +
		"NOT LIKE 'WITH RECURSIVE%' AND query NOT LIKE '%pg_trigger%' AND calls > 0")
}

// idlePages returns the pages of an idle poll.
func (s *shop) idlePages() int {
	s.awaitPolls(15)
	s.awaitPolls(50)
	return s.pages()
}

// openSnapshot keeps PostgreSQL from removing the rows that are deleted from now on.
func (s *shop) openSnapshot() pgx.Tx {
	return s.begin(s.admin, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "SELECT 1")
}

func TestTheCostFollowsTheWaitingRows(t *testing.T) {
	const rows, pagesMax = 20_000, 40 // The dead rows have about 1,000 pages.
	onEachVersion(t, func(s *shop) {
		s.sql("ANALYZE chronos_outbox") // The planner then believes that it is empty.
		s.openSnapshot()
		// None of these holds up the horizon: an open transaction with a job, a refused row and a waiting one.
		s.begin(s.connect("shop"), insertOf(`{"value":"open"}`))
		s.add("jobs", `{"schedule":{"id":"a"}}`)
		s.add("early", `{"value":1}`)
		s.addMany("jobs", `format('{"value":"%s"}', repeat('v', 50))`, rows)
		f := s.spawn()
		f.awaitMetrics(map[string]float64{"forwarded_rows_total": rows})
		for _, phase := range []string{"running", "restarted"} {
			if idle := s.idlePages(); idle > pagesMax {
				s.Errorf("a query of the idle %s forwarder reads %d pages", phase, idle)
			}
			s.awaitQueries("retried", 2) // The metrics follow the horizon after each inspection.
			for i := range 5 {
				s.add("jobs", fmt.Sprintf(`{"value":1,"schedule":{"id":"%d","in":"1d"}}`, i))
				f.awaitMetrics(map[string]float64{"waiting_rows": 1, "refused_rows": 1})
			}
			if busy := s.pages(); busy > pagesMax {
				s.Errorf("a query of the %s forwarder reads %d pages for a row or a scrape", phase, busy)
			}
			s.must(f.Stop())
			f = s.spawn()
		}
	}, withStatements, "--autovacuum=off")
}

// A prepared transaction has its number long before its row is visible.
func TestTheHorizonWaitsForACommit(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		s.spawn().awaitHealth("")
		s.sql("BEGIN;" + insertOf(`{"value":2}`) + "; PREPARE TRANSACTION 'slow'")
		s.add("jobs", `{"value":1}`)
		s.awaitForwarded("true")
		s.awaitPolls(15)
		s.sql("COMMIT PREPARED 'slow'")
		s.add("jobs", `{"value":3}`)
		s.awaitForwarded("true")
		s.wantValues("jobs", "1", "2", "3")
	}, withStatements, "--max_prepared_transactions=1")
}

func TestRowsBelowTheHorizonAreFound(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		s.spawn()
		var want []string
		pass := func(statements string, count int) {
			s.sql(fmt.Sprintf(statements, fmt.Sprintf(`'jobs', format('{"value":%%s}', n) FROM generate_series(%d, %d) n`,
				len(want)+1, len(want)+count)))
			for range count {
				want = append(want, fmt.Sprint(len(want)+1))
			}
			s.awaitForwarded("true")
			s.wantValues("jobs", want...)
			s.awaitPolls(15)
		}
		const insert = "INSERT INTO chronos_outbox (queue, record) SELECT %s"
		pass(insert, 4)
		// The numbers start again, and pass the horizon at once.
		pass("TRUNCATE chronos_outbox RESTART IDENTITY;"+insert, 6)
		pass("SET LOCAL session_replication_role = replica; INSERT INTO chronos_outbox (seq, queue, record) SELECT 1, %s", 1)
	}, withStatements)
}
