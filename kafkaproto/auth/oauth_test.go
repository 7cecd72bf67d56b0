package auth_test

import (
	"encoding/base64"
	"encoding/pem"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/oauth"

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
	if err != nil || id.Principal != "User:app" || id.Expires.Unix() != expires || !f.Exists(id) {
		t.Errorf("got %+v, %v", id, err)
	}
	f.wantCause(errorOf(f.login(oauth.Auth{Zid: "other", Token: good}.AsMechanism())), "authorization ID")

	parts := strings.Split(good, ".")
	signedWith := func(algorithm string) string {
		return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"`+algorithm+`"}`)) + "." + parts[1] + "."
	}
	for _, c := range []struct{ token, cause string }{
		{with("exp", f.clock.Now().Unix()-1), "expired"},
		{with("exp", nil), "no exp"},
		{with("nbf", expires), "nbf"},
		{with("iss", "other"), "different provider"},
		{with("aud", "other"), "audience"},
		{with("aud", nil), "audience"},
		{with("azp", nil), "no claim"},
		{with("azp", 7), "no claim"},
		{with("azp", ""), "reserved"},
		{with("azp", "admin"), "reserved"},
		{with("azp", "ANONYMOUS"), "reserved"},
		{with("azp", "*"), "reserved"},
		{with("azp", "a\nb"), "control character"},
		{with("padding", strings.Repeat("x", 64<<10)), "too large"},
		{signedWith("none"), "asymmetric"},
		{signedWith("HS256") + parts[2], "asymmetric"},
		{parts[0] + "." + strings.Split(with("azp", "other"), ".")[1] + "." + parts[2], "signature"},
		{authtest.NewIssuer(t).Token("app", time.Unix(expires, 0)), "key ID"},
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
		if fetches.Add(1); !isUp.Load() {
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
	want := func(after time.Duration, token string, isAccepted bool, fetched int32) {
		t.Helper()
		f.clock.Advance(after)
		for range 3 {
			if err := f.tokenErr(token); (err == nil) != isAccepted || fetches.Load() != fetched {
				t.Fatalf("got %#v after %d fetches", err, fetches.Load())
			}
		}
	}
	first := rotate()
	want(0, first, false, 1)
	f.wantCause(f.Stats().KeysErr, "302")
	isUp.Store(true)
	want(5*time.Second, first, true, 2)
	second := rotate()
	want(0, second, false, 2)
	want(5*time.Second, second, true, 3)
	want(0, first, false, 3)
	isUp.Store(false)
	want(5*time.Minute, second, true, 4) // The keys survive an outage.
	isUp.Store(true)
	third := rotate()
	want(5*time.Second, second, false, 5) // A withdrawn key goes although no client uses the new key.
	f.must(f.Stats().KeysErr)

	o.CA = nil
	f = newFixture(t, auth.Options{OAuth: o})
	want(0, third, false, 5)
	f.wantCause(f.Stats().KeysErr, "certificate")
}

func TestInvalidOAuthOptions(t *testing.T) {
	for url, want := range map[string]string{
		"": "together", "file:///keys": "not a URL", "http://keys.invalid": "https://", "ftp://localhost": "https://",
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
