package outbox

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/postgres"
)

func TestRowsArriveInTheOrderOfTheirCommits(t *testing.T) {
	s := newShop(t, "jobs")
	slow := s.begin(s.connect("shop"), insertOf(`{"value":"second"}`), insertOf(` {"Value": {"a": "<\u0000é>", "a": 1.0}}`))
	s.add("jobs", `{"value":"first","idempotency_key":"k"}`, `{"value":"repeated","idempotency_key":"k"}`)
	s.must(slow.Commit(t.Context()))
	if out := s.chronos("outbox", "--once", s.url); out != "forwarded rows: 4\n" {
		t.Errorf("the output is %q", out)
	}
	s.wantValues("jobs", "first", "second", `{"a":"<\u0000é>","a":1.0}`)
}

func TestThePagesRowIsAReminder(t *testing.T) {
	s := newShop(t, "reminders")
	_, err := s.connect("shop").Exec(t.Context(), harness.Snippet(t, "operate/outbox.md", "-- Remind in two weeks"))
	s.must(err)
	s.chronos("outbox", "--once", s.url)
	if got := fmt.Sprint(s.pendingValues("reminders")); got != `map[invoice-7:[{"invoice":7}]]` {
		t.Errorf("the pending jobs are %s", got)
	}
}

func TestABadRowBlocksNoOther(t *testing.T) {
	s := newShop(t, "jobs")
	bad := []struct{ queue, record, want string }{
		{"jobs", ``, "not a JSON object"},
		{"jobs", `{"value":1},{"value":2}`, "not a JSON object"},
		{"jobs", `[{"value":1}]`, "not a JSON object"},
		{"jobs", `{}`, "has no value"},
		{"jobs", `{"records":[{"value":1}]}`, "records cannot have other fields"},
		{"jobs", `{"valeu":1}`, `did you mean "value"`},
		{"jobs", `{"value":1,"é\u0000":1}`, "unknown field"},
		{"jobs", `{"value":1,"idempotency_key":null}`, "idempotency_key is null"},
		{"jobs", `{"value":1,"partition":9}`, "has no partition 9"},
		{"jobs", `{"value":1,"schedule":{"id":"\u0000","in":"soon"}}`, `schedule.in: "soon"`},
		{"jobs", `{"value":"` + strings.Repeat("v", 2<<20) + `"}`, "max.message.bytes"},
		{"jobs", `{"value":"` + strings.Repeat("v", 5<<20) + `"}`, "a request takes"},
		{"", `{"value":1}`, "it is empty"},
		{"../topics/jobs", `{"value":1}`, "holds a character"},
		{"__consumer_offsets", `{"value":1}`, "is internal"},
	}
	var want []string
	for i, c := range bad {
		s.add(c.queue, c.record)
		s.add("jobs", fmt.Sprintf(`{"value":%d}`, i))
		want = append(want, strconv.Itoa(i))
	}
	out, code := s.try(nil, "outbox", "--once", s.url)
	if code != 1 || !strings.Contains(out, fmt.Sprintf("refused rows: %d;", len(bad))) {
		t.Errorf("the exit code is %d, after:\n%s", code, out)
	}
	s.wantValues("jobs", want...)
	rows, _ := s.admin.Query(t.Context(), "SELECT error FROM chronos_outbox ORDER BY seq")
	reasons, err := pgx.CollectRows(rows, pgx.RowTo[string])
	s.must(err)
	for i, c := range bad {
		if i >= len(reasons) || !strings.Contains(reasons[i], c.want) {
			t.Fatalf("the error of %.60s lacks %q; the errors are:\n%s", c.record, c.want, strings.Join(reasons, "\n"))
		}
	}
	s.chronos("outbox", "--once", s.url) // Earlier refusals are no failure.
	s.spawn().awaitMetrics(map[string]float64{"refused_rows": float64(len(bad)), "waiting_rows": 0, "problems": 0})
}

