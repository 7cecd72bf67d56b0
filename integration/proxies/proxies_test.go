package proxies

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) { harness.Main(m) }

// proxy says how to run a program in the foreground, with all its files in the directory DIR.
type proxy struct {
	program, args string
	firstLine     string // of its block in the manual
	file          string // the main configuration, around that BLOCK
}

var proxies = []proxy{
	{
		"nginx", "-e stderr -p DIR -c DIR/config", "# /etc/nginx/conf.d/chronos.conf",
		`daemon off; master_process off; pid pid; events {}
		http {
			access_log off; client_body_temp_path body; proxy_temp_path proxy;
			fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
			BLOCK
		}`,
	},
	{
		"haproxy", "-db -f DIR/config", "# /etc/haproxy/haproxy.cfg",
		"global\nmaxconn 100\nBLOCK",
	},
}

// site is three brokers behind a proxy.
type site struct {
	*testing.T
	cluster *harness.Cluster
	addr    string
}

func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (p proxy) start(t *testing.T, flags ...string) site {
	binary, err := exec.LookPath(p.program)
	if err != nil {
		harness.Missing(t, "%v (Debian: apt-get install %s)", err, p.program)
	}
	s, dir := site{T: t, cluster: harness.StartSettledCluster(t, 3, flags...)}, t.TempDir()
	s.addr, err = harness.FreeAddr()
	s.must(err)
	addrs := []string{"10.0.0.9:8000", s.addr}
	for i, b := range s.cluster.Brokers {
		addrs = append(addrs, fmt.Sprintf("10.0.0.%d:8080", i+1), b.HTTPAddr())
	}
	block := harness.Snippet(t, "queues/http-workers.md", p.firstLine, addrs...)
	if strings.Count(block, "127.0.0.1:") != len(addrs)/2 || strings.Contains(block, "10.0.0.") {
		t.Fatalf("the manual has other addresses than this test:\n%s", block)
	}
	s.must(os.WriteFile(filepath.Join(dir, "config"), []byte(strings.Replace(p.file, "BLOCK", block, 1)), 0o600))
	process, err := harness.Launch{Binary: binary, Args: strings.Fields(strings.ReplaceAll(p.args, "DIR", dir))}.Spawn()
	s.must(err)
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", p.program, process.Logs())
		}
	})
	s.retry("schedules/preview", `{"in":"1h"}`)
	return s
}

// send posts to a path below /v1. Any status but 200 is an error.
func (s site) send(ctx context.Context, path, body string) ([]byte, error) {
	r, _ := http.NewRequestWithContext(ctx, "POST", "http://"+s.addr+"/v1/"+path, strings.NewReader(body))
	r.Host = "jobs.example.org"
	r.Header.Set("Authorization", "Bearer "+strings.Repeat("t", auth.TokenBytesMax)) // The brokers ignore it.
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", path, response.Status, text)
	}
	return text, err
}

func (s site) post(path, body string) []byte {
	s.Helper()
	text, err := s.send(s.Context(), path, body)
	s.must(err)
	return text
}

// retry repeats a request until it succeeds, as a worker does.
func (s site) retry(path, body string) {
	s.Helper()
	s.must(harness.Eventually(testenv.Patience, func() error {
		_, err := s.send(s.Context(), path, body)
		return err
	}))
}

// cycle enqueues six jobs, receives their first attempts, and returns their receipts as request bodies.
func (s site) cycle(value string) (receipts []string) {
	s.Helper()
	job := `{"value":"` + value + `"}`
	s.post("queues/jobs/records", `{"records":[`+strings.Repeat(job+",", 5)+job+`]}`)
	for len(receipts) < 6 {
		var r httpapi.Received
		s.must(json.Unmarshal(s.post("queues/jobs/receive", `{"max":6,"wait":"40s"}`), &r))
		if len(r.Jobs) == 0 {
			s.Fatalf("the worker has got only %d of 6 jobs", len(receipts))
		}
		for _, j := range r.Jobs {
			if receipts = append(receipts, `{"receipt":"`+j.Receipt+`"}`); j.Attempt != 1 || *j.Value != value {
				s.Fatalf("got attempt %d of the job %.20q", j.Attempt, *j.Value)
			}
		}
	}
	return receipts
}

// awaitPolls waits until each broker has a poll, or has none. It gives up before a poll ends by itself.
func (s site) awaitPolls(hasSome bool) {
	s.Helper()
	s.must(harness.Eventually(30*time.Second, func() error {
		for i, b := range s.cluster.Brokers {
			if used := b.Metrics()[`chronos_limit_used_ratio{limit="http_polls"}`]; used > 0 != hasSome {
				return fmt.Errorf("broker %d uses %v of its polls", i+1, used)
			}
		}
		return nil
	}))
}

func (s site) stopWorkersDuringPolls() {
	ctx, stop := context.WithCancel(s.Context())
	defer stop()
	var workers sync.WaitGroup
	for range s.cluster.Brokers {
		workers.Go(func() { _, _ = s.send(ctx, "queues/jobs/receive", `{"wait":"60s"}`) })
	}
	s.awaitPolls(true)
	stop()
	workers.Wait()
	s.awaitPolls(false)
}

func TestWorkersBehindAProxy(t *testing.T) {
	for _, p := range proxies {
		t.Run(p.program, func(t *testing.T) {
			harness.Parallel(t)
			s := p.start(t, "--http-proxies=127.0.0.1", "--http-allow-remote-writes", "--http-allow-remote-reads")
			s.post("queues", `{"name":"jobs","attempts":1,"lock":"10m"}`)
			s.stopWorkersDuringPolls()
			for _, receipt := range s.cycle(strings.Repeat("v", 600_000)) { // nearly the largest request
				s.post("queues/jobs/complete", receipt)
			}

			held := s.cycle("held")
			s.cluster.Broker(1).Kill()
			for _, receipt := range held {
				s.retry("queues/jobs/extend", receipt)
				s.post("queues/jobs/complete", receipt)
			}

			// The longest poll ends before the proxy's timeout, and no job has returned.
			if text := s.post("queues/jobs/receive", `{"wait":"60s"}`); !strings.Contains(string(text), `"jobs":[]`) {
				t.Errorf("an idle poll has got %.200s", text)
			}
		})
	}
}

func TestListedProxyDoesNotMakeItsClientsLocal(t *testing.T) {
	for _, p := range proxies {
		t.Run(p.program, func(t *testing.T) {
			s := p.start(t, "--http-proxies=127.0.0.1", "--http-allow-remote-reads")
			_, err := s.send(t.Context(), "queues", `{"name":"jobs"}`)
			if !strings.Contains(fmt.Sprint(err), "CHRONOS_HTTP_ALLOW_REMOTE_WRITES") {
				t.Errorf("a write has got %v", err)
			}
		})
	}
}
