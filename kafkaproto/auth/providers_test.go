package auth_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// sign returns a token with the members of a JSON object, and defaults for iss and exp.
func (f *fixture) sign(issuer *authtest.Issuer, members string) string {
	claims := map[string]any{"iss": issuer.URL, "exp": f.clock.Now().Add(time.Hour).Unix()}
	f.must(json.Unmarshal([]byte("{"+members+"}"), &claims))
	return issuer.Sign(claims)
}

// wantLogin compares the principal and the groups of a token, or "!" and a part of its failure's cause.
func (f *fixture) wantLogin(token, want string) {
	f.Helper()
	id, err := f.Token(f.Context(), addr, token)
	if cause, isRefused := strings.CutPrefix(want, "!"); isRefused {
		f.wantCause(err, cause)
	} else if got := fmt.Sprint(id.Principal, id.Groups.Names()); err != nil || got != want {
		f.Errorf("got %s, %#v; want %s", got, err, want)
	}
}

// TestProviders uses the settings of the manual, and tokens with the claims that each provider sends.
func TestProviders(t *testing.T) {
	const keycloak, entra = `"aud":["chronosdb","account"],"sub":"5f1c",`, `"aud":"app","tid":"t","uti":"u","oid":"o-1",`
	for name, p := range map[string]struct {
		o      auth.OAuth
		tokens [][2]string
	}{
		"Keycloak": {
			auth.OAuth{Audience: "chronosdb", PrincipalClaim: "client_id,preferred_username", GroupsClaim: "realm_access.roles"},
			[][2]string{
				{keycloak + `"typ":"Bearer","nonce":"n","preferred_username":"ann","realm_access":{"roles":["b","a"]}`, "User:ann[a b]"},
				{keycloak + `"typ":"Bearer","client_id":"mail","preferred_username":"service-account-mail"`, "User:mail[]"},
				{keycloak + `"typ":"ID","preferred_username":"ann"`, "!ID token"},
			},
		},
		"Entra ID": {
			auth.OAuth{Audience: "app", PrincipalClaim: "oid", GroupsClaim: "roles, groups"},
			[][2]string{
				{entra + `"azp":"c","scp":"a b","groups":["6287e903"],"roles":["Reader"]`, "User:o-1[6287e903 Reader]"},
				{entra + `"appid":"c","roles":["Writer"]`, "User:o-1[Writer]"},
				{entra + `"roles":["Writer"]`, "!ID token"},
				{entra + `"azp":"c","_claim_names":{"groups":"s"},"_claim_sources":{"s":{"endpoint":"x"}}`, "!too many groups"},
				{entra + `"azp":"c","hasgroups":true`, "!too many groups"},
			},
		},
		"Okta": {
			auth.OAuth{Audience: "api://default", GroupsClaim: "groups", Scope: "kafka"},
			[][2]string{
				{`"aud":"api://default","sub":"a@b.example","scp":["openid","kafka"],"groups":["A, B"]`, "User:a@b.example[A, B]"},
				{`"aud":"api://default","sub":"0oa1","cid":"0oa1","scp":["kafka.read"]`, "!lacks the scope"},
				{`"aud":"0oa1","sub":"00u1","at_hash":"h"`, "!audience"},
			},
		},
		"Cognito": {
			auth.OAuth{Audience: "web,robot", PrincipalClaim: "username,client_id", GroupsClaim: "cognito:groups"},
			[][2]string{
				{`"token_use":"access","client_id":"web","username":"ann","cognito:groups":["ops"]`, "User:ann[ops]"},
				{`"token_use":"access","client_id":"robot","sub":"robot","scope":"kafka/write"`, "User:robot[]"},
				{`"token_use":"access","client_id":"other"`, "!audience"},
				{`"token_use":"access","client_id":"web","aud":"another-api"`, "!audience"},
				{`"client_id":"web"`, "!audience"},
				{`"token_use":"id","aud":"web","cognito:username":"ann"`, "!ID token"},
			},
		},
		"Kubernetes": {
			auth.OAuth{Audience: "chronosdb", GroupsClaim: "kubernetes.io.namespace"},
			[][2]string{{
				`"aud":["chronosdb"],"sub":"system:serviceaccount:shop:mail","kubernetes.io":{"namespace":"shop"}`,
				"User:system:serviceaccount:shop:mail[shop]",
			}},
		},
		"other shapes": {
			auth.OAuth{Audience: "a", GroupsClaim: "https://a.example/groups"},
			[][2]string{
				{`"aud":"a","sub":"u","https://a.example/groups":["x","","x","*"]`, "User:u[x]"},
				{`"aud":"a","sub":"u","https://a.example/groups":null,"hasgroups":true`, "User:u[]"},
				{`"aud":"a","sub":"u","https://a.example/groups":["x",7]`, "!not a group name"},
				{`"aud":"a","sub":"u","https://a.example/groups":{"x":1}`, "!not a group name"},
				{`"aud":"a","sub":"u","https://a.example/groups":"x\u0000Group:y"`, "!control character"},
				{`"aud":"a","sub":"u","nonce":"n"`, "!ID token"},
			},
		},
		"default settings": {
			auth.OAuth{Audience: "a"},
			[][2]string{
				{`"aud":"a","sub":"u","groups":7,"hasgroups":true`, "User:u[]"},
				{`"aud":"a","sub":"u","typ":"ID","nonce":"n"`, "!ID token"},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			issuer := authtest.NewIssuer(t)
			p.o.Issuer = issuer.URL
			f := newFixture(t, auth.Options{OAuth: &p.o})
			for _, token := range p.tokens {
				f.wantLogin(f.sign(issuer, token[0]), token[1])
			}
		})
	}
}