func TestARefusedRowCannotUndoALaterOne(t *testing.T) {
	s := newShop(t, "jobs")
	f := s.spawn()
	s.add("jobs", `{"value":"a","schedule":{"id":"paid","in":"soon"}}`, `{"schedule":{"cancel":"paid"}}`,
		`{"value":"b","schedule":{"id":"open","in":"soon"}}`, `{"value":"c","schedule":{"id":"open","in":"soon"}}`)
	f.awaitMetrics(map[string]float64{"refused_rows": 3, "waiting_rows": 0})
	const repair = "UPDATE chronos_outbox SET error = NULL, record = replace(record, 'soon', '1d') WHERE record LIKE $1"
	if _, err := s.admin.Exec(t.Context(), repair, `%"a"%`); !strings.Contains(fmt.Sprint(err), "a_later_row") {
		t.Errorf("the retry of a cancelled job gives %v", err)
	}
	s.sql(repair, `%"b"%`)
	s.awaitForwarded("true")
	s.sql(repair, `%"c"%`)
	s.sql(harness.Snippet(t, "operate/outbox.md", "-- Retry the refused rows of a queue", "reminders", "jobs"))
	f.awaitMetrics(map[string]float64{"refused_rows": 1, "waiting_rows": 0})
	if got := fmt.Sprint(s.pendingValues("jobs")); got != "map[open:[c]]" {
		t.Errorf("the pending jobs are %s", got)
	}
}

// The operator's retry commits while the step that forwards the cancellation is under way.
func TestARetriedRowCannotUndoALaterOne(t *testing.T) {
	s := newShop(t, "jobs")
	f := s.spawn()
	s.add("jobs", `{"value":"a","schedule":{"id":"paid","in":"soon"}}`)
	f.awaitMetrics(map[string]float64{"refused_rows": 1})
	retry := s.begin(s.admin, "UPDATE chronos_outbox SET error = NULL, record = replace(record, 'soon', '1d')")
	s.add("jobs", `{"schedule":{"cancel":"paid"}}`)
	s.awaitRow("SELECT FROM pg_locks WHERE NOT granted")
	s.must(retry.Commit(t.Context()))
	s.awaitForwarded("true")
	if n, pending := s.number("SELECT count(*) FROM chronos_outbox WHERE overtaken"), s.pending("jobs"); n != 1 || len(pending) > 0 {
		t.Errorf("%d rows are overtaken, and the pending jobs are %v", n, pending)
	}
}

func TestRepeatedIDsShareARequest(t *testing.T) {
	if requests := newShop(t).forwardRepeatedIDs(); requests != 1 {
		t.Errorf("the rows have taken %d requests", requests)
	}
}

// Version 0.7.0 refuses a batch that repeats an ID, which must refuse no row.
func TestRepeatedIDsReachTheReleasedServer(t *testing.T) {
	harness.Parallel(t)
	released := harness.Prepare(t, harness.Options{})
	released.UseBinary(harness.BuildReleased(t, releasedCommit))
	released.Up()
	openShop(t, postgres.Start(t, "--fsync=off"), []*harness.Server{released}).forwardRepeatedIDs()
}

// forwardRepeatedIDs checks that each ID ends with its last row, and returns the number of requests.
func (s *shop) forwardRepeatedIDs() int64 {
	s.chronos("queue", "create", "jobs", "--partitions", "6")
	// Each of 20 IDs is added and postponed, with a key or without, and cancelled in every third round.
	s.addMany("jobs", `CASE WHEN (n - 1) / 20 % 3 = n % 20 % 3 THEN format('{"schedule":{"cancel":"%s"}}', n % 20)
		ELSE format('{%s"value":"%s","schedule":{"id":"%s","in":"1d"}}', CASE n % 2 WHEN 0 THEN '"key":"k",' END, n, n % 20) END`, 900)
	target, err := url.Parse("http://" + s.brokers[0].HTTPAddr())
	s.must(err)
	var requests atomic.Int64
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if r.In.Method == http.MethodPost {
			requests.Add(1)
		}
	}})
	defer proxy.Close()
	s.chronos("outbox", "--once", s.url, "--http", proxy.URL)

	want := map[string][]string{}
	for n := 881; n <= 900; n++ {
		if id := n % 20; id%3 != 2 {
			want[strconv.Itoa(id)] = []string{strconv.Itoa(n)}
		}
	}
	if got := s.pendingValues("jobs"); fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("the pending jobs are %v, want %v", got, want)
	}
	return requests.Load()
}

