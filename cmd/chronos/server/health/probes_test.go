package health

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/clock"
)

// get requests a health route and returns the status code and the body.
func get(t *testing.T, h *Probes, path string) (code int, body string) {
	t.Helper()
	mux := http.NewServeMux()
	h.Register(mux)
	w := httptest.NewRecorder()
	mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w.Code, strings.TrimSpace(w.Body.String())
}

func TestARecoveryIsAliveAndNotReady(t *testing.T) {
	const state = "recovering: partition 12 of 200"
	h := NewProbes()
	h.NotReady(state)
	for path, want := range map[string]struct {
		code int
		body string
	}{
		"/health":       {503, state},
		"/health/ready": {503, state},
		"/health/live":  {200, "OK"}, // otherwise a liveness probe would keep interrupting the recovery
		"/health/details": {
			200, `{"status":"unready","state":"` + state + `","conditions":[]}`,
		},
	} {
		if code, body := get(t, h, path); code != want.code || body != want.body {
			t.Errorf("%s: %d %q, want %d %q", path, code, body, want.code, want.body)
		}
	}
}

// testProbes is a Probes whose readings the test sets.
type testProbes struct {
	*Probes
	clock    *clock.Manual
	readings []condition.Reading
	log      *observer.ObservedLogs
}

func newTestProbes(t *testing.T) *testProbes {
	core, log := observer.New(zap.InfoLevel)
	h := &testProbes{Probes: NewProbes(), clock: clock.NewManual(time.Unix(1_700_000_000, 0)), log: log}
	w := StartWatcher(func() Stats { return Stats{Others: h.readings} }, h.clock, zap.New(core))
	t.Cleanup(w.Close)
	h.Ready(w)
	return h
}

func TestHealthListsActiveConditions(t *testing.T) {
	h := newTestProbes(t)
	defer func() {
		h.NotReady("draining")
		if code, body := get(t, h.Probes, "/health"); code != 503 || body != "draining" {
			t.Errorf("/health at the end: %d %q", code, body)
		}
	}()
	for _, path := range []string{"/health", "/health/ready", "/health/live"} {
		if code, body := get(t, h.Probes, path); code != 200 || body != "OK" {
			t.Errorf("%s of a healthy server: %d %q", path, code, body)
		}
	}
	h.readings = []condition.Reading{
		{Name: "slow", Level: condition.Near, Summary: "it is slow", Remedy: "wait"},
		{Name: "torn", Level: condition.Stuck, Summary: "it is torn", Remedy: "start it again"},
	}
	for _, want := range []struct {
		after                    time.Duration
		health, ready, live, log int
	}{
		{time.Second, 200, 200, 200, 2},
		{2 * time.Minute, 503, 200, 503, 3}, // only a restart helps
	} {
		h.clock.Advance(want.after)
		code, body := get(t, h.Probes, "/health")
		if code == 200 {
			body = strings.TrimPrefix(body, "OK\n")
		}
		if code != want.health || body != "degraded\ntorn: it is torn; start it again\nslow: it is slow; wait" {
			t.Errorf("after %v /health: %d %q", want.after, code, body)
		}
		if code, body := get(t, h.Probes, "/health/ready"); code != want.ready {
			t.Errorf("after %v /health/ready: %d %q", want.after, code, body)
		}
		if code, body := get(t, h.Probes, "/health/live"); code != want.live {
			t.Errorf("after %v /health/live: %d %q", want.after, code, body)
		}
		brief := httptest.NewRecorder()
		h.StatusOnly().ServeHTTP(brief, httptest.NewRequest("GET", "/health", nil))
		if text := map[int]string{200: "OK\ndegraded\n", 503: "unavailable\n"}[want.health]; brief.Body.String() != text {
			t.Errorf("after %v /health without reasons: %q, want %q", want.after, brief.Body, text)
		}
		if n := h.log.Len(); n != want.log {
			t.Errorf("after %v the log has %d lines: %v", want.after, n, h.log.All())
		}
	}
	_, body := get(t, h.Probes, "/health/details")
	var details Details
	if err := json.Unmarshal([]byte(body), &details); err != nil {
		t.Fatal(err)
	}
	first := details.Conditions[0]
	if details.Status != "degraded" || first.Name != "torn" || first.Level != condition.Stuck || first.Seconds != 120 {
		t.Errorf("/health/details: %s", body)
	}
}

// TestLiveSeesAServerThatIsStuck simulates a deadlock by holding the lock that every check takes.
func TestLiveSeesAServerThatIsStuck(t *testing.T) {
	h := newTestProbes(t)
	w := h.watcher.Load()
	w.check.Lock()
	defer w.check.Unlock()
	h.clock.Advance(stuckTimeout)
	if code, body := get(t, h.Probes, "/health/live"); code != 200 {
		t.Errorf("at the timeout: %d %q", code, body)
	}
	h.clock.Advance(time.Second)
	if code, body := get(t, h.Probes, "/health/live"); code != 503 || !strings.HasPrefix(body, "stuck") {
		t.Errorf("after the timeout: %d %q", code, body)
	}
}

func TestLogFieldsLeaveTheLogLevelAlone(t *testing.T) {
	h := newTestProbes(t)
	h.readings = []condition.Reading{{Name: "slow", Level: condition.Near, Summary: "it is slow"}}
	h.clock.Advance(time.Second)
	get(t, h.Probes, "/health")
	lines := h.log.All()
	if len(lines) != 1 {
		t.Fatalf("the log has %v, want one line", lines)
	}
	if fields := lines[0].ContextMap(); fields["severity"] != "near" || fields["level"] != nil {
		t.Errorf("the fields are %v", fields)
	}
}
