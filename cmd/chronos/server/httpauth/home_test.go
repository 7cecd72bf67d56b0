package httpauth_test

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// brokers holds the gates of the brokers 1 to 3. The fixture's gate is the one chosen with at.
type brokers struct {
	*fixture
	gates map[int32]*httpauth.Gate
}

func newBrokers(f *fixture) *brokers {
	b := &brokers{f, map[int32]*httpauth.Gate{}}
	for node := range int32(3) {
		b.restart(node + 1)
	}
	return b
}

func (b *brokers) restart(node int32) {
	b.Node = node
	b.gates[node] = httpauth.New(b.Options)
	b.gates[node].Link(func(node int32) *httpauth.Gate { return b.gates[node] })
}

func (b *brokers) at(node int32) *fixture {
	b.gate = b.gates[node]
	return b.fixture
}

func (b *brokers) expectEverywhere(name, cookie, want string) {
	b.t.Helper()
	for node := range b.gates {
		b.at(node).expect(name, from(local, cookie), want)
	}
}

func TestASessionBeginsAndEndsAtEveryBroker(t *testing.T) {
	b := newBrokers(newFixture(t))
	for name, end := range map[string]func(cookie string){
		"logout": func(cookie string) {
			if refusal := b.gates[2].LogOut(httptest.NewRecorder(), from(local, cookie)); refusal != nil {
				t.Error(refusal)
			}
		},
		"another login": func(cookie string) { b.at(3).logIn("admin", from(local, cookie)) },
		"changed password": func(string) {
			b.AdminPassword = "another long password"
			b.Authenticator.Reload()
		},
		"expiry":  func(string) { b.clock.Advance(8 * time.Hour) },
		"restart": func(string) { b.restart(1) },
	} {
		cookie, _ := b.at(1).logIn("admin", from(local))
		b.expectEverywhere("before "+name, cookie, "User:admin")
		end(cookie)
		b.expectEverywhere("after "+name, cookie, acl.Anonymous)
	}
}

func TestTheCookieWithoutAClusterIDStillWorks(t *testing.T) {
	b := newBrokers(newFixture(t))
	for _, g := range b.gates {
		g.UseClusterID("c")
	}
	cookie, _ := b.at(1).logIn("admin", from(local))
	b.expectEverywhere("alone", cookie, "User:admin")
	_ = b.gates[1].LogOut(httptest.NewRecorder(), from(local, cookie))
	b.expectEverywhere("after a logout", cookie, acl.Anonymous)
}

func TestAUserCanLogInAgainWhileTheHomeIsDown(t *testing.T) {
	b := newBrokers(newFixture(t))
	cookie, _ := b.at(1).logIn("admin", from(local))
	for _, other := range []string{"=2.", "=9.", "=-1.", "=x.", "="} {
		b.expectEverywhere("cookie with "+other, strings.Replace(cookie, "=1.", other, 1), acl.Anonymous)
	}
	delete(b.gates, 1)
	b.expectEverywhere("without the home", cookie, acl.Anonymous)
	w := httptest.NewRecorder()
	refusal := b.gates[2].LogOut(w, from(local, cookie))
	if refusal == nil || refusal.Status != 503 || !strings.Contains(w.Header().Get("Set-Cookie"), "Max-Age=0") {
		t.Errorf("a logout that has not reached the home must say so, and delete the cookie: %v %v", refusal, w.Header())
	}
	cookie, _ = b.at(2).logIn("admin", from(local, cookie))
	b.expectEverywhere("the new session", cookie, "User:admin")
}

func TestBehindAProxyWithItsOwnLogin(t *testing.T) {
	f := newFixture(t)
	const own = httpauth.AuthorizationHeader + ": "
	foreign, token := "Authorization: "+apitest.Basic("admin", "of the proxy"), "Authorization: "+f.Header("alice")
	cookie, _ := f.logIn("admin", from(local))
	f.expect("the console's first request", from(local, foreign, own+"inherit"), "401")
	f.expect("its next request", from(local, foreign, own+"none"), acl.Anonymous)
	f.expect("its login", from(local, foreign, own+f.Header("admin")), "User:admin")
	f.expect("its session", from(local, foreign, own+"none", cookie), "User:admin")
	f.expect("after a reload", from(local, foreign, own+"inherit", cookie), "User:admin")
	f.expect("a proxy that adds a valid token", from(local, token, own+"inherit"), "User:alice")
	f.expect("a program with a header and a cookie", from(local, token, cookie), "User:alice")
	f.expect("without TLS", from(remote, own+f.Header("admin")), "403")
}

func TestLoginsAreAuditedWithTheirMechanism(t *testing.T) {
	f := newFixture(t)
	cookie, _ := f.logIn("admin", from(local))
	for range 100 {
		for _, header := range []string{cookie, "Authorization: " + f.Header("admin"), "Accept: */*"} {
			f.gate.Identify(from(local, header))
		}
	}
	f.expect("token", from(local, "Authorization: "+f.Header("alice")), "User:alice")
	lines := f.CloseAudit()
	for text, want := range map[string]int{
		"User:admin address=127.0.0.1 verdict=login mechanism=Basic":   2, // the first, and the count
		"User:admin address=127.0.0.1 verdict=login mechanism=session": 2,
		"User:alice address=127.0.0.1 verdict=login mechanism=Bearer":  1,
		"\n": 5,
	} {
		if got := strings.Count(lines, text); got != want {
			t.Errorf("%d lines have %q, want %d:\n%s", got, text, want, lines)
		}
	}
}

func TestHSTS(t *testing.T) {
	o := newFixture(t).Options
	const forwarded = "X-Forwarded-Proto: https"
	for _, test := range []struct {
		age        time.Duration
		r          *http.Request
		isTLS      bool
		host, want string
	}{
		{time.Hour, from(remote), true, "kafka1.example:8080", "max-age=3600"},
		{time.Hour, from(proxy, forwarded), false, "kafka1.example", "max-age=3600"},
		{time.Hour, from(remote, forwarded), false, "kafka1.example", ""},
		{time.Hour, from(local), true, "localhost:8080", ""},
		{0, from(remote), true, "kafka1.example", ""},
	} {
		o.HSTS, test.r.Host = test.age, test.host
		if test.isTLS {
			test.r.TLS = &tls.ConnectionState{}
		}
		w := httptest.NewRecorder()
		httpauth.New(o).WithHSTS(http.NotFoundHandler()).ServeHTTP(w, test.r)
		if got := w.Header().Get("Strict-Transport-Security"); got != test.want {
			t.Errorf("%v for %s from %s: got %q, want %q", test.age, test.host, test.r.RemoteAddr, got, test.want)
		}
	}
}
