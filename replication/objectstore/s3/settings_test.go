package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, vfs.OS().WriteFileAtomic(path, []byte(text)))
	return path
}

// TestSettings only resolves the settings, and contacts no server.
func TestSettings(t *testing.T) {
	isolate(t)
	o := Options{FS: vfs.OS()}
	want := func(want string) {
		t.Helper()
		s, err := loadSettings(t.Context(), o)
		must(t, err)
		if got := s.endpoint.String() + " " + s.region; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	want("https://s3.amazonaws.com us-east-1")
	t.Setenv("AWS_CONFIG_FILE", writeFile(t, "[default]\r\nregion = a\r\nendpoint_url = http://profile.test\r\n"))
	want("http://profile.test a")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, "[default] # mine\nendpoint_url = http://second.test\n"))
	want("http://second.test a")
	t.Setenv("AWS_CONFIG_FILE", writeFile(t, "[default]\nservices = own\n[services own]\n"+
		"s3 =\n  endpoint_url = http://service.test\nsts =\n  endpoint_url = http://sts.test\n"))
	want("http://service.test us-east-1")
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")
	want("https://s3.amazonaws.com us-east-1")
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "")
	t.Setenv("AWS_ENDPOINT_URL", "HTTP://Any.test:9000/\n")
	t.Setenv("AWS_DEFAULT_REGION", "b")
	want("http://any.test:9000 b")
	t.Setenv("AWS_ENDPOINT_URL_S3", "s3.test:9000")
	t.Setenv("AWS_REGION", "c")
	want("https://s3.test:9000 c")
	o.Endpoint = "s3.eu-west-1.amazonaws.com"
	want("https://s3.eu-west-1.amazonaws.com eu-west-1")
	o.Endpoint, o.Region = "http://[::1]:1", "d"
	want("http://[::1]:1 d")

	for endpoint, text := range map[string]string{
		"https://key:hidden@s3.test": "must not contain credentials",
		"https://s3.test/bucket":     "must be only https://s3.test;",
		"s3://bucket":                "must be a URL",
		"http://":                    "must be a URL",
	} {
		_, err := loadSettings(t.Context(), Options{FS: o.FS, Endpoint: endpoint})
		wantError(t, err, text)
	}
}

// TestNoOtherDestination only resolves the settings. The SDK alone would choose Amazon in each case.
func TestAValueMayContinueInIndentedLines(t *testing.T) {
	isolate(t)
	for _, text := range []string{
		"[profile other]\ncredential_process = keys\n    --role=a\n    --account 7\n[default]\n",
		"[default]\r\nnote = one\r\n# two\r\n\r\n\tthree and four\r\n",
	} {
		t.Setenv("AWS_CONFIG_FILE", writeFile(t, text+"endpoint_url = http://own.test\n"))
		s, err := loadSettings(t.Context(), Options{FS: vfs.OS()})
		if err != nil || s.endpoint.Host != "own.test" {
			t.Errorf("%q gives the endpoint %v (%v)", text, s.endpoint, err)
		}
	}
}

func TestNoOtherDestination(t *testing.T) {
	isolate(t)
	for path, text := range map[string]string{
		writeFile(t, "[default]\nendpoint_url http://own.test\n"):           "line 2 of",
		writeFile(t, "[default]\n a = b\n endpoint_url http://own.test\n"):  "line 3 of",
		writeFile(t, "[default]\na = b\ns3 =\n endpoint_url own.test\n"):    "line 4 of",
		writeFile(t, "[a]\na = b\n[default]\n endpoint_url own.test\n"):     "line 4 of",
		writeFile(t, "[default\nendpoint_url = http://own.test\n"):          "line 1 of",
		writeFile(t, "\ufeff[default]\nendpoint_url = http://own.test\n"):   "line 1 of",
		writeFile(t, "[default]\ns3 =\n  endpoint_url = http://own.test\n"): "empty or misplaced",
		writeFile(t, "[default]\nservices = typo\n"):                        "[services NAME]",
		filepath.Join(t.TempDir(), "typo"):                                  "read AWS_CONFIG_FILE",
		t.TempDir():                                                         "read the AWS profiles",
	} {
		t.Setenv("AWS_CONFIG_FILE", path)
		_, err := loadSettings(t.Context(), Options{FS: vfs.OS()})
		wantError(t, err, text)
	}
	isolate(t)
	// The second path cannot be entered, which counts even if the endpoint is known.
	for path, endpoint := range map[string]string{t.TempDir() + "/typo": "", writeFile(t, "") + "/aws": "own.test"} {
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", path)
		_, err := loadSettings(t.Context(), Options{FS: vfs.OS(), Endpoint: endpoint})
		wantError(t, err, "read AWS_SHARED_CREDENTIALS_FILE")
	}
}

