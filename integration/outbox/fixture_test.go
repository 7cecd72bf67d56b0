package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/postgres"
)

// waitMax bounds each wait. Only a broken forwarder reaches it, even on a busy machine.
const waitMax = 2 * time.Minute

const (
	password  = "Tr0ub4dor"
	insertSQL = "INSERT INTO chronos_outbox (queue, record) VALUES ($1, $2)"
	// releasedCommit is version 0.7.0, whose table has version 1.
	releasedCommit = "6dbec8cc"
)

func TestMain(m *testing.M) {
	harness.QuickTests(TestOracle)
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "PG") {
			_ = os.Unsetenv(name) // The name is valid.
		}
	}
	harness.Main(m, appclients.Remove)
}

// shop is a database with the outbox, and the servers of its queues. The application and the forwarder
// have only the privileges that the manual gives them.
type shop struct {
	testing.TB
	db      *postgres.Server
	admin   *pgxpool.Pool
	brokers []*harness.Server
	url     string // the forwarder's
}

func newShop(t *testing.T, queues ...string) *shop {
	harness.Parallel(t)
	return openShop(t, postgres.Start(t, "--fsync=off"), oneBroker(t), queues...)
}

func oneBroker(tb testing.TB) []*harness.Server {
	return []*harness.Server{harness.Start(tb, harness.Options{})}
}

// onEachVersion runs a test with the queue jobs, on Debian's PostgreSQL and on the newest.
func onEachVersion(t *testing.T, test func(*shop), flags ...string) {
	harness.Parallel(t)
	for name, start := range map[string]func(testing.TB, ...string) *postgres.Server{
		"debian": postgres.Start, "newest": postgres.StartNewest,
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			test(openShop(t, start(t, append([]string{"--fsync=off"}, flags...)...), oneBroker(t), "jobs"))
		})
	}
}

func openShop(tb testing.TB, db *postgres.Server, brokers []*harness.Server, queues ...string) *shop {
	s := &shop{TB: tb, db: db, brokers: brokers, url: db.URL(postgres.PasswordUser + ":" + password)}
	s.admin = s.connect("postgres")
	s.sql("CREATE USER shop; CREATE USER forwarder PASSWORD '" + password + "'")
	for range 2 {
		s.sql(s.chronos("outbox", "--schema"))
	}
	s.grant()
	for _, queue := range queues {
		s.chronos("queue", "create", queue, "--partitions", "1")
	}
	return s
}

func (s *shop) grant() {
	s.sql(harness.Snippet(s, "operate/outbox.md", "-- Grant the least privileges"))
}

// releasedSchema returns the SQL of version 0.7.0.
func (s *shop) releasedSchema() string {
	text, err := os.ReadFile("testdata/schema-0.7.0.sql")
	s.must(err)
	return string(text)
}

// useReleasedTable replaces the table with that of version 0.7.0.
func (s *shop) useReleasedTable() {
	s.sql("DROP TABLE chronos_outbox; DROP FUNCTION chronos_outbox_number; " + s.releasedSchema())
	s.grant()
}

func (s *shop) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *shop) connect(user string) *pgxpool.Pool {
	pool, err := pgxpool.New(context.Background(), s.db.URL(user)+"?pool_max_conns=20")
	s.must(err)
	s.Cleanup(pool.Close)
	return pool
}

func (s *shop) sql(statement string, args ...any) {
	s.Helper()
	_, err := s.admin.Exec(s.Context(), statement, args...)
	s.must(err)
}

// begin starts a transaction, and runs statements in it. It is rolled back when the test ends.
func (s *shop) begin(pool *pgxpool.Pool, statements ...string) pgx.Tx {
	s.Helper()
	tx, err := pool.Begin(s.Context())
	s.must(err)
	s.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // It has usually ended.
	s.exec(tx, statements...)
	return tx
}

func (s *shop) exec(tx pgx.Tx, statements ...string) {
	s.Helper()
	for _, statement := range statements {
		_, err := tx.Exec(s.Context(), statement)
		s.must(err)
	}
}

