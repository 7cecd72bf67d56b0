package identity

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) { harness.Main(m) }

const consoleURL, clientSecret = "https://127.0.0.1/chronos/", "the-secret-of-the-console"

var admin = apitest.Basic(harness.Admin, harness.AdminPassword)

type object = map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func wantText(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := fmt.Sprint(got); !strings.Contains(text, part) {
			t.Errorf("%.300q is missing from: %.2000s", part, text)
		}
	}
}

// settingsOf returns the settings below a heading of the manual, with a local issuer.
func settingsOf(t *testing.T, heading, issuer string) string {
	block := harness.Snippet(t, "security/identity-providers.md", "### "+heading+"\n\n```yaml", "# oidc-", "oidc-")
	return regexp.MustCompile(`oauth-issuer: .*`).ReplaceAllString(block, "oauth-issuer: "+issuer)
}

// site is a secure server. The group staff may use its topic salaries, and the group contractors must not.
type site struct {
	*harness.Server
	t        *testing.T
	security *harness.Security
	jar      http.CookieJar
}

func startSite(t *testing.T, settings, client string) *site {
	s := &site{t: t, security: harness.NewSecurity(t), jar: must(cookiejar.New(nil))}
	s.Server = s.security.Start("--config", fileWith(t, settings), "--oidc-client-id", client,
		"--oidc-client-secret-file", fileWith(t, clientSecret), "--oidc-redirect-urls", consoleURL)
	wantText(t, s.call(admin, "POST /v1/topics/salaries/records", object{"value": "private"}), "offset")
	for group, permission := range map[string]string{"staff": "Allow", "contractors": "Deny"} {
		wantText(t, s.call(admin, "POST /v1/acls", object{"acls": []object{{
			"principal": "Group:" + group, "host": "*", "permission": permission, "operation": "All",
			"resource_type": "Topic", "resource": "salaries", "pattern": "Literal",
		}}}), `"created":1`)
	}
	return s
}

func send(t *testing.T, client *http.Client, r *http.Request) (*http.Response, string) {
	t.Helper()
	client.Timeout, r.Close = testenv.Patience, true
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := client.Do(r)
	check(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)
	return response, string(body)
}

// call returns the body of the response, followed by its status. Without authorization, the cookies count.
func (s *site) call(authorization, line string, body object) string {
	s.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	var text []byte
	if body != nil {
		text = must(json.Marshal(body))
	}
	r := must(http.NewRequest(method, "https://"+s.HTTPAddr()+path, strings.NewReader(string(text))))
	r.Header = http.Header{"Authorization": {authorization}, "Content-Type": {"application/json"}, "Chronos-Session": {"1"}}
	response, got := send(s.t, &http.Client{Jar: s.jar, Transport: &http.Transport{TLSClientConfig: s.security.TLS()}}, r)
	return got + " " + response.Status
}

func fieldOf(t *testing.T, response, name string) string {
	t.Helper()
	var fields object
	if err := json.NewDecoder(strings.NewReader(response)).Decode(&fields); err != nil || fields[name] == nil {
		t.Fatalf("no %s in %s", name, response)
	}
	return fmt.Sprint(fields[name])
}

// logIn does what the console's page does. visit returns the query with which the provider sends the browser back.
func (s *site) logIn(visit func(target string) url.Values) string {
	s.t.Helper()
	back := visit(fieldOf(s.t, s.call("", "POST /v1/oidc-login", object{"redirect_url": consoleURL}), "url"))
	return s.call("", "POST /v1/oidc-callback",
		object{"state": back.Get("state"), "code": back.Get("code"), "iss": back.Get("iss")})
}

// describe asks the Kafka port about the topic.
func (s *site) describe(token string) error {
	client := must(kgo.NewClient(kgo.SeedBrokers(s.Addr()), harness.DialTLS(s.security.TLS()), kgo.RequestRetries(0),
		kgo.SASL(oauth.Auth{Token: token}.AsMechanism())))
	defer client.Close()
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("salaries")}}}
	response, err := request.RequestWith(s.t.Context(), client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// whoami tries a token as the manual says.
func (s *site) whoami(token string) (output string) {
	home := s.t.TempDir()
	commands := harness.Snippet(s.t, "security/identity-providers.md", "# Try a token.",
		"kafka1.example:9092", s.Addr(), "kafka1.example:8080", s.HTTPAddr(), "ca.crt", s.security.CAFile,
		"token.jwt", fileWith(s.t, token))
	for line := range strings.Lines(commands) {
		cmd := exec.Command(must(harness.Binary()), strings.Fields(line)[1:]...)
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+home)
		out, err := cmd.CombinedOutput()
		if output = string(out); err != nil {
			break
		}
	}
	return output
}

// expectToken checks the name and the rights of a token at both ports.
func (s *site) expectToken(token, name string, mayRead bool) {
	s.t.Helper()
	wantText(s.t, s.whoami(token), "User:"+name+"\n")
	wantText(s.t, s.describe(token), map[bool]string{true: "<nil>", false: "TOPIC_AUTHORIZATION_FAILED"}[mayRead])
	s.expectRead("Bearer "+token, mayRead)
}

func (s *site) expectRead(authorization string, mayRead bool) {
	s.t.Helper()
	wantText(s.t, s.call(authorization, "GET /v1/topics/salaries/records", nil),
		map[bool]string{true: "200 OK", false: "403 Forbidden"}[mayRead])
}

// expectPerson also checks that the console's login gives what the token gives.
func (s *site) expectPerson(token, name string, mayRead bool, visit func(string) url.Values) {
	s.t.Helper()
	s.expectToken(token, name, mayRead)
	wantText(s.t, s.logIn(visit), s.call("Bearer "+token, "GET /v1/session", nil))
	s.expectRead("", mayRead)
	if strings.Contains(s.Logs(), "wrong rights") {
		s.t.Error("the server doubts a login")
	}
}

func (s *site) await(read func() string, part string) {
	s.t.Helper()
	check(s.t, harness.Eventually(testenv.Patience, func() error {
		if text := read(); !strings.Contains(text, part) {
			return fmt.Errorf("%q is missing from: %s", part, text)
		}
		return nil
	}))
}
