package identity

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
)

// imitation is a provider with the given members in its tokens. Without UserInfo members, that endpoint fails. Without
// the scope, the access token is opaque.
type imitation struct {
	client, scope, access, id, userInfo string

	url    string
	signer *authtest.Issuer
}

func (p *imitation) start(t *testing.T) *imitation {
	server := httptest.NewUnstartedServer(p)
	p.url, p.signer = "http://"+server.Listener.Addr().String(), authtest.NewIssuer(t)
	server.Start()
	t.Cleanup(server.Close)
	return p
}

func (p *imitation) sign(members, groups string) string {
	claims := object{"iss": p.url, "exp": time.Now().Add(time.Hour).Unix()}
	return p.signer.Sign(must(claims, json.Unmarshal([]byte("{"+strings.ReplaceAll(members, "GROUPS", groups)+"}"), &claims)))
}

func (p *imitation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch asked, _ := url.ParseQuery(r.FormValue("code")); r.URL.Path {
	case "/token":
		access, groups := "opaque", asked.Get("groups")
		if slices.Contains(strings.Fields(asked.Get("scope")), p.scope) {
			access = p.sign(p.access, groups)
		}
		fmt.Fprintf(w, `{"token_type":"Bearer","access_token":%q,"id_token":%q}`, access,
			p.sign(fmt.Sprintf(`%s,"aud":%q,"nonce":%q`, p.id, p.client, asked.Get("nonce")), groups))
	case "/keys":
		httputil.NewSingleHostReverseProxy(must(url.Parse(p.signer.URL))).ServeHTTP(w, r)
	case "/me":
		if p.userInfo == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprintf(w, "{%s}", p.userInfo)
	default:
		fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":"%[1]s/auth","token_endpoint":"%[1]s/token",`+
			`"userinfo_endpoint":"%[1]s/me","jwks_uri":"%[1]s/keys"}`, p.url)
	}
}

// memberOf visits an imitation, whose code is the query of the authorization request.
func memberOf(groups string) func(string) url.Values {
	return func(target string) url.Values {
		asked := must(url.Parse(target)).Query()
		asked.Set("groups", groups)
		return url.Values{"state": asked["state"], "code": {asked.Encode()}}
	}
}

func TestTheManualsSettingsGiveOneIdentity(t *testing.T) {
	const keycloak, entra = `"sub":"5f1c","preferred_username":"ann"`, `"oid":"ann","tid":"t","uti":"u","groups":GROUPS`
	for heading, p := range map[string]*imitation{
		"Keycloak": {
			client: "console", scope: "openid", id: keycloak + `,"typ":"ID"`, userInfo: keycloak,
			access: keycloak + `,"typ":"Bearer","aud":["chronosdb","account"],"realm_access":{"roles":GROUPS}`,
		},
		"Entra ID": {
			client: "console", scope: "api://APPLICATION_ID/kafka", id: entra + `,"sub":"one"`,
			access: entra + `,"sub":"another","aud":"APPLICATION_ID","azp":"console","scp":"kafka"`,
		},
		"Okta": {
			client: "console", scope: "kafka", id: `"sub":"00u1"`, userInfo: `"sub":"00u1"`,
			access: `"sub":"ann","uid":"00u1","cid":"console","aud":"api://default","scp":["kafka"],"groups":GROUPS`,
		},
		"Cognito": {
			client: "CONSOLE_CLIENT_ID", scope: "openid", userInfo: `"sub":"7d","username":"ann"`,
			id:     `"sub":"7d","token_use":"id","cognito:username":"ann","cognito:groups":GROUPS`,
			access: `"sub":"7d","token_use":"access","client_id":"CONSOLE_CLIENT_ID","username":"ann","cognito:groups":GROUPS`,
		},
	} {
		t.Run(heading, func(t *testing.T) {
			harness.Parallel(t)
			s := startSite(t, settingsOf(t, heading, p.start(t).url), p.client)
			for groups, mayRead := range map[string]bool{`["staff"]`: true, `["staff","contractors"]`: false, "null": false} {
				s.expectPerson(p.sign(p.access, groups), "ann", mayRead, memberOf(groups))
			}
		})
	}
	t.Run("Kubernetes", func(t *testing.T) { // It has no login for people.
		harness.Parallel(t)
		const mount, name = "/var/run/secrets/kubernetes.io/serviceaccount/", "system:serviceaccount:staff:mailer"
		p := &imitation{signer: authtest.NewIssuer(t)}
		server := httptest.NewUnstartedServer(p)
		p.url = "https://" + server.Listener.Addr().String()
		server.StartTLS()
		defer server.Close()
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
		files := strings.NewReplacer(mount+"ca.crt", fileWith(t, string(ca)), mount+"token", fileWith(t, "own"))
		s := startSite(t, files.Replace(settingsOf(t, "Kubernetes service accounts", p.url)), "console")
		s.expectToken(p.sign(`"aud":["chronosdb"],"sub":"`+name+`","kubernetes.io":{"namespace":"staff"}`, ""), name, true)
	})
}

