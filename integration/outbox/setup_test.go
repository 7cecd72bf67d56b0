package outbox

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestAForwarderThatCannotWorkSaysSo(t *testing.T) {
	const table = "ALTER TABLE chronos_outbox "
	onEachVersion(t, func(s *shop) {
		schema := s.chronos("outbox", "--schema")
		s.sql(`CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'`)
		running := s.spawn()
		var want []string
		for i, c := range []struct{ harm, problem, repair string }{
			{table + "ENABLE ROW LEVEL SECURITY", "BYPASSRLS", "ALTER ROLE forwarder BYPASSRLS"},
			{
				table + "FORCE ROW LEVEL SECURITY; ALTER FUNCTION chronos_outbox_number OWNER TO shop", "NO FORCE",
				table + "NO FORCE ROW LEVEL SECURITY; ALTER FUNCTION chronos_outbox_number OWNER TO postgres",
			},
			{"REVOKE UPDATE ON chronos_outbox FROM forwarder", "grant SELECT", "GRANT UPDATE ON chronos_outbox TO forwarder"},
			{table + "DISABLE TRIGGER USER", "lacks the trigger", schema},
			{table + "ENABLE REPLICA TRIGGER chronos_outbox_commit", "lacks the trigger", schema},
			{
				"CREATE TRIGGER keep BEFORE DELETE ON chronos_outbox FOR EACH ROW EXECUTE FUNCTION skip();" +
					insertOf(`{"value":5}`), "keeps the forwarder from deleting", "DROP TRIGGER keep ON chronos_outbox",
			},
			{table + "ALTER seq SET CACHE 20", "SET CACHE 1", table + "ALTER seq SET CACHE 1"},
			{
				table + "DISABLE TRIGGER USER;" + strings.Replace(schema, "number(2,", "number(3,", 1), "has version 3",
				"DROP TRIGGER chronos_outbox_commit ON chronos_outbox;" + schema,
			},
		} {
			running.awaitHealth("")
			s.sql(c.harm)
			running.awaitHealth(c.problem)
			s.wantFailure(c.problem, "outbox", "--once", s.url)
			s.sql(c.repair)
			if want = append(want, strconv.Itoa(i)); !strings.Contains(c.harm, "INSERT INTO") {
				s.add("jobs", fmt.Sprintf(`{"value":%d}`, i))
			}
			s.awaitForwarded("true")
			s.wantValues("jobs", want...)
		}
	})
}

// awaitWarning waits until a healthy forwarder warns with the text, or not at all if that is empty.
func (f *forwarder) awaitWarning(text string) {
	f.shop.Helper()
	f.awaitHealth("")
	f.shop.must(harness.Eventually(waitMax, func() error {
		var health struct{ Warnings []string }
		_, err := getJSON("http://"+f.addr+"/health", &health)
		all := strings.Join(health.Warnings, "\n")
		if err == nil && (!strings.Contains(all, text) || text == "" && all != "") {
			return fmt.Errorf("/health warns %q, want %q", all, text)
		}
		return err
	}))
}

// migrate runs the manual's command.
func (s *shop) migrate(user string) error {
	cmd := exec.CommandContext(s.Context(), s.db.Bin+"/psql", "-X", "-v", "ON_ERROR_STOP=1", s.db.URL(user))
	cmd.Stdin = strings.NewReader(s.chronos("outbox", "--schema"))
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "DO\n" {
		return fmt.Errorf("psql ends with %w, after: %s", err, out)
	}
	return nil
}

// startCounting lets each of some connections commit the values from 0 on, with its own key. stop
// returns the number of each one's commits. No commit may fail.
func (s *shop) startCounting(connections int) (stop func() []int) {
	app, counts := s.connect("shop"), make([]int, connections)
	var isOver atomic.Bool
	var writers errgroup.Group
	for key := range counts {
		writers.Go(func() (err error) {
			for ; err == nil && !isOver.Load(); counts[key]++ {
				record := fmt.Sprintf(`{"key":"%d","value":%d}`, key, counts[key])
				_, err = app.Exec(s.Context(), "BEGIN; SELECT pg_sleep(0.01);"+insertOf(record)+"; SELECT pg_sleep(0.005); COMMIT")
			}
			return err
		})
	}
	return func() []int {
		isOver.Store(true)
		s.must(writers.Wait())
		return counts
	}
}

