package httpserver

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// secureOptions describes a server whose health and metrics name the topic "orders".
func secureOptions(s *apitest.Security) *Options {
	o := &Options{
		Health: health.NewProbes(), Metrics: prometheus.NewRegistry(), ConnectionsMax: 8, Logger: zap.NewNop(),
		API: http.NotFoundHandler(), Gate: httpauth.New(s.Options),
	}
	o.Health.NotReady("recovering: orders")
	o.Metrics.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "orders"}))
	return o
}

func TestRouteMatrix(t *testing.T) {
	matrix := map[string]struct {
		allowed, denied, anonymous int
		namesTopic                 bool
	}{
		"GET /{$}":            {200, 200, 200, false},
		"GET /console/":       {404, 404, 404, false},
		"GET /health":         {503, 503, 503, true},
		"GET /health/ready":   {503, 503, 503, true},
		"GET /health/serving": {503, 503, 503, true},
		"GET /health/synced":  {503, 503, 503, true},
		"GET /health/live":    {200, 200, 200, false},
		"GET /health/details": {200, 403, 401, true},
		"GET /metrics":        {200, 403, 401, true},
		"/v1/":                {404, 404, 404, false},
	}
	s := apitest.NewSecurity(t, authz.Enforce)
	scraper := apitest.Allow("ANONYMOUS", acl.Describe, acl.OfCluster())
	scraper.Host = "192.0.2.7"
	alice := apitest.Allow("alice", acl.Describe, acl.OfCluster())
	team, banned := alice, alice
	team.Principal, banned.Principal, banned.Permission = "Group:team", "Group:banned", acl.Deny
	s.SetACLs(scraper, alice, team, banned)
	secure, open := secureOptions(s), secureOptions(apitest.NewSecurity(t, authz.Off))
	for _, rt := range routes(secure) {
		if _, ok := matrix[rt.pattern]; !ok || rt.check == nil {
			t.Fatalf("%s needs a check, and a row in this test", rt.pattern)
		}
	}
	as := func(header string) http.Header { return http.Header{"Authorization": {header}} }
	browser := http.Header{"User-Agent": {"Mozilla/5.0 Gecko/20100101"}, "Accept-Language": {"en"}}
	for pattern, row := range matrix {
		for _, test := range []struct {
			name, from string
			o          *Options
			header     http.Header
			status     int
			namesTopic bool
		}{
			{"allowed", "127.0.0.1", secure, as(s.Header("alice")), row.allowed, row.namesTopic},
			{"denied", "127.0.0.1", secure, as(s.Header("bob")), row.denied, false},
			{"allowed group", "127.0.0.1", secure, as(s.Header("bob", "team")), row.allowed, row.namesTopic},
			{"denied group", "127.0.0.1", secure, as(s.Header("alice", "banned")), row.denied, false},
			{"anonymous", "127.0.0.1", secure, nil, row.anonymous, false},
			{"invalid credentials", "127.0.0.1", secure, as("Basic ?"), row.anonymous, false},
			{"scraper", "192.0.2.7", secure, nil, row.allowed, row.namesTopic},
			{"open, local program", "127.0.0.1", open, nil, row.allowed, row.namesTopic},
			{"open, a proxy's credentials", "192.0.2.7", open, as("Basic ?"), row.allowed, row.namesTopic},
			{"open, rebound", "127.0.0.1", open, browser, row.denied, false},
			{"open, rebound to a mapped port", "192.0.2.7", open, browser, row.denied, false},
		} {
			path := strings.TrimSuffix(strings.TrimPrefix(pattern, "GET "), "{$}")
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://unknown.example"+path, nil)
			r.RemoteAddr, r.Header = test.from+":1", test.header
			newMux(test.o).ServeHTTP(w, r)
			if w.Code != test.status || strings.Contains(w.Body.String(), "orders") != test.namesTopic {
				t.Errorf("%s, %s: got %d %q, want %d", pattern, test.name, w.Code, w.Body, test.status)
			}
		}
	}
}

// issue returns a certificate for loopback from a new authority.
func issue(t *testing.T) (*certs.Authority, tls.Certificate) {
	t.Helper()
	ca, err := certs.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(certs.Request{
		Usage: certs.Peer, Name: "robot", Hosts: []string{"127.0.0.1"}, Now: time.Now(), ValidFor: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	return ca, cert
}

func TestHTTPS(t *testing.T) {
	ca, own := issue(t)
	_, foreign := issue(t)
	s := apitest.NewSecurity(t, authz.Enforce)
	s.SetACLs(apitest.Allow("CN=robot", acl.Describe, acl.OfCluster()))
	o := secureOptions(s)
	o.TLS = &tls.Config{
		Certificates: []tls.Certificate{own}, ClientCAs: ca.Pool(), ClientAuth: tls.VerifyClientCertIfGiven,
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := Start(listener, *o)
	defer web.Close()
	scrape := func(want int, cert ...tls.Certificate) {
		t.Helper()
		client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: ca.Pool(), Certificates: cert}, DisableKeepAlives: true,
		}}
		got := 0
		response, err := client.Get("https://" + web.Addr().String() + "/metrics")
		if err == nil {
			defer response.Body.Close()
			got = response.StatusCode
			_, err = io.Copy(io.Discard, response.Body)
		}
		if got != want {
			t.Fatalf("got %d (%v), want %d", got, err, want)
		}
	}
	scrape(401)
	scrape(0, foreign)
	for web.connections.count() > 0 {
		runtime.Gosched() // The server logs the failure before it closes the connection.
	}
	if n := web.FailedHandshakes(); n != 1 {
		t.Errorf("%d failed handshakes were counted, want 1", n)
	}
	for range 2 * o.ConnectionsMax { // Stalled handshakes must not keep a client out.
		conn, err := net.Dial("tcp", web.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	scrape(200, own)
	if lines := s.CloseAudit(); !strings.Contains(lines, "verdict=login_failed cause=TLS handshake: tls: failed to") {
		t.Errorf("the audit log lacks the foreign certificate:\n%s", lines)
	}
}