// insertOf returns the statement that adds a record to the queue jobs.
func insertOf(record string) string {
	return "INSERT INTO chronos_outbox (queue, record) VALUES ('jobs', '" + record + "')"
}

func (s *shop) number(query string, args ...any) (n int) {
	s.Helper()
	s.must(s.admin.QueryRow(s.Context(), query, args...).Scan(&n))
	return n
}

// awaitRow waits until a query without columns returns a row.
func (s *shop) awaitRow(query string, args ...any) {
	s.Helper()
	s.must(harness.Eventually(waitMax, func() error { return s.admin.QueryRow(s.Context(), query, args...).Scan() }))
}

// add commits each record by itself.
func (s *shop) add(queue string, records ...string) {
	s.Helper()
	for _, record := range records {
		s.sql(insertSQL, queue, record)
	}
}

// addMany commits count records. In the SQL expression record, n counts from 1.
func (s *shop) addMany(queue, record string, count int) {
	s.Helper()
	s.sql("INSERT INTO chronos_outbox (queue, record) SELECT $1, "+record+" FROM generate_series(1, $2::int) n",
		queue, count)
}

// awaitForwarded waits until no row waits that meets the SQL condition.
func (s *shop) awaitForwarded(condition string) {
	s.Helper()
	s.must(harness.Eventually(waitMax, func() error {
		var n int
		err := s.admin.QueryRow(s.Context(), "SELECT count(*) FROM chronos_outbox WHERE error IS NULL AND "+condition).Scan(&n)
		if err == nil && n > 0 {
			return fmt.Errorf("%d rows wait", n)
		}
		return err
	}))
}

func (s *shop) addrs() (all []string) {
	for _, b := range s.brokers {
		all = append(all, b.Addr())
	}
	return all
}

func (s *shop) env() []string { return []string{"CHRONOS_BOOTSTRAP=" + strings.Join(s.addrs(), ",")} }

func (s *shop) binary() string {
	path, err := harness.Binary()
	s.must(err)
	return path
}

// try runs a command of chronos, and returns all its output and its exit code.
func (s *shop) try(env []string, args ...string) (string, int) {
	ctx, cancel := context.WithTimeout(s.Context(), waitMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.binary(), args...)
	cmd.Env = append(append(os.Environ(), s.env()...), env...)
	out, _ := cmd.CombinedOutput() // The exit code tells.
	return string(out), cmd.ProcessState.ExitCode()
}

func (s *shop) chronos(args ...string) string {
	s.Helper()
	out, code := s.try(nil, args...)
	if code != 0 {
		s.Fatalf("chronos %s exits with %d:\n%s", args, code, out)
	}
	return out
}

// forwarder is a running chronos outbox.
type forwarder struct {
	*harness.Process
	shop *shop
	addr string
}

func (s *shop) spawn() *forwarder { return s.spawnFrom(s.binary()) }

func (s *shop) spawnFrom(binary string) *forwarder {
	s.Helper()
	addr, err := harness.FreeAddr()
	s.must(err)
	args := []string{"outbox", s.url, "--http-addr", addr}
	p, err := harness.Launch{Binary: binary, Args: args, Env: s.env()}.Spawn()
	s.must(err)
	s.Cleanup(func() {
		select {
		case <-p.Exited():
		default:
			p.Kill()
		}
		if strings.Contains(p.Logs(), password) {
			s.Error("the log has the password")
		}
		if s.Failed() && strings.Contains(p.Logs(), `"warn"`) {
			s.Logf("a forwarder:\n%s", p.Logs())
		}
	})
	return &forwarder{p, s, addr}
}

func (f *forwarder) awaitLog(text string) {
	f.shop.Helper()
	f.shop.must(harness.Eventually(waitMax, func() error {
		if !strings.Contains(f.Logs(), text) {
			return fmt.Errorf("the log lacks %q", text)
		}
		return nil
	}))
}

