package server

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func configWithFlags(t *testing.T, line string) config.Config {
	t.Helper()
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	if err := flags.Parse(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestMonitoringRevealsNoRecords(t *testing.T) {
	s := newServer(Options{Config: configWithFlags(t, "--kafka-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 --journal-size 64MiB "+
		"--metrics-addr 127.0.0.1:0 --http-allow-remote-writes --data-dir "+t.TempDir())})
	t.Cleanup(func() { _ = s.Close() })
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	const local, proxied, monitor = "local", "proxied", "monitor"
	for _, step := range []struct{ from, request, want string }{
		{proxied, `POST /v1/topics/pay/records {"value":"card"}`, "200 OK"},
		{local, `POST /v1/shares/q/reset {"topic":"pay","to":"earliest"}`, "200 OK"},
		{local, `POST /v1/groups/g/reset {"topic":"pay","to":"earliest"}`, "200 OK"},
		{local, "GET /v1/topics/pay/records", `"card"`},
		{proxied, "GET /v1/topics/pay/records", "--http-allow-remote-reads"},
		{proxied, "POST /v1/queues/q/receive", "403 Forbidden"},
		{proxied, "GET /health/live", "200 OK"},
		{proxied, "GET /v1/schedules", "403 Forbidden"},
		{proxied, "GET /v1/shares/q/jobs", "403 Forbidden"},
		{proxied, `POST /v1/schedules/cancel {"topic":"pay"}`, "403 Forbidden"},
		{proxied, "POST /v1/backup/cuts", "403 Forbidden"},
		{proxied, "GET /v1/shares/q", `"runnable":1`},
		{proxied, "GET /metrics", "chronos_pending_records"},
		{monitor, "GET /v1/shares/q", `"runnable":1`},
		{monitor, "GET /v1/groups/g", `"lag":1`},
		{monitor, "GET /metrics", "chronos_pending_records"},
		{monitor, "GET /health/live", "200 OK"},
		{monitor, "GET /", "another port"},
		{monitor, "GET /v1/topics/pay/records", "404 Not Found"},
		{monitor, "GET /v1/shares/q/jobs", "404 Not Found"},
		{monitor, `POST /v1/topics/pay/records {"value":"card"}`, "404 Not Found"},
		{monitor, `POST /v1/shares/q/pause`, "404 Not Found"},
	} {
		words, addr := append(strings.Fields(step.request), ""), s.web.Addr()
		if step.from == monitor {
			addr = s.monitoring.Addr()
		}
		r, _ := http.NewRequestWithContext(t.Context(), words[0], "http://"+addr.String()+words[1], strings.NewReader(words[2]))
		r.Header.Set("Content-Type", "application/json")
		if step.from == proxied {
			r.Header.Set("X-Forwarded-For", "192.0.2.7")
		}
		r.Close = true
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		_ = response.Body.Close()
		got := response.Status + string(body)
		if !strings.Contains(got, step.want) || step.from != local && strings.Contains(got, `"card"`) {
			t.Errorf("%s, %s: got %.300s, want %s", step.from, step.request, got, step.want)
		}
	}
}

// The test binds none of these addresses.
func TestRemoteReadsFollowTheKafkaListeners(t *testing.T) {
	const open = "--http-addr 0.0.0.0:1 "
	for line, want := range map[string]bool{
		"":                                false,
		open:                              false,
		"--http-allow-remote-writes":      false,
		"--http-allow-remote-reads":       true,
		open + "--kafka-addr 192.0.2.1:2": false,
		open + "--kafka-addr 0.0.0.0:2":   true,
		"--kafka-addr [::]:2":             true,
		"--listeners a=plaintext://:2":    true,
		"--listeners a=sasl_ssl://:2 --authorization off":  false,
		"--kafka-addr :2 --http-allow-remote-reads=No":     false,
		"--http-addr 192.0.2.1:1 --kafka-addr 192.0.2.1:2": true,
	} {
		c := configWithFlags(t, line)
		if got := c.AllowsRemoteReads(tcp(t, c.HTTPAddr)); got != want {
			t.Errorf("%s: got %v", line, got)
		}
	}
}

func TestHTTPNeedsALoginIfKafkaDoes(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []string{"off", "audit"} {
		s := newServer(Options{Config: configWithFlags(t, "--kafka-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 "+
			"--journal-size 64MiB --kafka-protocol sasl_plaintext --admin-password-file "+password+
			" --authorization "+mode+" --data-dir "+t.TempDir())})
		t.Cleanup(func() { _ = s.Close() })
		if err := s.open(t.Context()); err != nil {
			t.Fatal(err)
		}
		for request, want := range map[string]int{
			"GET /v1/topics ": 401, "GET /v1/topics wrong": 401, "GET /v1/topics secret": 200,
			"POST /v1/clock/accept ": 401, "GET /v1/groups/g ": 401, "GET /metrics ": 200,
			"GET /health/live ": 200, "GET /v1/session ": 200, "GET /v1/openapi.yaml ": 200, "POST /v1/session secret": 200,
		} {
			words := strings.Split(request, " ")
			r, _ := http.NewRequestWithContext(t.Context(), words[0], "http://"+s.web.Addr().String()+words[1], http.NoBody)
			r.Close = true
			if words[2] != "" {
				r.SetBasicAuth("admin", words[2])
			}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			if _ = response.Body.Close(); response.StatusCode != want {
				t.Errorf("%s, %s: got %s, want %d", mode, request, response.Status, want)
			}
		}
		// Only ACLs can give a remote user the password hashes in a backup.
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodDelete,
			"http://"+s.web.Addr().String()+httpapi.CutsPath+"/unknown", http.NoBody)
		r.Close, r.Header["X-Forwarded-For"] = true, []string{"192.0.2.1"}
		r.SetBasicAuth("admin", "secret")
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _ = response.Body.Close(); mode == "off" && response.StatusCode != http.StatusForbidden {
			t.Errorf("a remote backup without authorization gets %s", response.Status)
		}
	}
}
