package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const password = "everybody's password"

// realm has Keycloak's default mappers. All clients but "unmapped" also have the manual's audience mapper.
func realm() object {
	many, roles := []string{"staff"}, []object{{"name": "staff"}, {"name": "contractors"}}
	for i := range 300 {
		name := fmt.Sprintf("CN=app-team-%04d-readers,OU=Groups,DC=corp,DC=example,DC=org", i)
		many, roles = append(many, name), append(roles, object{"name": name})
	}
	person := func(name string, roles ...string) object {
		return object{
			"username": name, "enabled": true, "firstName": name, "lastName": name, "email": name + "@corp.example",
			"realmRoles": roles, "credentials": []object{{"type": "password", "value": password}},
		}
	}
	client := func(id, grant string, mappers ...object) object {
		return object{
			"clientId": id, "secret": clientSecret, grant: true, "redirectUris": []string{consoleURL},
			"protocolMappers": mappers,
		}
	}
	audience := object{
		"name": "audience", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
		"config": object{"included.custom.audience": "chronosdb", "access.token.claim": "true"},
	}
	return object{
		"realm": "main", "enabled": true, "roles": object{"realm": roles},
		"users": []object{person("ann", "staff"), person("carl", "staff", "contractors"), person("max", many...)},
		"clients": []object{
			client("chronos-console", "standardFlowEnabled", audience), client("unmapped", "standardFlowEnabled"),
			client("laptop", "directAccessGrantsEnabled", audience), client("mailer", "serviceAccountsEnabled", audience),
		},
	}
}

// startKeycloak returns the issuer.
func startKeycloak(t *testing.T) string {
	for _, tool := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install default-jdk-headless maven)", err)
		}
	}
	home, addr := t.TempDir(), must(harness.FreeAddr())
	archives, err := apachekafka.FetchPOM(must(filepath.Abs("pom.xml")), t.TempDir())
	check(t, err)
	check(t, exec.Command("tar", "-xzf", must(filepath.Glob(archives))[0], "-C", home, "--strip-components=1").Run())
	check(t, os.MkdirAll(home+"/data/import", 0o700))
	check(t, os.WriteFile(home+"/data/import/main-realm.json", must(json.Marshal(realm())), 0o600))
	host, port, _ := net.SplitHostPort(addr)
	p, err := harness.Launch{
		Binary: home + "/bin/kc.sh", Env: []string{"JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1"},
		Args: []string{
			"start-dev", "--import-realm", "--db=dev-mem", "--cache=local", "--http-host=" + host, "--http-port=" + port,
		},
	}.Spawn()
	check(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Log(p.Logs())
		}
	})
	check(t, harness.Eventually(8*time.Minute, func() error {
		select {
		case <-p.Exited():
			t.Fatal("Keycloak has exited")
		default:
		}
		if !strings.Contains(p.Logs(), "Listening on") {
			return errors.New("the start of Keycloak takes too long")
		}
		return nil
	}))
	return "http://" + addr + "/realms/main"
}

func postForm(t *testing.T, target string, form url.Values, cookies ...*http.Cookie) (*http.Response, string) {
	r := must(http.NewRequest("POST", target, strings.NewReader(form.Encode())))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, cookie := range cookies {
		r.AddCookie(cookie)
	}
	return send(t, &http.Client{}, r)
}

// typing fills in Keycloak's login form.
func typing(t *testing.T, name string) func(string) url.Values {
	return func(target string) url.Values {
		response, page := send(t, &http.Client{}, must(http.NewRequest("GET", target, nil)))
		action := regexp.MustCompile(`action="([^"]+)"`).FindStringSubmatch(page)
		if action == nil {
			t.Fatalf("no form in %v: %s", response, page)
		}
		response, page = postForm(t, html.UnescapeString(action[1]), url.Values{"username": {name}, "password": {password}},
			response.Cookies()...)
		back, err := response.Location()
		if err != nil {
			t.Fatalf("%v: %s", err, page)
		}
		return back.Query()
	}
}

func TestKeycloak(t *testing.T) {
	issuer := startKeycloak(t)
	grant := func(t *testing.T, client, kind, name, field string) string {
		_, body := postForm(t, issuer+"/protocol/openid-connect/token", url.Values{
			"client_id": {client}, "client_secret": {clientSecret}, "grant_type": {kind}, "scope": {"openid"},
			"username": {name}, "password": {password},
		})
		return fieldOf(t, body, field)
	}
	for _, console := range []string{"chronos-console", "unmapped"} {
		t.Run(console, func(t *testing.T) {
			s := startSite(t, settingsOf(t, "Keycloak", issuer), console)
			for name, mayRead := range map[string]bool{"ann": true, "carl": false, "max": true} {
				s.expectPerson(grant(t, "laptop", "password", name, "access_token"), name, mayRead, typing(t, name))
			}
			s.expectToken(grant(t, "mailer", "client_credentials", "", "access_token"), "mailer", false)
			idToken := grant(t, "laptop", "password", "ann", "id_token")
			wantText(t, s.call("Bearer "+idToken, "GET /v1/session", nil), "401 Unauthorized")
			wantText(t, s.logIn(func(target string) url.Values {
				back := typing(t, "ann")(target)
				back.Del("iss")
				return back
			}), "lacks the parameter iss")
		})
	}
}