func (f *forwarder) awaitMetrics(want map[string]float64) {
	f.shop.Helper()
	f.shop.must(harness.Eventually(waitMax, func() error {
		metrics, err := harness.Scrape(f.addr)
		for name, value := range want {
			if got, ok := metrics["chronos_outbox_"+name]; err == nil && (!ok || got != value) {
				return fmt.Errorf("%s is %v (exported: %t), want %v", name, got, ok, value)
			}
		}
		return err
	}))
}

// awaitHealth waits for a problem with the text, or for none if that is empty.
func (f *forwarder) awaitHealth(text string) {
	f.shop.Helper()
	f.shop.must(harness.Eventually(waitMax, func() error {
		var health struct{ Problems []string }
		status, err := getJSON("http://"+f.addr+"/health", &health)
		all := strings.Join(health.Problems, "\n")
		if strings.Contains(all, password) {
			f.shop.Fatal("/health has the password")
		}
		if err == nil && (!strings.Contains(all, text) || (status == http.StatusOK) != (text == "")) {
			return fmt.Errorf("/health has the status %d and says %q, want %q", status, all, text)
		}
		return err
	}))
}

func getJSON(url string, into any) (status int, _ error) {
	response, err := (&http.Client{Timeout: waitMax}).Get(url)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return response.StatusCode, json.NewDecoder(response.Body).Decode(into)
}

// wantFailure runs a command, which must fail and say a text.
func (s *shop) wantFailure(text string, args ...string) {
	s.Helper()
	if out, code := s.try(nil, args...); code != 1 || !strings.Contains(out, text) || strings.Contains(out, password) {
		s.Errorf("%q exits with %d, want 1 and %q:\n%s", args, code, text, out)
	}
}

func (s *shop) consumer(queue string) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addrs()...), kgo.ConsumeTopics(queue))
	s.must(err)
	s.Cleanup(client.Close)
	return client
}

// delivered returns all records of a queue's topic, those of each partition in order.
func (s *shop) delivered(queue string) (all []*kgo.Record) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitMax)
	defer cancel()
	client, count := s.consumer(queue), 0
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, queue)
	s.must(err)
	s.must(ends.Error())
	ends.Each(func(end kadm.ListedOffset) { count += int(end.Offset) })
	for len(all) < count {
		all = append(all, client.PollFetches(ctx).Records()...)
		s.must(ctx.Err())
	}
	return all
}

func (s *shop) wantValues(queue string, want ...string) {
	s.Helper()
	var got []string
	for _, r := range s.delivered(queue) {
		got = append(got, string(r.Value))
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		s.Fatalf("queue %s has %.80q, want %.80q", queue, got, want)
	}
}

// pendingJob is a job that is not due yet.
type pendingJob struct {
	ID, Position string
	Partition    int
	DueMs        int64 `json:"due_ms"`
}

// pending returns the first 1,000 such jobs.
func (s *shop) pending(queue string) []pendingJob {
	s.Helper()
	var page struct{ Schedules []pendingJob }
	s.get("/v1/schedules?limit=1000&topic="+queue, &page)
	return page.Schedules
}

func (s *shop) get(path string, into any) {
	s.Helper()
	s.must(harness.Eventually(waitMax, func() error {
		status, err := getJSON("http://"+s.brokers[0].HTTPAddr()+path, into)
		if err == nil && status != http.StatusOK {
			return fmt.Errorf("%s has the status %d", path, status)
		}
		return err
	}))
}

// pendingValues returns the values of those jobs by their IDs.
func (s *shop) pendingValues(queue string) map[string][]string {
	s.Helper()
	values := map[string][]string{}
	for _, job := range s.pending(queue) {
		var one struct{ Value string }
		s.get(fmt.Sprintf("/v1/schedules/%s/%d/%s", queue, job.Partition, job.Position), &one)
		values[job.ID] = append(values[job.ID], one.Value)
	}
	return values
}
