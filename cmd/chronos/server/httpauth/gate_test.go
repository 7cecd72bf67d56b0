package httpauth_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// The requests of these tests are only values, and are never sent.
const local, remote, proxy = "127.0.0.1:1", "192.0.2.7:1", "198.51.100.1:1"

type fixture struct {
	*apitest.Security
	t     *testing.T
	gate  *httpauth.Gate
	clock *clock.Manual
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Security: apitest.NewSecurity(t, authz.Enforce), t: t, clock: clock.NewManual(time.Now())}
	f.Proxies, f.Clock = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}, f.clock
	f.gate = httpauth.New(f.Options)
	return f
}

// from builds a request. Each header is written as "Name: value".
func from(addr string, headers ...string) *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr = addr
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	return r
}

// expect checks the principal of a request, or the status of its refusal.
func (f *fixture) expect(name string, r *http.Request, want string) {
	f.t.Helper()
	c, refusal := f.gate.Identify(r)
	got := c.Principal
	if refusal != nil && c.IsAnonymous() {
		got = strconv.Itoa(refusal.Status)
	}
	if got != want {
		f.t.Errorf("%s: got %s (%v), want %s", name, got, refusal, want)
	}
}

func TestCredentials(t *testing.T) {
	f := newFixture(t)
	ca, err := certs.NewAuthority("robot", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	chain, err := certs.ParseCertificates(ca.Cert)
	if err != nil {
		t.Fatal(err)
	}
	verified := &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{chain}}
	admin, token := f.Header("admin"), f.Header("alice")
	for _, test := range []struct {
		name, addr, header string
		tls                *tls.ConnectionState
		want               string
	}{
		{"nothing", local, "", nil, acl.Anonymous},
		{"password over loopback", local, admin, nil, "User:admin"},
		{"password from a proxy", proxy, admin, nil, "User:admin"},
		{"password with TLS", remote, admin, &tls.ConnectionState{}, "User:admin"},
		{"password without TLS", remote, admin, nil, "403"},
		{"token", local, strings.Replace(token, "Bearer", "bearer", 1), nil, "User:alice"},
		{"token without TLS", remote, token, nil, "403"},
		{"invalid token", local, "Bearer secret", nil, "401"},
		{"no scheme", local, "secret", nil, "401"},
		{"stored user during the start", local, apitest.Basic("bob", "secret"), nil, "503"},
		{"certificate", remote, "", verified, "User:CN=robot"},
		{"unverified certificate", remote, "", &tls.ConnectionState{PeerCertificates: chain}, acl.Anonymous},
		{"certificate of a proxy", proxy, "", verified, acl.Anonymous},
		{"certificate and token", remote, token, verified, "User:alice"},
		{"certificate and wrong password", remote, apitest.Basic("admin", "secret"), verified, "401"},
	} {
		r := from(test.addr, "Authorization: "+test.header, "X-Forwarded-Proto: https", "X-Forwarded-User: admin")
		r.TLS = test.tls
		f.expect(test.name, r, test.want)
	}
	lines := f.CloseAudit()
	if !strings.Contains(lines, "principal=User:admin address=192.0.2.7 verdict=login_failed") ||
		strings.Contains(lines, "secret") {
		t.Errorf("the audit log lacks a failed login, or has a secret:\n%s", lines)
	}
}

func TestOnlyTrustedProxiesNameTheClient(t *testing.T) {
	f := newFixture(t)
	const header = "X-Forwarded-For: "
	for _, test := range []struct {
		request *http.Request
		want    string
	}{
		{from(remote, header+"127.0.0.1"), "192.0.2.7"},
		{from(local, header+"192.0.2.7"), "127.0.0.1"},
		{from(proxy), "198.51.100.1"},
		{from(proxy, header+"forged, 127.0.0.1, 192.0.2.7"), "192.0.2.7"},
		{from(proxy, header+"127.0.0.1", header+"192.0.2.7:4711, 198.51.100.2"), "192.0.2.7"},
		{from("[::ffff:198.51.100.1]:1", header+"2001:db8::1"), "2001:db8::1"},
	} {
		if c, refusal := f.gate.Identify(test.request); refusal != nil || c.Addr.String() != test.want {
			t.Errorf("%s %v: got %s (%v), want %s", test.request.RemoteAddr, test.request.Header, c.Addr, refusal, test.want)
		}
	}
	f.expect("no address", from(proxy, header+"127.0.0.1, unknown"), "403")
}

