package integration

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestShareWorkers(t *testing.T) {
	harness.Parallel(t)
	brokers := []*harness.Server{harness.Start(t, harness.Options{})}
	for name, test := range map[string]func(*testing.T, []*harness.Server){
		"work-slots": testWorkSlots, "work-failures": testWorkFailures, "work-suspended": testWorkSuspended,
		"push-statuses": testPushStatuses, "push-signal": testPushSignal, "push-outage": testPushOutage,
		"push-timeout": testPushTimeout, "push-ordering": testPushOrdering, "push-later": testPushRetryAfterDate,
		"push-deployment": testPushDeployment, "push-failing": testPushFailingJobs, "push-flags": testPushWithoutBrake,
		"work-defer": testWorkDefer,
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			test(t, brokers)
		})
	}
}

// startWorker starts a worker in a process group of its own, and returns its standard error.
func (d *shareOperator) startWorker(cmd *exec.Cmd) *bufio.Scanner {
	d.t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stderr, err := cmd.StderrPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return bufio.NewScanner(stderr)
}

// wantReasons checks the values of the dead letters, and the reason of each.
func (d *shareOperator) wantReasons(want map[string]string) {
	d.t.Helper()
	got := map[string]string{}
	for _, letter := range consume(d.t, d.brokers[0].Addr(), "dlq."+d.topic, len(want)) {
		for _, h := range letter.Headers {
			if h.Key == "__dlq.errors.reason" {
				got[string(letter.Value)] = string(h.Value)
			}
		}
	}
	if !maps.Equal(got, want) {
		d.t.Errorf("the dead letters are %q, want %q", got, want)
	}
}

func numberTexts(first, end int) (values []string) {
	for i := first; i < end; i++ {
		values = append(values, fmt.Sprint(i))
	}
	return values
}

func writeTestFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// testWorkSlots runs three jobs at once, which needs both topics. The worker must hold no fourth job,
// and must finish the three after a signal.
func testWorkSlots(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	second := d.topic + "-2"
	d.must("topic", "create", second)
	d.put("a", "b")
	headers := []kgo.RecordHeader{{Key: "tenant", Value: []byte("x")}}
	produceSync(t, d.client, &kgo.Record{Topic: second, Headers: headers}, &kgo.Record{Topic: second, Headers: headers})
	held, gate, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = held.Close(), gate.Close() }()
	cmd := d.command("share", "work", d.group, d.topic, second, "--concurrency", "3", "--", "sh", "-c",
		`echo "begun $CHRONOS_JOB_TOPIC [$CHRONOS_JOB_HEADER_TENANT]" >&2; cat <&3`)
	cmd.ExtraFiles = []*os.File{held}
	lines := d.startWorker(cmd)
	var begun []string
	for len(begun) < 3 && lines.Scan() {
		if strings.HasPrefix(lines.Text(), "begun") {
			begun = append(begun, lines.Text())
		}
	}
	if !slices.Contains(begun, "begun "+d.topic+" []") || !slices.Contains(begun, "begun "+second+" [x]") {
		t.Fatalf("the worker says %q", begun)
	}
	d.signal(cmd)
	d.awaitLine(lines, "stopping after the 3 running jobs")
	if _ = gate.Close(); lines.Scan() || cmd.Wait() != nil {
		t.Fatalf("the worker says %q, and ends with %v", lines.Text(), cmd.ProcessState)
	}
	d.metric("delivered_records_total{group=%q}", 3)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 3)
	d.wantFailure("there is no topic missing", "share", "work", d.group, d.topic, "missing", "--", "cat")
}

func testWorkFailures(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	const fails, rejects, dies = "echo attempt $CHRONOS_JOB_DELIVERY; exit 3", "echo größe >&2; exit 65", "kill -TERM $$"
	d.put(fails, rejects, dies)
	d.want("delivery 2: released (signal: terminated)", "share", "work", d.group, d.topic, "-n", "5",
		"--concurrency", "3", "--", "sh")
	// A child that survived the timeout would keep the worker's output open.
	const hangs = "sleep 600 & wait"
	d.put(hangs)
	d.want("delivery 2: released (timed out after 200ms)", "share", "work", d.group, d.topic, "-n", "2",
		"--timeout", "200ms", "--", "sh")
	d.wantReasons(map[string]string{
		fails: "exit status 3: attempt 2", rejects: "exit status 65: größe", dies: "signal: terminated",
		hangs: "timed out after 200ms",
	})
}

