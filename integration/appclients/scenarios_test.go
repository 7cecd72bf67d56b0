package appclients

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var outage = flag.Duration("appclients.outage", 0, "how long a server stays away after its worker has stopped its job")

func TestMain(m *testing.M) { harness.Main(m, Remove) }

var scenarios = []struct {
	name          string
	play          func(*stage)
	onlyLibraries bool
	isSecure      bool
}{
	{name: "the handler decides the outcome", play: outcomes},
	{name: "a worker takes only jobs that it can start", play: freeSlots},
	{name: "a long job keeps its lock", play: longJob},
	{name: "a frozen worker stops the job that it has lost", play: frozenWorker},
	{name: "a cancellation stops its job", play: cancellation},
	{name: "a stopping worker finishes its job", play: stoppingWorker},
	{name: "a job outlasts a restart", play: restart},
	{name: "a worker outlasts an outage", play: serverAway},
	{name: "a worker waits for its queue", play: lateQueue},
	{name: "a restricted team works over TLS", play: team, isSecure: true},
	{name: "a job beyond the grace period is returned", play: graceOver, onlyLibraries: true},
	{name: "calls get past failing URLs, and take effect once", play: failingURLs, onlyLibraries: true},
	{name: "bad input gets one error", play: badInput, onlyLibraries: true, isSecure: true},
}

func TestScenarios(t *testing.T) {
	for _, scenario := range scenarios {
		for _, who := range subjects {
			if who.client == nil && scenario.onlyLibraries {
				continue
			}
			t.Run(who.name+"/"+scenario.name, func(t *testing.T) {
				harness.Parallel(t)
				scenario.play(newStage(t, who, scenario.isSecure))
			})
		}
	}
}

const reason = "the mailbox is full"

func outcomes(s *stage) {
	s.create(waitMax, "ann")
	s.work(1, waitMax)
	s.expect("ann", 1).end("fail")
	s.expect("ann", 2).end("defer")
	s.expect("ann", 2).end("complete")
	s.wantJob("ann", "completed", reason)
	s.add("bob")
	s.expect("bob", 1).end("final")
	s.wantJob("bob", "dead", reason)
}

func freeSlots(s *stage) {
	s.create(waitMax, "ann", "bob", "eve")
	s.work(2, waitMax)
	first, _ := s.next()
	s.next()
	s.compete(waitMax/2, 1)
	s.add("joe")
	first.end("complete")
	s.expect("joe", 1)
	s.wantJob(first.key, "completed")
}

func longJob(s *stage) {
	s.create(shortLock, "ann")
	s.work(1, waitMax)
	job := s.expect("ann", 1)
	s.compete(2*shortLock, 0)
	job.end("complete")
	s.wantJob("ann", "completed")
}

func frozenWorker(s *stage) {
	s.create(shortLock, "ann")
	w := s.work(1, waitMax)
	job := s.expect("ann", 1)
	w.signal(syscall.SIGSTOP)
	s.post("queues/"+queue+"/complete", `{"receipt": %q}`, s.compete(waitMax/2, 1)[0].Receipt)
	w.signal(syscall.SIGCONT)
	job.awaitStop()
	s.add("bob")
	s.expect("bob", 1).end("complete")
	s.wantJob("bob", "completed")
	s.wantJob("ann", "completed", "lock_expired")
}

func cancellation(s *stage) {
	s.create(shortLock, "ann")
	s.work(1, waitMax)
	job := s.expect("ann", 1)
	s.post("queues/"+queue+"/records", `{"schedule": {"cancel": "ann"}}`)
	job.awaitStop()
	s.awaitJob("ann", "dropped")
	s.add("bob")
	s.expect("bob", 1)
}

func stoppingWorker(s *stage) {
	s.create(shortLock, "ann")
	w := s.work(2, waitMax)
	job := s.expect("ann", 1)
	w.signal(syscall.SIGTERM)
	s.compete(shortLock+time.Second, 0) // The renewals go on.
	s.add("bob")
	job.end("complete")
	w.awaitExit()
	s.wantJob("ann", "completed")
	s.compete(waitMax/2, 1)
	s.wantJob("bob", "running")
}

func graceOver(s *stage) {
	s.create(waitMax, "ann")
	w := s.work(2, 100*time.Millisecond)
	job := s.expect("ann", 1)
	w.signal(syscall.SIGTERM)
	job.awaitStop()
	w.awaitExit()
	s.compete(time.Second, 1)
	s.wantJob("ann", "running")
}

func restart(s *stage) {
	s.create(waitMax, "ann")
	s.work(1, waitMax)
	job := s.expect("ann", 1)
	s.server.Stop()
	job.end("complete")
	s.server.Up()
	s.add("bob")
	s.expect("bob", 1)
	s.wantJob("ann", "completed")
}

func serverAway(s *stage) {
	s.create(shortLock, "ann")
	s.work(2, waitMax)
	job := s.expect("ann", 1)
	s.server.Kill()
	job.awaitStop()
	time.Sleep(*outage)
	s.server.Up()
	job, _ = s.next()
	job.end("complete")
	s.wantJob("ann", "completed")
}

func lateQueue(s *stage) {
	s.work(1, waitMax).awaitOutput(queue)
	s.create(waitMax, "ann")
	s.expect("ann", 1)
}