// wantCounted checks that the queue jobs has exactly the commits of startCounting, in order.
func (s *shop) wantCounted(counts []int) {
	s.Helper()
	s.awaitForwarded("true")
	next := make([]int, len(counts))
	for _, r := range s.delivered("jobs") {
		key, err := strconv.Atoi(string(r.Key))
		s.must(err)
		if string(r.Value) != strconv.Itoa(next[key]) {
			s.Fatalf("key %d has %s in the place of %d", key, r.Value, next[key])
		}
		next[key]++
	}
	if fmt.Sprint(next) != fmt.Sprint(counts) {
		s.Errorf("the keys have %v jobs, want %v", next, counts)
	}
}

// awaitJobs waits until so many further jobs have arrived.
func (s *shop) awaitJobs(more int) {
	s.Helper()
	want := len(s.delivered("jobs")) + more
	s.must(harness.Eventually(waitMax, func() error {
		if got := len(s.delivered("jobs")); got < want {
			return fmt.Errorf("%d of %d jobs have arrived", got, want)
		}
		return nil
	}))
}

func TestTheReleasedTableIsMigratedWhileTheApplicationWrites(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		s.chronos("queue", "create", "reminders")
		s.useReleasedTable()
		s.sql(`CREATE USER owner; GRANT CREATE ON SCHEMA public TO owner; ALTER TABLE chronos_outbox OWNER TO owner;
			ALTER FUNCTION chronos_outbox_commit OWNER TO owner`)
		s.add("reminders", `{"value":"a","schedule":{"id":"paid","in":"soon"}}`,
			`{"value":"b","schedule":{"id":"open","in":"soon"}}`, `{"value":"c","schedule":{"in":"soon"}}`)
		s.add("early", `{"value":1}`, `{"value":2}`)
		stop := s.startCounting(4)
		released := s.spawnFrom(harness.BuildReleased(s, releasedCommit))
		released.awaitMetrics(map[string]float64{"refused_rows": 3, "missing_queues": 1})
		current := s.spawn()
		current.awaitLog("chronos outbox --schema | psql")

		// The migration waits for a report, and meanwhile lets the application through.
		report := s.begin(s.admin, "SELECT FROM chronos_outbox")
		var migration errgroup.Group
		migration.Go(func() error { return s.migrate("owner") })
		s.awaitRow("SELECT FROM pg_stat_activity WHERE application_name = 'psql' AND wait_event = 'PgSleep'")
		s.awaitJobs(20)
		s.must(report.Rollback(s.Context()))
		s.must(migration.Wait())
		s.awaitJobs(20)
		s.must(released.Stop())

		s.chronos("queue", "create", "early", "--partitions", "1")
		s.add("reminders", `{"schedule":{"cancel":"paid"}}`)
		s.awaitForwarded("queue <> 'jobs'")
		s.sql("UPDATE chronos_outbox SET record = replace(record, 'soon', '1d')  WHERE error IS NOT NULL")
		s.sql(harness.Snippet(s, "operate/outbox.md", "-- Retry the refused rows of a queue"))
		// Neither version's SQL changes the table again, and the current one does not wait for it.
		s.sql(s.releasedSchema())
		s.begin(s.admin, "LOCK chronos_outbox IN ROW EXCLUSIVE MODE")
		s.must(s.migrate("owner"))
		current.awaitWarning("")
		s.awaitJobs(20)

		s.wantCounted(stop())
		s.wantValues("early", "1", "2")
		if got := fmt.Sprint(s.pendingValues("reminders")); got != "map[:[c] open:[b]]" {
			s.Errorf("the pending jobs are %s", got)
		}
	})
}

func TestAnOldTableWorksWithAWarning(t *testing.T) {
	s := newShop(t, "jobs")
	s.useReleasedTable()
	f := s.spawn()
	f.awaitWarning("has version 1")
	s.add("jobs", `{"value":1}`)
	f.awaitMetrics(map[string]float64{"forwarded_rows_total": 1, "waiting_rows": 0})
	s.must(s.migrate("postgres"))
	f.awaitWarning("")
	// A dump without privileges loses this one.
	s.sql("REVOKE SELECT ON chronos_outbox_seq_seq FROM PUBLIC")
	f.awaitWarning("may not read the sequence")
	s.add("jobs", `{"value":2}`)
	s.awaitForwarded("true")
	s.must(s.migrate("postgres"))
	f.awaitWarning("")
	s.wantValues("jobs", "1", "2")
}