func TestScopesAndClockSkew(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	o := issuer.OAuth()
	o.Scope = "a, b"
	f := newFixture(t, auth.Options{OAuth: o})
	with := func(claim string, seconds int64) string {
		return f.sign(issuer, fmt.Sprintf(`"aud":"chronosdb","sub":"u","scope":"b c a",%q:%d`, claim,
			f.clock.Now().Unix()+seconds))
	}
	f.wantLogin(with("nbf", 30), "User:u[]")
	f.wantLogin(with("nbf", 32), "!nbf")
	f.wantLogin(f.sign(issuer, `"aud":"chronosdb","sub":"u","scope":"a"`), `!lacks the scope "b"`)
	late := with("exp", -28)
	f.wantLogin(late, "User:u[]")
	f.clock.Advance(3 * time.Second)
	f.wantLogin(late, "!expired") // The cache has the token.
}

func TestIssuersAreApart(t *testing.T) {
	first, second := authtest.NewIssuer(t), authtest.NewIssuer(t)
	a, b := first.OAuth(), second.OAuth()
	a.GroupsClaim, b.GroupsClaim, b.Prefix, b.Audience = "groups", "groups", "k8s:", "pods"
	f := newFixture(t, auth.Options{OAuth: a, MoreIssuers: []*auth.OAuth{b}})
	f.wantLogin(f.sign(first, `"aud":"chronosdb","sub":"ann","groups":"ops"`), "User:ann[ops]")
	f.wantLogin(f.sign(second, `"aud":"pods","sub":"admin","groups":"ops"`), "User:k8s:admin[k8s:ops]")
	f.wantLogin(f.sign(first, `"aud":"chronosdb","sub":"k8s:admin"`), "!belongs to "+second.URL)
	f.wantLogin(f.sign(first, `"aud":"chronosdb","sub":"ann","groups":["k8s:ops"]`), "!belongs to "+second.URL)
	f.wantLogin(f.sign(second, `"aud":"chronosdb","sub":"ann"`), "!audience")
	f.wantLogin(f.sign(second, `"aud":"chronosdb","sub":"ann","iss":"`+first.URL+`"`), "!key ID")

	for want, more := range map[string][]*auth.OAuth{
		"repeats":        {a},
		"needs a prefix": {second.OAuth()},
		"could name":     {b, {Issuer: "third", Audience: "a", Prefix: "k8s:dev:"}},
	} {
		if _, err := auth.New(auth.Options{OAuth: a, MoreIssuers: more}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for principal, want := range map[string]string{
		"User:x": "nil", "Group:x": "nil", "Group:*": "wildcard", "group:x": "letter case", "Role:x": "must begin",
	} {
		if err := f.CheckPrincipal(principal); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", principal, err, want)
		}
	}
	a.GroupsClaim = ""
	if f.CheckPrincipal("Group:x") == nil || f.CheckPrincipal("Group:k8s:x") != nil {
		t.Error("only the groups of the second issuer can have members")
	}
}

func keysOf(issuer *authtest.Issuer) ([]byte, error) {
	response, err := http.Get(issuer.JWKSURL)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

// TestDiscovery imitates Kubernetes, which wants a current token and refuses an Accept header for JSON.
func TestDiscovery(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	var document, wantedToken atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != wantedToken.Load() || r.Header.Get("Accept") != "":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/.well-known/openid-configuration":
			fmt.Fprint(w, document.Load())
		case r.URL.Path == "/keys":
			keys, _ := keysOf(issuer)
			_, _ = w.Write(keys)
		}
	}))
	defer server.Close()
	file, name := "first\r\n", server.URL+"/" // The issuer of Entra ID's version 1 ends in a slash.
	f := newFixture(t, auth.Options{OAuth: &auth.OAuth{
		Issuer: name, Audience: "a", BearerToken: func() ([]byte, error) { return []byte(file), nil },
	}})
	try := func(wanted, calledItself, keys, cause string) {
		t.Helper()
		issuer.Rotate()
		f.clock.Advance(5 * time.Second)
		wantedToken.Store("Bearer " + wanted)
		document.Store(fmt.Sprintf(`{"issuer":%q,"jwks_uri":%q}`, calledItself, keys))
		err := f.tokenErr(f.sign(issuer, `"aud":"a","sub":"u","iss":"`+name+`"`))
		if (err == nil) != (cause == "nil") || !strings.Contains(fmt.Sprint(f.Stats().KeysErr), cause) {
			t.Errorf("got %v and %v, want %q", err, f.Stats().KeysErr, cause)
		}
	}
	try("first", name, name+"keys", "nil")
	try("second", name, name+"keys", "--oauth-jwks-token-file")
	file = "second"
	try("second", name, name+"keys", "nil")
	try("second", server.URL, name+"keys", "must be exactly that")
	try("second", name, "file:///keys", "not a URL")
}

