package appclients

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	queue   = "billing.mails"
	waitMax = time.Minute
	// shortLock is the lock of the scenarios that wait for its end.
	shortLock = 4 * time.Second
)

// stage has one subject and a server of its own.
type stage struct {
	subject
	t        *testing.T
	server   *harness.Server
	security *harness.Security // nil for an open server
	http     *http.Client
	url      string
	handlers *net.TCPListener
}

func newStage(t *testing.T, who subject, isSecure bool) *stage {
	return newStageWith(t, who, isSecure, harness.Options{})
}

func newStageWith(t *testing.T, who subject, isSecure bool, o harness.Options) *stage {
	s := &stage{subject: who, t: t, http: &http.Client{Timeout: waitMax}}
	if s.client != nil {
		s.client.Need(t)
	}
	o.Args = []string{"--group-share-min-record-lock-duration", "1s"}
	s.server = harness.Prepare(t, o)
	if isSecure {
		s.security = harness.NewSecurity(t)
		s.security.Secure(s.server)
		s.url, s.http.Transport = "https://"+s.server.HTTPAddr(), &http.Transport{TLSClientConfig: s.security.TLS()}
	} else {
		s.url = "http://" + s.server.HTTPAddr()
	}
	s.server.Up()
	var err error
	s.handlers, err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	s.must(err)
	t.Cleanup(func() { s.handlers.Close() })
	s.env = slices.Concat(s.env, []string{
		"DRIVER_URLS=" + s.url, "DRIVER_QUEUE=" + queue, "DRIVER_TIMEOUT=30",
		"DRIVER_HANDLER=" + s.handlers.Addr().String(), "XDG_CONFIG_HOME=" + t.TempDir(),
	})
	if !isSecure {
		s.env = append(s.env, "CHRONOS_BOOTSTRAP="+s.server.Addr())
	}
	return s
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stage) chronosCommand(args ...string) *exec.Cmd {
	binary, err := harness.Binary()
	s.must(err)
	cmd := exec.CommandContext(s.t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), s.env...)
	return cmd
}

// chronos runs a command whose arguments have no spaces.
func (s *stage) chronos(format string, args ...any) {
	s.t.Helper()
	cmd := s.chronosCommand(strings.Fields(fmt.Sprintf(format, args...))...)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// request sends a request as the administrator, and decodes the response unless into is nil.
func (s *stage) request(method, path, body string, into any) error {
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+"/v1/"+path, strings.NewReader(body))
	s.must(err)
	r.Header.Set("Content-Type", "application/json")
	if s.security != nil {
		r.SetBasicAuth(harness.Admin, harness.AdminPassword)
	}
	response, err := s.http.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, text)
	}
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (s *stage) post(path, format string, args ...any) {
	s.t.Helper()
	s.must(s.request(http.MethodPost, path, fmt.Sprintf(format, args...), nil))
}

// create makes a queue with one partition and three attempts, and adds jobs.
func (s *stage) create(lock time.Duration, keys ...string) {
	s.t.Helper()
	s.post("queues", `{"name": %q, "partitions": 1, "attempts": 3, "backoff": "10ms", "lock": %q}`, queue, lock)
	for _, key := range keys {
		s.add(key)
	}
}

// add gives a job its key as its ID too, so that it has a history.
func (s *stage) add(key string) {
	s.t.Helper()
	s.post("queues/"+queue+"/records", `{"key": %[1]q, "value": {"to": %[1]q}, "schedule": {"id": %[1]q}}`, key)
}

type received struct{ Key, Receipt string }

// compete polls as another worker, which must get this many jobs.
func (s *stage) compete(wait time.Duration, want int) []received {
	s.t.Helper()
	var polled struct{ Jobs []received }
	s.must(s.request(http.MethodPost, "queues/"+queue+"/receive", fmt.Sprintf(`{"max": 9, "wait": %q}`, wait), &polled))
	if len(polled.Jobs) != want {
		s.t.Fatalf("another worker got %+v, want %d jobs", polled.Jobs, want)
	}
	return polled.Jobs
}

// awaitJob waits until the history of an ID has one job in this state, and returns the reasons of its failed attempts.
func (s *stage) awaitJob(id, state string) (reasons []string) {
	s.t.Helper()
	type job struct {
		State    string
		Failures []struct{ Cause, Reason string }
	}
	s.must(harness.Eventually(waitMax, func() error {
		var history struct {
			Topics []struct{ Queues []struct{ Jobs []job } }
		}
		if err := s.request(http.MethodGet, "schedules/history?topic="+queue+"&id="+id, "", &history); err != nil {
			return err
		}
		var jobs []job
		for _, topic := range history.Topics {
			for _, q := range topic.Queues {
				jobs = append(jobs, q.Jobs...)
			}
		}
		if len(jobs) != 1 || jobs[0].State != state {
			return fmt.Errorf("%s has the jobs %+v, want one that is %s", id, jobs, state)
		}
		for _, failure := range jobs[0].Failures {
			reasons = append(reasons, failure.Cause+": "+failure.Reason)
		}
		return nil
	}))
	return reasons
}

// wantJob is awaitJob for a job that must have one failed attempt for each part of a reason.
func (s *stage) wantJob(id, state string, parts ...string) {
	s.t.Helper()
	if reasons := s.awaitJob(id, state); !slices.EqualFunc(reasons, parts, strings.Contains) {
		s.t.Fatalf("%s has failed for the reasons %q, want %q", id, reasons, parts)
	}
}