// startRoles starts a mock of STS and of the container's and the instance's credential services.
func startRoles(t *testing.T) string {
	const keys = `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "hidden", "Token": "t", "Expiration": %q}`
	const future = "2999-01-01T00:00:00Z"
	mux := http.NewServeMux()
	mux.Handle("PUT /latest/api/token", reply(200, "token"))
	mux.Handle("/latest/meta-data/iam/security-credentials/{$}", reply(200, "role"))
	mux.Handle("/latest/meta-data/iam/security-credentials/role", reply(200, fmt.Sprintf(keys, "instance-key", future)))
	mux.Handle("/container", reply(200, fmt.Sprintf(keys, "container-key", future)))
	mux.HandleFunc("POST /sts/", func(w http.ResponseWriter, r *http.Request) {
		action := r.FormValue("Action")
		key := map[string]string{"AssumeRoleWithWebIdentity": "web-key", "AssumeRole": "role-key"}[action]
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials>
			<AccessKeyId>%s</AccessKeyId><SecretAccessKey>hidden</SecretAccessKey><SessionToken>t</SessionToken>
			<Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, action, key, future)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// TestOrderOfCredentials adds one source after another, each of which must win over the earlier ones.
func TestOrderOfCredentials(t *testing.T) {
	m, roles := newMock(t, httptest.NewServer), startRoles(t)
	isolate(t)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", roles+"/")
	t.Setenv("AWS_ENDPOINT_URL_STS", roles+"/sts/")
	_, err := Open(t.Context(), m.options())
	wantError(t, err, "found no credentials")
	file := writeFile(t, "[default]\naws_access_key_id = default-key\naws_secret_access_key = hidden\n"+
		"[other]\r\naws_access_key_id=other-key\r\naws_secret_access_key=hidden\r\n")
	for _, c := range []struct {
		key string
		env []string
	}{
		{"instance-key", []string{"AWS_EC2_METADATA_DISABLED", ""}},
		{"container-key", []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI", roles + "/container"}},
		{"default-key", []string{"AWS_SHARED_CREDENTIALS_FILE", file}},
		{"other-key", []string{"AWS_PROFILE", "other"}},
		{"role-key", []string{
			"AWS_PROFILE", "role", "AWS_CONFIG_FILE", writeFile(t, "[profile role]\nrole_arn = r\nsource_profile = other\n"),
		}},
		{"web-key", []string{"AWS_WEB_IDENTITY_TOKEN_FILE", writeFile(t, "token"), "AWS_ROLE_ARN", "role"}},
		{"env-key", []string{"AWS_ACCESS_KEY_ID", "env-key\n", "AWS_SECRET_ACCESS_KEY", "hidden\r\n"}},
	} {
		for i := 0; i < len(c.env); i += 2 {
			t.Setenv(c.env[i], c.env[i+1])
		}
		m.play()
		_, err := Open(t.Context(), m.options())
		must(t, err)
		if got := m.seen()[0].Header.Get("Authorization"); !strings.Contains(got, "Credential="+c.key+"/") {
			t.Errorf("with %s, the request is signed with %s", c.env[0], got)
		}
	}
}

// TestBrokenCredentials checks that a broken source is named, and is not replaced by a later one.
func TestBrokenCredentials(t *testing.T) {
	m, roles := newMock(t, httptest.NewServer), startRoles(t)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	for _, c := range []struct{ name, value, text string }{
		{"AWS_ACCESS_KEY_ID", "key", "without AWS_SECRET_ACCESS_KEY"},
		{"AWS_SECRET_ACCESS_KEY", "hidden", "without AWS_ACCESS_KEY_ID"},
		{"AWS_PROFILE", "typo", `AWS_PROFILE is "typo"`},
		{"AWS_SHARED_CREDENTIALS_FILE", writeFile(t, "[default]\naws_secret_access_key hidden\n"), "neither [PROFILE]"},
		{"AWS_SHARED_CREDENTIALS_FILE", writeFile(t, "[default]\naws_access_key_id = key\n"), `profile "default"`},
		{"AWS_CONFIG_FILE", writeFile(t, "[default]\nrole_arn = role\nsource_profile = typo\n"), "of profile typo"},
		{"AWS_CONFIG_FILE", writeFile(t, "[default]\naws_access_key_id = key\naws_secret_access_key =\n"), "needs both"},
		{"AWS_CONFIG_FILE", writeFile(t, "[default]\ncredential_process = echo hidden\n"), "credential_process: invalid"},
		{"AWS_CONFIG_FILE", writeFile(t, "[default]\nsso_role_name = Backup\n"), "missing required configuration"},
		{"AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "missing"), "from AWS_WEB_IDENTITY_TOKEN_FILE"},
		{"AWS_CONTAINER_CREDENTIALS_FULL_URI", roles + "/missing", "from the container's role"},
		{"AWS_EC2_METADATA_SERVICE_ENDPOINT", silent.URL, "found no credentials"},
	} {
		isolate(t)
		t.Setenv("AWS_ENDPOINT_URL_STS", roles+"/sts/")
		t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", roles)
		t.Setenv("AWS_EC2_METADATA_DISABLED", "")
		t.Setenv(c.name, c.value)
		o := m.options()
		if c.value == silent.URL {
			o.metadataTimeout = 10 * time.Millisecond
		}
		_, err := Open(t.Context(), o)
		wantError(t, err, c.text)
	}
	if len(m.seen()) > 0 {
		t.Error("a request was sent without credentials")
	}
}