func TestKeysInAFile(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	o := &auth.OAuth{Issuer: issuer.URL, Audience: "a", Keys: func() ([]byte, error) { return keysOf(issuer) }}
	f := newFixture(t, auth.Options{OAuth: o})
	old := f.sign(issuer, `"aud":"a","sub":"u"`)
	f.wantLogin(old, "User:u[]")
	issuer.Rotate()
	f.wantLogin(f.sign(issuer, `"aud":"a","sub":"v"`), "User:v[]")
	f.wantLogin(old, "!key ID") // The cache has the token.
	for _, text := range []string{"-----BEGIN PUBLIC KEY-----", `{"keys":[]}`} {
		o.Keys = func() ([]byte, error) { return []byte(text), nil }
		if err := o.Validate(); !strings.Contains(fmt.Sprint(err), "--oauth-jwks-url") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestBrokenIssuerAffectsOnlyItself(t *testing.T) {
	good, asked, resume := authtest.NewIssuer(t), make(chan bool, 1), make(chan bool)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked <- true
		<-resume
		for err := error(nil); err == nil; {
			_, err = w.Write(slices.Repeat([]byte(" "), 1<<16))
		}
	}))
	defer server.Close()
	f := newFixture(t, auth.Options{
		OAuth: good.OAuth(), MoreIssuers: []*auth.OAuth{{Issuer: server.URL, Audience: "a", Prefix: "b:"}},
	})
	var logins sync.WaitGroup
	token := f.sign(good, `"iss":"`+server.URL+`"`)
	logins.Go(func() {
		if err := f.tokenErr(token); err == nil || !auth.FailureOf(err).Temporary {
			t.Errorf("got %#v", err)
		}
	})
	<-asked
	f.wantLogin(f.sign(good, `"aud":"chronosdb","sub":"u"`), "User:u[]")
	if err := f.Stats().KeysErr; err != nil {
		t.Errorf("the login has waited for the other issuer: %v", err)
	}
	close(resume)
	logins.Wait()
	f.wantCause(f.Stats().KeysErr, "larger than 1 MiB")
}

func TestHangingIssuerCostsBoundedTime(t *testing.T) {
	seeds.Long(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()
	f := newFixture(t, auth.Options{OAuth: &auth.OAuth{Issuer: server.URL, Audience: "a"}})
	f.wantLogin(f.sign(authtest.NewIssuer(t), `"iss":"`+server.URL+`"`), "!cannot fetch")
	if timeout, ok := errors.AsType[net.Error](f.Stats().KeysErr); !ok || !timeout.Timeout() {
		t.Errorf("want a timeout: %v", f.Stats().KeysErr)
	}
}