func startPlainSite(t *testing.T) (*site, *imitation) {
	p := (&imitation{client: "console", id: `"sub":"ann"`, userInfo: `"sub":"ann"`}).start(t)
	return startSite(t, "oauth-audience: a\noauth-groups-claim: groups\noauth-issuer: "+p.url, p.client), p
}

func TestHealthReportsALoginWithoutGroups(t *testing.T) {
	harness.Parallel(t)
	s, _ := startPlainSite(t)
	wantText(t, s.logIn(memberOf("")), "User:ann")
	s.await(s.Logs, "wrong rights")
	s.await(func() string { return s.call(admin, "GET /health/details", nil) }, "User:ann has no groups")
}

func TestTheConsoleNeedsTheScope(t *testing.T) {
	harness.Parallel(t)
	p := (&imitation{client: "console", scope: "kafka", id: `"sub":"ann"`}).start(t)
	s := startSite(t, "oauth-audience: a\noauth-scope: kafka\noauth-issuer: "+p.url, p.client)
	wantText(t, s.logIn(memberOf("")), "add it to --oidc-scopes")
	wantText(t, s.call("", "GET /v1/session", nil), "User:ANONYMOUS")
}

func TestTheLimitOfATokenHoldsAtEveryPort(t *testing.T) {
	harness.Parallel(t)
	const limit = "the limit for a token is 64 KiB"
	s, p := startPlainSite(t)
	largestUpTo := func(bytes int) (token string) {
		for padding := bytes * 3 / 4; token == "" || len(token) > bytes; padding -= max(1, (len(token)-bytes)/2) {
			token = p.sign(`"aud":"a","sub":"ann","groups":"staff","x":"`+strings.Repeat("x", padding)+`"`, "")
		}
		return token
	}
	s.expectToken(largestUpTo(auth.TokenBytesMax), "ann", true)
	for _, bytes := range []int{auth.TokenBytesMax + 2, 1_000_000} {
		token := largestUpTo(bytes)
		wantText(t, s.describe(token), limit)
		wantText(t, s.call("Bearer "+token, "GET /v1/session", nil), limit)
		wantText(t, s.whoami(token), limit)
	}
	if s.describe(largestUpTo(2<<20)) == nil {
		t.Error("a token of 2 MiB is accepted")
	}
	for _, audited := range []string{"bytes; " + limit, "128 KiB; " + limit, "length 2097"} {
		s.await(s.Logs, audited)
	}
	if strings.Contains(s.Logs(), "not Kafka") {
		t.Error("a token is taken for another protocol")
	}
}

func TestTwoClustersOnOneHostKeepTheirSessions(t *testing.T) {
	harness.Parallel(t)
	first, _ := startPlainSite(t)
	second, _ := startPlainSite(t)
	second.jar = first.jar
	first.call(admin, "POST /v1/session", nil)
	second.logIn(memberOf(""))
	wantText(t, first.call("", "GET /v1/session", nil), "User:admin")
	wantText(t, first.call("", "DELETE /v1/session", nil), "200 OK")
	wantText(t, first.call("", "GET /v1/session", nil), "User:ANONYMOUS")
	wantText(t, second.call("", "GET /v1/session", nil), "User:ann")
}