// testWorkSuspended checks that the output of a job does not depend on its worker.
func testWorkSuspended(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.put("a")
	cmd := d.command("share", "work", d.group, d.topic, "-n", "1", "--", "sh", "-c",
		"kill -STOP $PPID; seq 100000 >&2; echo all printed >&2")
	lines := d.startWorker(cmd)
	for lines.Scan() && lines.Text() != "all printed" {
	}
	if err := errors.Join(cmd.Process.Signal(syscall.SIGCONT), cmd.Wait()); err != nil {
		t.Fatal(err)
	}
}

// hook is a request that an endpoint has received.
type hook struct {
	http.Header
	body string
	at   time.Time
}

// hookLog is an endpoint that keeps its requests.
type hookLog struct {
	respond func(w http.ResponseWriter, r *http.Request, body string)
	mu      sync.Mutex
	hooks   []hook
}

func (l *hookLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // The worker has cancelled the request.
	}
	l.mu.Lock()
	l.hooks = append(l.hooks, hook{r.Header, string(body), time.Now()})
	l.mu.Unlock()
	l.respond(w, r, string(body))
}

func (l *hookLog) all() []hook {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.hooks)
}

func (l *hookLog) start(t *testing.T) (url string) {
	server := httptest.NewServer(l)
	t.Cleanup(server.Close)
	return server.URL
}

// testPushStatuses uses TLS, a header file and two secrets. Each job names the status that it gets.
func testPushStatuses(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, body string) {
		status, _ := strconv.Atoi(body)
		w.Header().Set("Location", "/elsewhere")
		if status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "1")
		}
		http.Error(w, "about "+body, status)
	}}
	server := httptest.NewTLSServer(endpoint)
	defer server.Close()
	keys, secrets := []string{strings.Repeat("new", 11), strings.Repeat("old", 8)}, "\xef\xbb\xbf"
	for _, key := range keys {
		secrets += "whsec_" + base64.StdEncoding.EncodeToString([]byte(key)) + "\r\n"
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	d.put("200", "422", "429", "307")
	d.must("share", "push", d.group, d.topic, "-n", "6", "--url", server.URL, "--content-type", "text/plain",
		"--secret-file", writeTestFile(t, secrets), "--ca-file", writeTestFile(t, string(ca)),
		"--header-file", writeTestFile(t, "Authorization: Bearer token\n"))
	byID := map[string][]hook{}
	for _, h := range endpoint.all() {
		id, signatures := h.Get("webhook-id"), []string{}
		for _, key := range keys {
			mac := hmac.New(sha256.New, []byte(key))
			fmt.Fprintf(mac, "%s.%s.%s", id, h.Get("webhook-timestamp"), h.body)
			signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
		}
		byID[id] = append(byID[id], h)
		if h.Get("webhook-signature") != strings.Join(signatures, " ") || h.Get("Authorization") != "Bearer token" ||
			h.Get("Content-Type") != "text/plain" || h.Get("Chronos-Job-Key") != h.body ||
			h.Get("Chronos-Job-Delivery") != fmt.Sprint(len(byID[id])) {
			t.Errorf("the endpoint has received %+v", h)
		}
		if wait := h.at.Sub(byID[id][0].at); h.body == "429" && len(byID[id]) == 2 && wait < time.Second {
			t.Errorf("the retry came after %v", wait)
		}
	}
	if len(byID) != 4 || len(endpoint.all()) != 6 {
		t.Errorf("the endpoint has received %v", byID)
	}
	d.wantReasons(map[string]string{
		"422": "HTTP 422 Unprocessable Entity: about 422", "429": "HTTP 429 Too Many Requests: about 429",
		"307": "HTTP 307 Temporary Redirect; redirects are not followed: about 307",
	})
}

