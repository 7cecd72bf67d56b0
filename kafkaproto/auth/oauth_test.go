package auth_test

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

func (f *fixture) tokenErr(token string) error { return errorOf(f.Token(f.Context(), addr, token)) }

func TestTokens(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	o := issuer.OAuth()
	o.PrincipalClaim = "azp"
	f, expires := newFixture(t, auth.Options{OAuth: o}), time.Now().Add(time.Hour).Unix()
	with := func(claim string, value any) string {
		claims := map[string]any{"iss": o.Issuer, "aud": []string{"x", o.Audience}, "azp": "app", "exp": expires}
		claims[claim] = value
		maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
		return issuer.Sign(claims)
	}
	good := with("sub", "ignored")
	id, err := f.login(oauth.Auth{Zid: "app", Token: good, Extensions: map[string]string{"a": "b"}}.AsMechanism())
	if err != nil || id.Principal != "User:app" || id.Expires.Unix() != expires+30 || !f.Exists(id) {
		t.Errorf("got %+v, %v", id, err)
	}
	f.wantCause(errorOf(f.login(oauth.Auth{Zid: "other", Token: good}.AsMechanism())), "authorization ID")

	parts := strings.Split(good, ".")
	signedWith := func(algorithm string) string {
		return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"`+algorithm+`"}`)) + "." + parts[1] + "."
	}
	for _, c := range []struct{ token, cause string }{
		{with("exp", f.clock.Now().Unix()-31), "expired"},
		{with("exp", nil), "no exp"},
		{with("nbf", expires), "nbf"},
		{with("iss", "other"), `the issuer "other"`},
		{with("aud", "other"), "audience"},
		{with("aud", nil), "audience"},
		{with("azp", nil), "no claim"},
		{with("azp", 7), "no claim"},
		{with("azp", ""), "no claim"},
		{with("azp", "admin"), "reserved"},
		{with("azp", "ANONYMOUS"), "reserved"},
		{with("azp", "*"), "reserved"},
		{with("azp", "a\nb"), "control character"},
		{with("padding", strings.Repeat("x", 64<<10)), "too large"},
		{signedWith("none"), "asymmetric"},
		{signedWith("HS256") + parts[2], "asymmetric"},
		{parts[0] + "." + strings.Split(with("azp", "other"), ".")[1] + "." + parts[2], "signature"},
		{authtest.NewIssuer(t).Sign(map[string]any{"iss": o.Issuer}), "key ID"},
	} {
		err := f.tokenErr(c.token)
		f.wantCause(err, c.cause)
		if err != nil && strings.Contains(err.Error()+auth.FailureOf(err).Cause, "eyJ") {
			t.Errorf("%#v quotes the token", err)
		}
	}
}

func TestKeysAreCachedAndRefreshed(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	var fetches atomic.Int32
	var isUp atomic.Bool
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		if !isUp.Load() {
			http.Redirect(w, r, issuer.JWKSURL, http.StatusFound)
		} else if keys, err := http.Get(issuer.JWKSURL); err == nil {
			defer keys.Body.Close()
			_, _ = io.Copy(w, keys.Body)
		}
	}))
	defer server.Close()
	o := issuer.OAuth()
	o.JWKSURL, o.CA = server.URL, func() ([]byte, error) {
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), nil
	}
	f := newFixture(t, auth.Options{OAuth: o})
	rotate := func() string {
		issuer.Rotate()
		return issuer.Token("app", time.Now().Add(time.Hour))
	}
	want := func(after time.Duration, token, outcome string, fetched int32) {
		t.Helper()
		f.clock.Advance(after)
		got, err := "accepted", f.tokenErr(token)
		if err != nil {
			got = map[bool]string{true: "temporary", false: "invalid"}[auth.FailureOf(err).Temporary]
		}
		if got != outcome || fetches.Load() != fetched {
			t.Fatalf("got %#v after %d fetches; want %s after %d", err, fetches.Load(), outcome, fetched)
		}
	}
	first := rotate()
	want(0, first, "temporary", 1)
	want(0, first, "temporary", 1)
	f.wantCause(f.Stats().KeysErr, "302")
	isUp.Store(true)
	want(5*time.Second, first, "accepted", 2)
	want(0, first, "accepted", 2)
	second, before := rotate(), f.clock.Now()
	want(0, second, "accepted", 3) // The login waits for the next fetch.
	want(0, first, "invalid", 4)
	if waited := f.clock.Now().Sub(before); waited < 2*time.Second {
		t.Errorf("two fetches have followed within %v", waited)
	}
	for fetched := range int32(2) { // The second key has the ID of the first.
		issuer.RotateTo("same")
		second = issuer.Token("app", time.Now().Add(time.Hour))
		want(0, second, "accepted", 5+fetched)
	}
	isUp.Store(false)
	want(0, first, "temporary", 7)
	want(5*time.Minute, second, "accepted", 7) // The keys survive an outage.

	o.CA = nil
	f = newFixture(t, auth.Options{OAuth: o})
	want(0, second, "temporary", 7)
	f.wantCause(f.Stats().KeysErr, "certificate")
}

func TestKeysAreFetchedInTheBackground(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	o, requests := issuer.OAuth(), make(chan chan bool)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isUp := make(chan bool)
		select {
		case requests <- isUp:
		case <-r.Context().Done():
			return
		}
		if !<-isUp {
			w.WriteHeader(http.StatusBadGateway)
		} else if keys, err := http.Get(issuer.JWKSURL); err == nil {
			defer keys.Body.Close()
			_, _ = io.Copy(w, keys.Body)
		}
	}))
	defer server.Close()
	o.JWKSURL = server.URL
	f := newFixture(t, auth.Options{OAuth: o})
	ctx, stop := context.WithCancel(t.Context())
	var fetching sync.WaitGroup
	defer func() { stop(); fetching.Wait() }()
	fetching.Go(func() { f.KeepKeysFresh(ctx) })
	token := func() string { return issuer.Token("app", time.Now().Add(time.Hour)) }
	// The clock stands still while a request waits, and the previous fetch has then ended.
	<-requests <- false
	next, began := <-requests, f.clock.Now()
	f.wantCause(f.Stats().KeysErr, "502")
	next <- true
	next = <-requests
	withdrawn := token()
	f.must(errors.Join(f.Stats().KeysErr, f.tokenErr(withdrawn)))
	if took := f.clock.Now().Sub(began); took < 5*time.Minute || took > 6*time.Minute {
		t.Errorf("the keys are fetched again after %v", took)
	}
	issuer.Rotate()
	next <- true
	next = <-requests
	defer close(next)
	f.must(f.tokenErr(token()))
	if _, err := f.Token(endedContext(), addr, withdrawn); err == nil {
		t.Error("a withdrawn key is still in use")
	}
}

func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestAudienceList(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	o := issuer.OAuth()
	o.Audience = "api://chronos, chronos,"
	f := newFixture(t, auth.Options{OAuth: o})
	for audience, want := range map[string]bool{
		"api://chronos": true, "chronos": true, o.Audience: true, "": false, "api": false, "Chronos": false,
	} {
		claims := map[string]any{"iss": o.Issuer, "aud": audience, "sub": "app", "exp": time.Now().Add(time.Hour).Unix()}
		if err := f.tokenErr(issuer.Sign(claims)); (err == nil) != want {
			t.Errorf("the audience %q: %v", audience, err)
		}
	}
}

func TestFailuresDoNotDelayAValidToken(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	f := newFixture(t, auth.Options{OAuth: issuer.OAuth()})
	valid, expired := issuer.Token("app", time.Now().Add(time.Hour)), issuer.Token("app", time.Now().Add(-time.Hour))
	for _, c := range []struct {
		token     string
		throttles bool
	}{{expired, false}, {"garbage", true}} {
		for i := 0; i < 60 && f.Stats().Throttled == 0; i++ {
			f.wantCause(f.tokenErr(c.token), "")
		}
		for i := 0; c.throttles && i < 10; i++ { // A delay lets the address recover a little.
			_, _ = f.Token(endedContext(), addr, c.token)
		}
		before := f.clock.Now()
		f.must(f.tokenErr(valid))
		if took := f.clock.Now().Sub(before); took != 0 || (f.Stats().Throttled > 0) != c.throttles {
			t.Errorf("after failures with %.7s, a valid token takes %v; %+v", c.token, took, f.Stats())
		}
	}
}

func TestOnlyTheKeyItselfMustBeValid(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	keys, err := keysOf(issuer)
	o := &auth.OAuth{Issuer: issuer.URL, Audience: "a", Keys: func() ([]byte, error) {
		return []byte(strings.NewReplacer(
			`"keys":[`, `"keys":[7,{"use":"enc","kid":"other"},{"kty":"RSA","kid":"old"},`,
			`"kty"`, `"x5c":["AAAA"],"x5t":"short","x5t#S256":1,"x5u":":","kty"`,
		).Replace(string(keys))), err
	}}
	core, logs := observer.New(zap.WarnLevel)
	f := newFixture(t, auth.Options{OAuth: o, Logger: zap.New(core)})
	f.wantLogin(f.sign(issuer, `"aud":"a","sub":"u"`), "User:u[]")
	issuer.Rotate()
	keys, err = keysOf(issuer)
	f.wantLogin(f.sign(issuer, `"aud":"a","sub":"v"`), "User:v[]")
	lines := logs.FilterFieldKey("keys").All()
	if len(lines) != 1 || !regexp.MustCompile(`key "old": .*missing n/e[^;]*$`).MatchString(lines[0].Context[1].String) {
		t.Errorf("the log has %v, want one line with the unusable keys", lines)
	}

	o.Keys = func() ([]byte, error) { return []byte(`{"keys":[{"kty":"oct","kid":"mac","k":"AAAA"}]}`), nil }
	if err := o.Validate(); err == nil || !strings.Contains(err.Error(), `key "mac": it is secret`) {
		t.Errorf("a secret key gives %v", err)
	}
}

func TestPaddedKeys(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if keys, err := http.Get(issuer.JWKSURL); err == nil {
			defer keys.Body.Close()
			text, _ := io.ReadAll(keys.Body)
			_, _ = w.Write(regexp.MustCompile(`("[xy]":"[^"]+)"`).ReplaceAll(text, []byte(`${1}="`)))
		}
	}))
	defer server.Close()
	o := issuer.OAuth()
	o.JWKSURL = server.URL
	f := newFixture(t, auth.Options{OAuth: o})
	f.must(f.tokenErr(issuer.Token("app", time.Now().Add(time.Hour))))
}

func TestInvalidOAuthOptions(t *testing.T) {
	for url, want := range map[string]string{
		"": "be discovered", "keys": "not a URL", "http://keys.invalid": "https://", "ftp://localhost": "https://",
		"http://localhost@keys.invalid": "https://",
	} {
		_, err := auth.New(auth.Options{OAuth: &auth.OAuth{Issuer: "i", Audience: "a", JWKSURL: url}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", url, err, want)
		}
	}
}

func TestCertificatesCannotClaimReservedNames(t *testing.T) {
	rules, err := certs.ParseRules(`RULE:CN=(\S*)/$1/`)
	f := newFixture(t, auth.Options{Rules: rules})
	f.must(err)
	ca, err := certs.NewAuthority("ca", time.Now(), time.Hour)
	f.must(err)
	for name, cause := range map[string]string{
		"app": "", "admin": "reserved", "ANONYMOUS": "reserved", "*": "reserved", "a b": "no rule",
	} {
		pair, err := ca.Issue(certs.Request{Usage: certs.Client, Name: name, Now: time.Now()})
		f.must(err)
		parsed, err := pair.TLS()
		f.must(err)
		if id, err := f.Certificate(parsed.Leaf); cause != "" {
			f.wantCause(err, cause)
		} else if id.Principal != "User:app" {
			t.Errorf("got %+v, %v", id, err)
		}
	}
}

// FuzzToken checks that a header and claims pass only if the issuer has signed exactly them.
func FuzzToken(f *testing.F) {
	issuer := authtest.NewIssuer(f)
	server := newFixture(f, auth.Options{OAuth: issuer.OAuth()})
	good := issuer.Token("app", time.Now().AddDate(100, 0, 0))
	parts := strings.Split(good, ".")
	header, _ := base64.RawURLEncoding.DecodeString(parts[0])
	claims, _ := base64.RawURLEncoding.DecodeString(parts[1])
	for _, h := range []string{string(header), `{"alg":"ES256"}`, `{"alg":"none","jwk":{"kty":"oct"},"crit":["b64"]}`} {
		f.Add([]byte(h), claims, "."+parts[2])
	}
	f.Fuzz(func(t *testing.T, header, claims []byte, rest string) {
		token := base64.RawURLEncoding.EncodeToString(header) + "." + base64.RawURLEncoding.EncodeToString(claims) + rest
		_, err := server.Token(t.Context(), addr, token)
		if token == good && err != nil || err == nil && !strings.HasPrefix(token, parts[0]+"."+parts[1]) {
			t.Fatalf("%q: %v", token, err)
		}
	})
}

func TestAnEmptyKeySetIsReported(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"keys":[{"kty":"unknown"}]}`)
	}))
	defer server.Close()
	o := issuer.OAuth()
	o.JWKSURL = server.URL
	f := newFixture(t, auth.Options{OAuth: o})
	err := f.tokenErr(issuer.Token("app", time.Now().Add(time.Hour)))
	if err == nil || !auth.FailureOf(err).Temporary || f.Stats().KeysErr == nil {
		t.Errorf("the login gives %v, and the state is %+v", err, f.Stats())
	}
}