func TestAQueueDelaysOnlyItsOwnRows(t *testing.T) {
	s := newShop(t, "jobs", "full")
	s.chronos("topic", "alter", "full", "--config", "chronos.schedule.max.pending=1")
	s.add("full", `{"value":1,"schedule":{"in":"1d"}}`, `{"value":2,"schedule":{"in":"1d"}}`)
	s.add("early", `{"value":1}`, `{"value":2}`)
	s.add("jobs", `{"value":1}`)
	if out, code := s.try(nil, "outbox", "--once", s.url); code != 1 || !strings.Contains(out, "queue early wait") {
		t.Errorf("the exit code is %d, after:\n%s", code, out)
	}
	s.wantValues("jobs", "1")

	// More queues are missing than a page of their list has.
	s.sql(`INSERT INTO chronos_outbox (queue, record) SELECT 'a' || generate_series(1, 1100), '{"value":1}'`)
	f := s.spawn()
	s.add("jobs", `{"value":2}`)
	s.awaitForwarded("queue = 'jobs'")
	s.sql("DELETE FROM chronos_outbox WHERE queue LIKE 'a%'")
	f.awaitMetrics(map[string]float64{"missing_queues": 1, "problems": 2, "waiting_rows": 3, "refused_rows": 0})
	f.awaitHealth("queue early: the queue is missing")

	s.chronos("queue", "create", "early", "--partitions", "1")
	s.chronos("topic", "alter", "full", "--config", "chronos.schedule.max.pending=2")
	f.awaitMetrics(map[string]float64{"missing_queues": 0, "waiting_rows": 0, "refused_rows": 0})
	f.awaitHealth("")
	s.wantValues("early", "1", "2")
	s.wantValues("jobs", "1", "2")
}

func TestDelaysAfterAnOutage(t *testing.T) {
	s := newShop(t, "jobs", "series")
	s.add("jobs", `{"value":"paid","schedule":{"id":"paid","in":"1h"}}`,
		`{"value":"overdue","schedule":{"id":"overdue","in":"1h"}}`, `{"value":"later","schedule":{"id":"later","in":"3h"}}`,
		`{"schedule":{"cancel":"paid"}}`)
	// The ID that repeats with other keys cuts these rows into many requests.
	s.addMany("series", `format('{"key":"%s","value":1,"schedule":{"id":"%s","in":"3h"}}', n, n % 2 * n)`, 200)
	began := time.Now()
	s.sql("UPDATE chronos_outbox SET created = now() - interval '2 hours'")
	s.chronos("outbox", "--once", s.url)
	took := time.Since(began)

	s.wantValues("jobs")
	jobs := s.pending("jobs")
	for _, job := range jobs {
		left := map[string]time.Duration{"overdue": 5 * time.Minute, "later": time.Hour}[job.ID]
		if late := time.UnixMilli(job.DueMs).Sub(began) - left; late < 0 || late > took+2*time.Second {
			t.Errorf("job %s is due %s after its time", job.ID, late)
		}
	}
	series := slices.DeleteFunc(s.pending("series"), func(job pendingJob) bool { return job.ID == "0" })
	number := func(job pendingJob) int { n, _ := strconv.Atoi(job.ID); return n }
	slices.SortFunc(series, func(a, b pendingJob) int { return number(a) - number(b) })
	isInOrder := slices.IsSortedFunc(series, func(a, b pendingJob) int { return int(a.DueMs - b.DueMs) })
	if len(jobs) != 2 || len(series) != 100 || !isInOrder {
		t.Errorf("the pending jobs are %v and %v", jobs, series)
	}
}

func TestABacklogOfLargeRowsTakesLittleMemory(t *testing.T) {
	s := newShop(t, "jobs")
	const count, bytesMax = 400, 128 << 20
	s.addMany("jobs", `format('{"value":"%s"}', repeat('<', (ARRAY[1000000, 300000, 300000, 400000])[n % 4 + 1]))`, count)
	f := s.spawn()
	f.awaitMetrics(map[string]float64{"forwarded_rows_total": count, "refused_rows": 0, "waiting_rows": 0})
	if peak, err := harness.Peak(f.Pid()); err != nil || peak > bytesMax {
		t.Errorf("200 MB of rows take %d MB: %v", peak>>20, err)
	}
}