// testPushRetryAfterDate checks that the list of jobs has the reason and the endpoint's time.
func testPushRetryAfterDate(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	began := time.Now().Truncate(time.Second) // The wait counts from the header Date, which has whole seconds.
	due := began.Add(time.Hour)
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, _ string) {
		w.Header().Set("Retry-After", due.UTC().Format(http.TimeFormat))
		http.Error(w, "maintenance", http.StatusServiceUnavailable)
	}}
	d.put("a")
	d.must("share", "push", d.group, d.topic, "-n", "1", "--url", endpoint.start(t))
	var job struct {
		State, Failure string
		NextAttemptMs  int64 `json:"next_attempt_ms"`
	}
	out := d.must("share", "jobs", d.group, "-o", "json")
	err := json.Unmarshal([]byte(out), &job)
	if late := time.UnixMilli(job.NextAttemptMs).Sub(due); err != nil || late < 0 || late > time.Since(began) ||
		job.State != "waiting" || job.Failure != "HTTP 503 Service Unavailable: maintenance" {
		t.Errorf("the job is due at %v, but is listed as %s (%v)", due, out, err)
	}
}

func testPushTimeout(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	endpoint := &hookLog{respond: func(_ http.ResponseWriter, r *http.Request, _ string) { <-r.Context().Done() }}
	d.put("hangs")
	d.want("delivery 2: released (timed out after 100ms)", "share", "push", d.group, d.topic, "-n", "2",
		"--url", endpoint.start(t), "--timeout", "100ms")
	d.wantReasons(map[string]string{"hangs": "timed out after 100ms"})
}

// testPushOrdering has more slots than keys, and fails some first attempts.
func testPushOrdering(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "chronos.share.key.ordering.enable=true")
	const keys, perKey = 6, 20
	var records []*kgo.Record
	for i := range keys * perKey {
		records = append(records, &kgo.Record{
			Topic: d.topic, Partition: int32(i % 3), Key: fmt.Append(nil, i%keys), Value: fmt.Append(nil, i/keys),
		})
	}
	produceSync(t, d.client, records...)
	endpoint := &hookLog{respond: func(w http.ResponseWriter, r *http.Request, body string) {
		if body == "7" && r.Header.Get("Chronos-Job-Delivery") == "1" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}}
	d.must("share", "push", d.group, d.topic, "-n", fmt.Sprint(keys*(perKey+1)), "--url", endpoint.start(t))
	got := map[string][]string{}
	for _, h := range endpoint.all() {
		got[h.Get("Chronos-Job-Key")] = append(got[h.Get("Chronos-Job-Key")], h.body)
	}
	for _, key := range numberTexts(0, keys) {
		if !slices.Equal(got[key], append(numberTexts(0, 8), numberTexts(7, perKey)...)) {
			t.Errorf("key %s has the jobs %q", key, got[key])
		}
	}
}

func testPushSignal(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	arrived, gate := make(chan struct{}, 5), make(chan struct{})
	endpoint := &hookLog{respond: func(_ http.ResponseWriter, r *http.Request, _ string) {
		arrived <- struct{}{}
		select {
		case <-gate:
		case <-r.Context().Done():
		}
	}}
	d.put("a", "b", "c", "d", "e")
	cmd := d.command("share", "push", d.group, d.topic, "--url", endpoint.start(t), "--concurrency", "4")
	lines := d.startWorker(cmd)
	d.eventually(func() error {
		if len(arrived) < 4 {
			return fmt.Errorf("%d requests have arrived", len(arrived))
		}
		return nil
	})
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	d.awaitLine(lines, "stopping after the 4 running jobs")
	close(gate)
	if lines.Scan() || cmd.Wait() != nil {
		t.Fatalf("the worker says %q, and ends with %v", lines.Text(), cmd.ProcessState)
	}
	d.metric("delivered_records_total{group=%q}", 4)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 4)
	d.want("Empty, 0 members", "share", "describe", d.group)
}

