package httpauth_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	consoleURL   = "https://console.example/chronos/"
	clientSecret = "the client's secret"
	accessToken  = "the-access-token"
	discovery    = "/.well-known/openid-configuration"
	methods      = "token_endpoint_auth_methods_supported"
)

// sso is a cluster with a mock provider, which accepts a code any number of times. The code is the query of the
// authorization request.
type sso struct {
	*brokers
	signer *authtest.Issuer
	url    string

	mu                         sync.Mutex
	document, claims, userInfo map[string]any // laid over the usual responses
	replaced                   map[string]http.HandlerFunc
}

func newSSO(t *testing.T) *sso {
	s := &sso{signer: authtest.NewIssuer(t)}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL
	f := newFixture(t)
	var err error
	f.Authenticator, err = auth.New(auth.Options{
		OAuth:         &auth.OAuth{Issuer: s.url, Audience: "api", JWKSURL: s.signer.JWKSURL, GroupsClaim: "groups"},
		MoreIssuers:   []*auth.OAuth{{Issuer: s.signer.URL, Audience: "api", JWKSURL: s.signer.JWKSURL, Prefix: "k8s:"}},
		AdminPassword: func() ([]byte, error) { return []byte(f.AdminPassword), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	f.OIDC = &httpauth.OIDC{
		Issuer: f.Authenticator.Issuers()[0], ClientID: "console", Scopes: []string{"openid"},
		RedirectURLs: []string{"https://other.example/", consoleURL},
		Secret:       func() (string, error) { return clientSecret, nil },
	}
	s.brokers = newBrokers(f)
	return s
}

func (s *sso) change(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func (s *sso) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	handler, status, body := s.replaced[r.URL.Path], http.StatusOK, map[string]any{"sub": "alice"}
	switch r.URL.Path {
	case discovery:
		body = map[string]any{
			"issuer": s.url, "authorization_endpoint": s.url + "/auth", "token_endpoint": s.url + "/token",
			"userinfo_endpoint": s.url + "/me",
		}
		maps.Copy(body, s.document)
	case "/token":
		status, body = s.token(r)
	default:
		maps.Copy(body, s.userInfo)
	}
	s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if handler != nil {
		handler(w, r)
		return
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

func (s *sso) token(r *http.Request) (int, map[string]any) {
	asked, _ := url.ParseQuery(r.FormValue("code"))
	_, secret, _ := r.BasicAuth()
	if s.document[methods] != nil && !strings.Contains(fmt.Sprint(s.document[methods]), "basic") {
		secret = url.QueryEscape(r.PostFormValue("client_secret"))
	}
	if secret != url.QueryEscape(clientSecret) {
		return 401, map[string]any{"error": "invalid_client"}
	}
	if asked.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) ||
		asked.Get("redirect_uri") != consoleURL || r.FormValue("redirect_uri") != consoleURL {
		return 400, map[string]any{"error": "invalid_grant"}
	}
	claims := map[string]any{
		"iss": s.url, "aud": "console", "sub": "alice", "nonce": asked.Get("nonce"), "groups": []string{"billing"},
		"exp": s.clock.Now().Add(5 * time.Minute).Unix(),
	}
	maps.Copy(claims, s.claims)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	return 200, map[string]any{"access_token": accessToken, "token_type": "Bearer", "id_token": s.signer.Sign(claims)}
}

// visit is a login that has come back from the provider.
type visit struct {
	httpauth.Callback
	cookie string
}

func cookieOf(w *httptest.ResponseRecorder) string {
	cookie, _, _ := strings.Cut(w.Header().Get("Set-Cookie"), ";")
	return "Cookie: " + cookie
}

func (s *sso) tryBegin(r *http.Request, console string) (*visit, *httpauth.Refusal) {
	w, gate := httptest.NewRecorder(), s.gates[1]
	c, _ := gate.Identify(r)
	target, refusal := gate.BeginOIDC(w, r, c, console)
	code := strings.TrimPrefix(target, s.url+"/auth?")
	query, _ := url.ParseQuery(code)
	return &visit{httpauth.Callback{State: query.Get("state"), Code: code, Issuer: s.url}, cookieOf(w)}, refusal
}

// begin begins a login at broker 1.
func (s *sso) begin() *visit {
	s.t.Helper()
	v, refusal := s.tryBegin(from(local), consoleURL)
	if refusal != nil {
		s.t.Fatal(refusal)
	}
	return v
}

// finish returns the session's cookie.
func (s *sso) finish(node int32, v *visit) (string, *httpauth.Refusal) {
	w, r := httptest.NewRecorder(), from(local, v.cookie)
	c, _ := s.gates[node].Identify(r)
	refusal := s.gates[node].FinishOIDC(w, r, c, v.Callback)
	return cookieOf(w), refusal
}

func (s *sso) mustFinish(node int32, v *visit) string {
	s.t.Helper()
	cookie, refusal := s.finish(node, v)
	if refusal != nil {
		s.t.Fatal(refusal)
	}
	return cookie
}

func (s *sso) expectRefusal(refusal *httpauth.Refusal, status int, audited string) {
	s.t.Helper()
	if refusal == nil || refusal.Status != status {
		s.t.Fatalf("got %+v, want status %d", refusal, status)
	}
	_, line, _ := strings.Cut(s.CloseAudit(), "verdict=login_failed")
	if !strings.Contains(line, audited) {
		s.t.Errorf("the audit log lacks %q: %s", audited, line)
	}
	if text := line + refusal.Message; strings.Contains(text, clientSecret) || strings.Contains(text, accessToken) {
		s.t.Errorf("a secret has leaked: %s", text)
	}
}

func (s *sso) groupsAt(node int32, cookie string) acl.Groups {
	c, _ := s.gates[node].Identify(from(local, cookie))
	return c.Groups
}

func TestEachStepOfAnOIDCLoginReachesAnotherBroker(t *testing.T) {
	s := newSSO(t)
	var groups []string
	for i := range 200 {
		groups = append(groups, fmt.Sprintf("%036d", i))
	}
	s.change(func() { s.claims = map[string]any{"groups": groups} })
	first, second := s.begin(), s.begin()
	first.cookie += ";" + strings.TrimPrefix(second.cookie, "Cookie:") // A browser with two tabs sends both.
	second.cookie = first.cookie
	s.mustFinish(1, second)
	cookie := s.mustFinish(2, first)
	if got := s.groupsAt(3, cookie); got != acl.NewGroups(groups...) || len(cookie) > 100 {
		t.Errorf("the session has %d groups, and its cookie %d bytes", len(got.Names()), len(cookie))
	}
	s.clock.Advance(time.Hour)
	s.expectEverywhere("after the ID token has expired", cookie, "User:alice")

	s.OIDC.SessionMax = time.Minute
	cookie = s.mustFinish(2, s.begin())
	s.clock.Advance(time.Minute)
	s.expectEverywhere("after --max-reauth", cookie, acl.Anonymous)
	if lines := s.CloseAudit(); !strings.Contains(lines, "User:alice address=127.0.0.1 verdict=login mechanism=OIDC") {
		t.Errorf("the login was not audited:\n%s", lines)
	}
}

func TestGroupsMayComeFromUserInfo(t *testing.T) {
	s := newSSO(t)
	s.change(func() {
		s.claims, s.userInfo = map[string]any{"groups": nil}, map[string]any{"groups": []string{"temps"}}
	})
	if got := s.groupsAt(3, s.mustFinish(2, s.begin())); got != acl.NewGroups("temps") {
		t.Errorf("the groups are %q", got.Names())
	}
}

func TestAnIDTokenMayHaveFurtherTrustedAudiences(t *testing.T) {
	s := newSSO(t)
	for audience, party := range map[string]any{"api": nil, "project": "console"} {
		s.change(func() { s.claims = map[string]any{"aud": []string{"console", audience}, "azp": party} })
		s.mustFinish(2, s.begin())
	}
}

func TestTheSecretIsSentAsTheProviderAsks(t *testing.T) {
	for _, offered := range [][]string{{"client_secret_post"}, {"client_secret_post", "client_secret_basic"}} {
		s := newSSO(t)
		s.change(func() { s.document = map[string]any{methods: offered} })
		s.expectEverywhere(fmt.Sprint(offered), s.mustFinish(2, s.begin()), "User:alice")
	}
}

func TestOIDCRefusals(t *testing.T) {
	testenv.Slow(t)
	claim := func(name string, value any) func(*sso, *visit) {
		return func(s *sso, _ *visit) { s.change(func() { s.claims = map[string]any{name: value} }) }
	}
	respond := func(path string, handler http.HandlerFunc) func(*sso, *visit) {
		return func(s *sso, v *visit) {
			claim("groups", nil)(s, v)
			s.change(func() { s.replaced = map[string]http.HandlerFunc{path: handler} })
		}
	}
	echo := func(w http.ResponseWriter, _ *http.Request) { http.Error(w, accessToken, 500) }
	moved := http.RedirectHandler("/me", http.StatusTemporaryRedirect).ServeHTTP
	endless := func(w http.ResponseWriter, _ *http.Request) {
		for _, err := fmt.Fprint(w, `{"a":"`); err == nil; {
			_, err = fmt.Fprint(w, strings.Repeat("a", 4096))
		}
	}
	for name, test := range map[string]struct {
		spoil   func(*sso, *visit)
		status  int
		audited string
	}{
		"wrong state":    {func(_ *sso, v *visit) { v.State += "x" }, 401, "the state belongs to no login"},
		"no cookie":      {func(_ *sso, v *visit) { v.cookie = "Cookie: a=b" }, 401, "the state belongs to no login"},
		"changed cookie": {func(_ *sso, v *visit) { v.cookie = strings.Replace(v.cookie, "=1.", "=2.", 1) }, 401, "state"},
		"foreign code":   {func(s *sso, v *visit) { v.Code = s.begin().Code }, 401, "invalid_grant"},
		"no code":        {func(_ *sso, v *visit) { v.Code = "" }, 401, "no code"},
		"replayed code":  {func(s *sso, v *visit) { s.mustFinish(3, v) }, 401, "used before"},
		"replay after a restart": {func(s *sso, v *visit) {
			s.mustFinish(3, v)
			s.restart(1)
		}, 401, "before a restart"},
		"too late":         {func(s *sso, _ *visit) { s.clock.Advance(16 * time.Minute) }, 401, "has expired"},
		"home is down":     {func(s *sso, _ *visit) { delete(s.gates, 1) }, 503, "does not respond"},
		"mixed-up iss":     {func(s *sso, v *visit) { v.Issuer = s.signer.URL }, 401, "comes from the issuer"},
		"user declines":    {func(_ *sso, v *visit) { v.Error, v.ErrorDescription = "no", "never" }, 401, "no (never)"},
		"wrong secret":     {func(s *sso, _ *visit) { s.OIDC.Secret = nil }, 401, "invalid_client"},
		"wrong nonce":      {claim("nonce", "other"), 401, "nonce"},
		"no nonce":         {claim("nonce", nil), 401, "nonce"},
		"other audience":   {claim("aud", "api"), 401, "audience"},
		"further audience": {claim("aud", []string{"console", "shop"}), 401, "untrusted audience"},
		"no subject":       {claim("sub", nil), 401, "it has no sub"},
		"promised iss is missing": {func(s *sso, v *visit) {
			v.Issuer = ""
			s.change(func() { s.document = map[string]any{"authorization_response_iss_parameter_supported": true} })
		}, 401, "lacks the parameter iss"},
		"other party":             {claim("azp", "shop"), 401, `issued to the client "shop"`},
		"expired token":           {claim("exp", 1), 401, "expired"},
		"other issuer":            {func(s *sso, v *visit) { claim("iss", s.signer.URL)(s, v) }, 401, "different provider"},
		"foreign key":             {func(s *sso, _ *visit) { s.change(func() { s.signer = authtest.NewIssuer(s.t) }) }, 401, "signature"},
		"user of another issuer":  {claim("sub", "k8s:deployer"), 401, "which belongs to"},
		"group of another issuer": {claim("groups", "k8s:admins"), 401, "which belongs to"},
		"the administrator":       {claim("sub", "admin"), 401, "reserved"},
		"UserInfo of another user": {func(s *sso, _ *visit) {
			s.change(func() { s.claims = map[string]any{"sub": "bob", "groups": nil} })
		}, 503, "another user"},
		"UserInfo fails":   {respond("/me", echo), 503, "UserInfo"},
		"endless UserInfo": {respond("/me", endless), 503, "too large"},
		"token fails":      {respond("/token", echo), 503, "HTTP status 500"},
		"endless token":    {respond("/token", endless), 503, "cannot get a token"},
		"redirected token": {respond("/token", moved), 503, "HTTP status 307"},
		"endless document": {respond(discovery, endless), 503, "too large"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSSO(t)
			v := s.begin()
			test.spoil(s, v)
			cookie, refusal := s.finish(2, v)
			s.expectRefusal(refusal, test.status, test.audited)
			s.expectEverywhere("after the refusal", cookie, acl.Anonymous)
		})
	}
}

func TestOnlyRegisteredAddressesBeginALogin(t *testing.T) {
	s := newSSO(t)
	if _, refusal := s.tryBegin(from(local), "https://Console.example:443/chronos"); refusal != nil {
		t.Error(refusal)
	}
	if _, refusal := s.tryBegin(from(remote), consoleURL); refusal == nil {
		t.Error("a login has begun without TLS")
	}
	for _, target := range []string{
		"", "https://evil.example/", "//evil.example/chronos/", "https://console.example@evil.example/chronos/",
		consoleURL + "../x/", consoleURL + "?next=x", "http://console.example/chronos/",
	} {
		s := newSSO(t)
		_, refusal := s.tryBegin(from(local), target)
		s.expectRefusal(refusal, 403, "is not in --oidc-redirect-urls")
	}
}

func TestProviderEndpointsNeedTLS(t *testing.T) {
	for _, test := range [][3]string{
		{"authorization_endpoint", "javascript:alert(1)", "HTTPS"},
		{"token_endpoint", "http://login.invalid/token", "HTTPS"},
		{"userinfo_endpoint", "http://login.invalid/me", "HTTPS"},
		{"issuer", "https://login.invalid", "did not match"},
	} {
		s := newSSO(t)
		s.change(func() { s.document = map[string]any{test[0]: test[1]} })
		_, refusal := s.tryBegin(from(local), consoleURL) // This step contacts none of the endpoints.
		s.expectRefusal(refusal, 503, test[2])
	}
}

func TestAHangingProviderHoldsFewLoginsForALimitedTime(t *testing.T) {
	seeds.Long(t)
	s := newSSO(t)
	arrived := make(chan struct{}, httpauth.ProviderCallsMax+1)
	s.change(func() {
		s.replaced = map[string]http.HandlerFunc{discovery: func(_ http.ResponseWriter, r *http.Request) {
			arrived <- struct{}{}
			<-r.Context().Done()
		}}
	})
	refusals := make(chan *httpauth.Refusal)
	for range httpauth.ProviderCallsMax {
		go func() {
			_, refusal := s.tryBegin(from(local), consoleURL)
			refusals <- refusal
		}()
		<-arrived
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, refusal := s.tryBegin(from(local).WithContext(gone), consoleURL); !strings.Contains(refusal.Message, "waiting") {
		t.Errorf("a login beyond the limit must wait for its turn: %v", refusal)
	}
	var last *httpauth.Refusal
	for range httpauth.ProviderCallsMax {
		last = <-refusals
	}
	s.expectRefusal(last, 503, "cannot read the identity provider's configuration")
}

func TestOneAddressCannotTakeAllTurnsAtTheProvider(t *testing.T) {
	s := newSSO(t)
	junk, arrived, release := s.begin(), make(chan struct{}), make(chan struct{})
	s.change(func() {
		s.replaced = map[string]http.HandlerFunc{"/token": func(http.ResponseWriter, *http.Request) {
			arrived <- struct{}{}
			<-release
		}}
	})
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer close(release)
	for range httpauth.AddressCallsMax {
		waiting.Go(func() { _, _ = s.finish(1, junk) })
		<-arrived
	}
	s.change(func() { s.replaced = nil })
	for range httpauth.ProviderCallsMax {
		v := s.begin()
		waiting.Go(func() {
			if _, refusal := s.finish(1, v); refusal != nil {
				t.Errorf("a login that should wait for its turn gives %v", refusal)
			}
		})
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	impatient := from(local, junk.cookie).WithContext(gone)
	caller, _ := s.gates[1].Identify(impatient)
	refusal := s.gates[1].FinishOIDC(httptest.NewRecorder(), impatient, caller, junk.Callback)
	if refusal == nil || !strings.Contains(refusal.Message, "from your address") {
		t.Errorf("one more code from the address gives %v", refusal)
	}
	v := s.begin()
	r := from("127.0.0.2:1", v.cookie)
	c, _ := s.gates[1].Identify(r)
	if refusal := s.gates[1].FinishOIDC(httptest.NewRecorder(), r, c, v.Callback); refusal != nil {
		t.Errorf("a login from another address gives %v", refusal)
	}
}
