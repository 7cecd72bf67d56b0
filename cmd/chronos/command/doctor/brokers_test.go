package doctor

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestDoctorSpeaksForAllBrokers(t *testing.T) {
	const disk = `"disk":{"total_bytes":104857600,"free_bytes":5242880}`
	for name, c := range map[string]struct {
		overview  string
		isHealthy bool
		want      []string
	}{
		"healthy": {`{"health":{"conditions":[]}}`, true, []string{"3       100 MiB  5.0 MiB  95%   none", "all is well"}},
		"another disk": {
			`{"health":{"conditions":[{"name":"disk_space","broker":3,"level":"near","what":"the disk is nearly full"}]}}`, false,
			[]string{"95%   disk_space (near)", "near: disk_space: on broker 3, the disk is nearly full"},
		},
		"a silent broker": {`{"unreachable":[3]}`, false, []string{"does not respond", "no response from broker 3"}},
		"an outdated view of the cluster": {
			`{"health":{"conditions":[{"name":"brokers","level":"near"}]}}`, true, []string{"all is well"},
		},
		"a share group elsewhere": {
			`{"health":{"conditions":[{"name":"share_dead_letters","level":"failing"}]}}`, false,
			[]string{"failing: share_dead_letters"},
		},
		"a slow disk that only other brokers know of": {
			`{"health":{"conditions":[{"name":"slow_disks","level":"near"}]}}`, false, []string{"near: slow_disks"},
		},
		"no overview": {"", true, []string{"note: only one broker was checked"}},
	} {
		responses := map[string]string{
			"/health/details": `{"status":"ok","state":"serving","conditions":[]}`,
			"/v1/cluster":     `{"cluster":true,"asked":1}`,
			"/v1/brokers":     `{"brokers":[{"node":1,"state":"up"},{"node":3,"state":"up",` + disk + `}]}`,
			"/v1/overview":    c.overview,
		}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if responses[r.URL.Path] == "" {
				http.NotFound(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(responses[r.URL.Path]))
		}))
		s := commandtest.New(t)
		err := s.Run(New(s.Clock), "--http", strings.TrimPrefix(server.URL, "http://"))
		server.Close()
		if (err == nil) != c.isHealthy || err != nil && !errors.Is(err, errUnhealthy) {
			t.Errorf("%s: %v", name, err)
		}
		for _, want := range c.want {
			if !strings.Contains(s.Text.String(), want) {
				t.Errorf("%s: no %q in:\n%s", name, want, &s.Text)
			}
		}
	}
}

func TestAnUnansweredCheckIsNotHealthy(t *testing.T) {
	for _, lost := range []string{"/v1/cluster", "/v1/brokers", "/v1/overview"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == lost {
				w.Header().Set("Content-Length", "1000") // The response breaks off.
			}
			_, _ = w.Write([]byte(`{"status":"ok","cluster":true,"asked":1}`))
		}))
		s := commandtest.New(t)
		err := s.Run(New(s.Clock), "--http", strings.TrimPrefix(server.URL, "http://"))
		server.Close()
		text := s.Text.String()
		if err == nil || strings.Contains(text, "all is well") || !strings.Contains(text, "only one broker") {
			t.Errorf("without %s: %v\n%s", lost, err, text)
		}
	}
}

func TestDoctorGivesUpOnASilentBroker(t *testing.T) {
	for _, silent := range []string{"/health/details", "/v1/cluster", "/v1/overview"} {
		patience, cancel := context.WithTimeout(t.Context(), responseTimeout)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == silent {
				select {
				case <-r.Context().Done():
					return
				case <-patience.Done():
				}
			}
			_, _ = w.Write([]byte(`{"status":"ok","cluster":true,"asked":1}`))
		}))
		s := commandtest.New(t)
		err := s.Run(newWithin(s.Clock, 200*time.Millisecond), "--http", strings.TrimPrefix(server.URL, "http://"))
		if err == nil || strings.Contains(s.Text.String(), "all is well") {
			t.Errorf("the command waits for %s: %v\n%s", silent, err, &s.Text)
		}
		cancel()
		server.Close()
	}
}