// testPushOutage closes every connection until the worker has paused twice. The group has no backoff,
// so a worker at full speed would dead-letter all jobs in that time.
func testPushOutage(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=10")
	isUp := make(chan struct{})
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, _ string) {
		select {
		case <-isUp:
		default:
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.Close()
			}
		}
	}}
	const jobs = 100
	d.put(numberTexts(0, jobs)...)
	lines := d.startWorker(d.command("share", "push", d.group, d.topic, "--url", endpoint.start(t), "--concurrency", "4"))
	d.awaitLine(lines, "pausing for 1s")
	close(isUp)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, jobs)
	if failed := len(endpoint.all()) - jobs; failed > 12 {
		t.Errorf("the outage has cost %d attempts", failed)
	}
}

// TestShareWorkersOutliveALeader kills one of three brokers while both kinds of worker hold a job from
// each partition. The workers must finish every job, and must repeat only jobs that they held.
func TestShareWorkersOutliveALeader(t *testing.T) {
	harness.Parallel(t)
	const jobs, concurrency = 150, 6
	c := harness.StartSettledCluster(t, 3, allowLongLocks)
	d := newShareOperator(t, c.Brokers, longLock)
	c.AwaitPreferred()
	shell := *d
	shell.group += "-shell"
	shell.configure(longLock, "share.auto.offset.reset=earliest")
	d.put(numberTexts(0, jobs/2)...)
	// The job at offset 10 of each partition waits at a gate.
	held, gate, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = held.Close(), gate.Close() }()
	opened := make(chan struct{})
	endpoint := &hookLog{respond: func(_ http.ResponseWriter, r *http.Request, _ string) {
		if r.Header.Get("Chronos-Job-Offset") == "10" {
			select {
			case <-opened:
			case <-r.Context().Done():
			}
		}
	}}
	var printed strings.Builder
	slots := fmt.Sprint("--concurrency=", concurrency)
	push := d.command("share", "push", d.group, d.topic, slots, "--url", endpoint.start(t))
	work := d.command("share", "work", shell.group, d.topic, slots, "--", "sh", "-c",
		`echo "$(cat)"; [ $CHRONOS_JOB_OFFSET != 10 ] || cat <&3`)
	work.ExtraFiles, work.Stdout = []*os.File{held}, &printed
	logs := []*bufio.Scanner{d.startWorker(push), d.startWorker(work)}
	victim := c.Broker(c.Leader(d.topic, 0))
	for _, o := range []*shareOperator{d, &shell} {
		o.metric(`acknowledged_records_total{group=%q,how="accepted"}`, jobs/2-3)
		o.metric("in_flight_records{group=%q}", 3)
	}
	victim.Kill()
	d.brokers = slices.DeleteFunc(slices.Clone(c.Brokers), func(b *harness.Server) bool { return b == victim })
	for _, lines := range logs {
		d.awaitLine(lines, "killed and not accepted, because the lock is lost")
	}
	d.client = newClient(t, d.brokers[0].Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	d.put(numberTexts(jobs/2, jobs)...)
	close(opened)
	_ = gate.Close()
	for group, cmd := range map[string]*exec.Cmd{d.group: push, shell.group: work} {
		err := harness.Eventually(testenv.Patience, func() error {
			out, err := d.command("share", "describe", group, "-o", "json").CombinedOutput()
			if strings.Count(string(out), fmt.Sprintf(`"end":%d,"lag":0`, jobs/3)) != 3 {
				return errors.Join(err, fmt.Errorf("jobs are left: %s", out))
			}
			return nil
		})
		if err := errors.Join(err, cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
			t.Fatal(err)
		}
	}
	var posted []string
	for _, h := range endpoint.all() {
		posted = append(posted, h.body)
	}
	for _, runs := range [][]string{posted, strings.Fields(printed.String())} {
		if distinct := len(slices.Compact(slices.Sorted(slices.Values(runs)))); distinct != jobs ||
			len(runs) > jobs+concurrency {
			t.Errorf("%d of %d jobs have run, in %d runs", distinct, jobs, len(runs))
		}
	}
}