// logIn returns the Cookie header of a new session, and the cookie's attributes.
func (f *fixture) logIn(user string, r *http.Request) (header, attributes string) {
	f.t.Helper()
	r.Header.Set("Authorization", f.Header(user))
	c, _ := f.gate.Identify(r)
	w := httptest.NewRecorder()
	if refusal := f.gate.LogIn(w, r, c); refusal != nil {
		f.t.Fatal(refusal)
	}
	header, attributes, _ = strings.Cut(w.Header().Get("Set-Cookie"), "; ")
	return "Cookie: " + header, attributes
}

func TestSessionCookie(t *testing.T) {
	f := newFixture(t)
	for addr, secure := range map[string]string{local: "", proxy: "Secure; "} {
		want := fmt.Sprintf("Max-Age=28800; HttpOnly; %sSameSite=Strict", secure)
		if _, got := f.logIn("admin", from(addr, "X-Forwarded-Proto: https")); got != want {
			t.Errorf("from %s: got %s, want %s", addr, got, want)
		}
	}
	cookie, _ := f.logIn("admin", from(local))
	f.expect("without TLS", from(remote, cookie), "403")
	f.expect("unknown cookie", from(local, cookie+"A"), acl.Anonymous)
	write := from(local, cookie)
	write.Method = "POST"
	f.expect("write without the header", write, "403")
	write.Header.Set(httpauth.SessionHeader, "1")
	f.expect("write", write, "User:admin")
}

func TestSessionsEnd(t *testing.T) {
	f := newFixture(t)
	first, _ := f.logIn("admin", from(local))
	alice, _ := f.logIn("alice", from(local))
	var admin string
	for range 5000 { // more than the limit for all users
		admin, _ = f.logIn("admin", from(local))
	}
	f.expect("evicted", from(local, first), acl.Anonymous)
	f.expect("another user's", from(local, alice), "User:alice")
	f.clock.Advance(8*time.Hour - time.Second)
	f.expect("expired token", from(local, alice), acl.Anonymous)
	f.expect("in the last second", from(local, admin), "User:admin")
	f.clock.Advance(time.Second)
	f.expect("after eight hours", from(local, admin), acl.Anonymous)

	admin, _ = f.logIn("admin", from(local))
	f.AdminPassword = "another long password"
	f.Authenticator.Reload()
	f.expect("changed password", from(local, admin), acl.Anonymous)
}

func TestCheckHost(t *testing.T) {
	const (
		chrome   = "User-Agent: Mozilla/5.0 (X11) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0 Safari/537.36"
		language = "Accept-Language: en"
	)
	gate := httpauth.New(httpauth.Options{Hosts: []string{"kafka1.example:9092", ""}})
	check := func(host string, want bool, headers ...string) {
		t.Helper()
		r := from(remote, headers...)
		r.Host = host
		c, _ := gate.Identify(r)
		if got := gate.CheckHost(r, c) == nil; got != want {
			t.Errorf("host %s with %q: allowed is %v, want %v", host, headers, got, want)
		}
	}
	for _, host := range []string{
		"localhost:8080", "192.0.2.1", "[::1]:8080", "chronos", "Kafka1.example.:8080", "a.b.svc.cluster.local",
	} {
		check(host, true, chrome, language)
	}
	for _, host := range []string{"evil.example:8080", "evil.example.", "a.local.example", "x.kafka1.example"} {
		check(host, false, chrome, language)
		check(host, false, chrome, "Accept-Language: ", "X-Forwarded-Proto: https")
		check(host, false, "User-Agent: set by the page", language, "Priority: u=4")
		check(host, true, chrome, language, "Sec-Fetch-Site: none") // HTTPS to a proxy
		check(host, true, chrome)                                   // a monitor that borrows a browser's name
		check(host, true, "User-Agent: Prometheus/3.5.0")
		check(host, true, "User-Agent: Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.5.0")
		check(host, true, "User-Agent: node", "Accept-Language: *", "Sec-Fetch-Mode: cors")
	}
}