// joinTeam gives the subject the login of the team in docs/security/access.md.
func (s *stage) joinTeam() {
	file := filepath.Join(s.t.TempDir(), "password")
	const profile = "profile set %s --bootstrap %s --http %s --ca %s --user %[1]s --password-file %[5]s"
	s.chronos(profile, harness.Admin, s.server.Addr(), s.url, s.security.CAFile, s.security.PasswordFile)
	s.chronos("user create billing --save-password %s --profile admin", file)
	s.chronos("acl create billing all topic:billing.* topic:dlq.billing.* group:billing.* --profile admin")
	s.chronos(profile, "billing", s.server.Addr(), s.url, s.security.CAFile, file)
	password, err := os.ReadFile(file)
	s.must(err)
	s.env = append(s.env, "CHRONOS_PROFILE=billing", "DRIVER_CA="+s.security.CAFile, "DRIVER_USER=billing",
		"DRIVER_PASSWORD="+strings.TrimSpace(string(password)))
}

func team(s *stage) {
	s.joinTeam()
	if s.client == nil {
		s.create(waitMax)
	} else {
		s.call("", "declare", "5")
		s.call("", "add", "ann", "invoice-7", "1209600")
		s.call("", "cron", "digest", "0 9 29 2 *")
		s.call("scheduled", "get", "invoice-7")
		s.call("", "cancel", "invoice-7")
		s.call("cancelled", "get", "invoice-7")
		s.call("recurring", "get", "digest")
		s.call("", "add", "bob")
		s.call("1", "drain")
	}
	w := s.work(2, waitMax)
	s.add("eve")
	s.expect("eve", 1).end("fail")
	s.expect("eve", 2).end("complete")
	s.wantJob("eve", "completed", reason)
	w.signal(syscall.SIGTERM)
	w.awaitExit()
}

// failingURLs has a proxy without a server, one whose responses break off, and one that loses every other response.
func failingURLs(s *stage) {
	target, err := url.Parse(s.url)
	s.must(err)
	var requests atomic.Int32
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	var urls []string
	for _, handler := range []http.HandlerFunc{
		func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusBadGateway) },
		func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, `{"jobs": [`)
		},
		func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/receive") { // The loss of its response would cost an attempt.
				forward.ServeHTTP(w, r)
				return
			}
			if count := requests.Add(1); count%2 == 1 {
				forward.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
			forward.ServeHTTP(w, r)
		},
	} {
		proxy := httptest.NewServer(handler)
		s.t.Cleanup(proxy.Close)
		urls = append(urls, proxy.URL)
	}
	s.env = append(s.env, "DRIVER_URLS="+strings.Join(urls, ","))
	s.create(waitMax)
	s.call("", "add", "ann")
	w := s.work(1, waitMax)
	job := s.expect("ann", 1)
	s.compete(0, 0)
	w.signal(syscall.SIGTERM)
	job.end("complete")
	w.awaitExit()
	var state struct{ Lag int }
	s.must(s.request(http.MethodGet, "queues/"+queue, "", &state))
	if state.Lag != 0 || requests.Load() < 4 {
		s.t.Errorf("%d jobs are unfinished after %d requests", state.Lag, requests.Load())
	}
}

func badInput(s *stage) {
	s.joinTeam()
	s.create(waitMax)
	const secret = "a-wrong-password"
	add, work := []string{"add", "ann"}, []string{"work", "1", "1"}
	for _, c := range []struct {
		setting     string
		args        []string
		class, part string
	}{
		{"DRIVER_URLS=" + s.server.HTTPAddr(), add, "ConfigError", "http://"},
		{"DRIVER_URLS=http://" + s.server.HTTPAddr(), add, "ConfigError", "https"},
		{"DRIVER_URLS=" + s.url + "/v1", work, "ConfigError", "URL"},
		{"DRIVER_URLS=https://" + s.server.Addr(), add, "", "Kafka"},
		{"DRIVER_CA=" + harness.NewSecurity(s.t).CAFile, add, "ConfigError", "CA"},
		{"DRIVER_PASSWORD=" + secret, add, "AuthError", "password"},
		{"DRIVER_PASSWORD=" + secret, work, "AuthError", "password"},
		{"DRIVER_QUEUE=shipping.mails", add, "AuthError", "Write"},
		{"DRIVER_QUEUE=billing.missing", add, "NotFoundError", "create the queue"},
		{"DRIVER_QUEUE=billing.missing", []string{"drain"}, "NotFoundError", "create"},
		{"DRIVER_QUEUE=" + queue, []string{"cron", "digest", "0 9 *"}, "InvalidError", "five fields"},
	} {
		_, stderr, err := s.try([]string{c.setting, "DRIVER_TIMEOUT=5"}, c.args...)
		last := stderr[strings.LastIndex(stderr, "\n")+1:]
		isExplained := strings.HasPrefix(last, c.class) && strings.Contains(last, c.part)
		if err == nil || !isExplained || strings.Count(stderr, "\n") > 1 || strings.Contains(stderr, secret) {
			s.t.Errorf("%q with %s: %v; want a %s with %q, and at most one warning:\n%s",
				c.args, c.setting, err, c.class, c.part, stderr)
		}
	}
}
