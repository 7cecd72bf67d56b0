package integration

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestClockFarFromTheNewestTime simulates a reboot after which the clock is a month ahead of the
// last recorded time. The server must serve requests, but deliver no scheduled record until an
// operator accepts the clock.
func TestClockFarFromTheNewestTime(t *testing.T) {
	harness.Parallel(t)
	launch, addr, err := harness.ServeLaunch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	launch.AnyHealth = true
	start := func() *harness.Process {
		t.Helper()
		p, err := launch.Start()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	dataDir := launch.Args[2]
	p := start()
	topic := createTopic(t, addr, 1)
	if err := p.Stop(); err != nil {
		t.Fatal(err)
	}
	ageClock(t, filepath.Join(dataDir, "clock"), 30*24*time.Hour)

	start()
	ask := func(method, path string) string {
		t.Helper()
		request, err := http.NewRequestWithContext(testContext(t), method, "http://"+launch.HTTPAddr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %s %s, %v", method, path, resp.Status, body, err)
		}
		return string(body)
	}
	if body := ask("GET", "/health"); !strings.HasPrefix(body, "OK\ndegraded\nclock: deliveries are paused") {
		t.Errorf("/health says %q", body)
	}
	if body := ask("GET", "/v1/clock"); !strings.Contains(body, `"at_start":true`) {
		t.Errorf("/v1/clock says %s", body)
	}
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic))
	produceSync(t, cl, &kgo.Record{Value: []byte("delayed"), Headers: []kgo.RecordHeader{
		{Key: "chronos-schedule-delay", Value: []byte("1")},
	}})
	produceSync(t, cl, &kgo.Record{Value: []byte("plain")})
	if body := ask("POST", "/v1/clock/accept"); !strings.Contains(body, `"held":false`) {
		t.Errorf("after it was accepted: %s", body)
	}
	for i, record := range consume(t, addr, topic, 2) {
		if want := []string{"plain", "delayed"}[i]; string(record.Value) != want {
			t.Errorf("record %d is %q, want %q", i, record.Value, want)
		}
	}
	await(t, "/health to report OK again", func() (string, bool) {
		body := ask("GET", "/health")
		return body, body == "OK\n"
	})
}

// ageClock rewrites the server's clock state file so that its times are older and belong to an
// earlier boot of the machine.
func ageClock(t *testing.T, path string, by time.Duration) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := clock.DecodeRecord(data)
	if err != nil {
		t.Fatal(err)
	}
	r.Boot, r.ServerOffset, r.Trusted = "an earlier one", r.ServerOffset-by, r.Trusted-by
	if err := os.WriteFile(path, r.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
}
