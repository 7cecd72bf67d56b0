package s3

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// wantKey checks the access key of the last request.
func (m *mock) wantKey(t *testing.T, key string) {
	t.Helper()
	seen := m.seen()
	if got := seen[len(seen)-1].Header.Get("Authorization"); !strings.Contains(got, "Credential="+key+"/") {
		t.Errorf("the request is signed with %s, want %s", got, key)
	}
}

func TestRoleIsRenewed(t *testing.T) {
	m := newMock(t, httptest.NewServer)
	var sessions atomic.Int32
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"AccessKeyId": "key%d", "SecretAccessKey": "hidden", "Token": "t", "Expiration": %q}`,
			sessions.Add(1), m.clock.Now().Add(time.Hour).Format(time.RFC3339))
	}))
	defer role.Close()
	isolate(t)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL)
	s, err := Open(t.Context(), m.options())
	must(t, err)
	for _, key := range []string{"key1", "key2"} { // after 40 and 80 minutes
		m.clock.Advance(40 * time.Minute)
		must(t, s.Put(t.Context(), key, []byte("data")))
		m.wantKey(t, key)
	}

	expired := refuse(400, "ExpiredToken")
	m.play(refuse(503, "SlowDown"), expired)
	must(t, s.Put(t.Context(), "key3", nil))
	m.wantKey(t, "key3")
	m.play(m.breakOff(1), expired)
	wantObject(t, s, "key1", "data")
	m.wantKey(t, "key4")
	m.play(nil, expired)
	if got, err := keys(t.Context(), s); err != nil || !slices.Equal(got, []string{"key1", "key2", "key3"}) {
		t.Errorf("the list is %q (%v)", got, err)
	}
	m.wantKey(t, "key5")

	m.play(expired, expired)
	_, err = s.GetRange(t.Context(), "key1", 0, 1)
	wantError(t, err, "the session token that goes with the container's role")
	if !errors.Is(err, objectstore.ErrDenied) || len(m.seen()) != 2 {
		t.Errorf("got %v after %d requests, want a denial after 2", err, len(m.seen()))
	}
}

func TestKeysOutlastAFailedRenewal(t *testing.T) {
	for name, c := range map[string]struct {
		variable, path string
		end            func(m *mock) // of the first keys, which are 50 of their 60 minutes old
	}{
		"until their expiry": {"AWS_CONTAINER_CREDENTIALS_FULL_URI", "/keys", func(m *mock) {
			m.clock.Advance(10 * time.Minute)
		}},
		"until S3 refuses them": {"AWS_CONTAINER_CREDENTIALS_FULL_URI", "/keys", func(m *mock) {
			m.play(refuse(400, "ExpiredToken"))
		}},
		"an instance's, also beyond their expiry": {"AWS_EC2_METADATA_SERVICE_ENDPOINT", "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			m, mux := newMock(t, httptest.NewServer), http.NewServeMux()
			var requests atomic.Int32
			var isDown atomic.Bool
			mux.Handle("PUT /latest/api/token", reply(200, "token"))
			mux.Handle("/latest/meta-data/iam/security-credentials/{$}", reply(200, "role"))
			mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
				if n := requests.Add(1); isDown.Load() {
					w.WriteHeader(http.StatusNotFound)
				} else {
					fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "key%d", "SecretAccessKey": "hidden", "Expiration": %q}`,
						n, m.clock.Now().Add(time.Hour).Format(time.RFC3339))
				}
			})
			role := httptest.NewServer(mux)
			defer role.Close()
			isolate(t)
			t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", role.URL)
			t.Setenv(c.variable, role.URL+c.path)
			s, err := Open(t.Context(), m.options())
			must(t, err)

			isDown.Store(true)
			m.clock.Advance(50 * time.Minute)
			for _, object := range []string{"a", "b"} {
				must(t, s.Put(t.Context(), object, nil))
				m.wantKey(t, "key1")
			}
			if n := requests.Load(); n != 2 {
				t.Errorf("the source has got %d requests, want one at the start and one renewal", n)
			}
			if c.end == nil {
				m.clock.Advance(time.Hour)
				must(t, s.Put(t.Context(), "c", nil))
				m.wantKey(t, "key1")
			} else {
				c.end(m)
				wantError(t, s.Put(t.Context(), "c", nil), "get credentials from the container's role")
			}

			isDown.Store(false)
			m.clock.Advance(renewalPause)
			must(t, s.Put(t.Context(), "d", nil))
			m.wantKey(t, fmt.Sprint("key", requests.Load()))
		})
	}
}

func TestRewrittenProfile(t *testing.T) {
	m, roles, path := newMock(t, httptest.NewServer), startRoles(t), writeFile(t, "")
	isolate(t)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", path)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", roles+"/container")
	write := func(key string) {
		text := "[default]\naws_access_key_id = " + key + "\naws_secret_access_key = hidden\n"
		must(t, vfs.OS().WriteFileAtomic(path, []byte(text)))
	}
	write("old")
	s, err := Open(t.Context(), m.options())
	must(t, err)
	write("new#1;2")
	m.play(refuse(403, "InvalidAccessKeyId"))
	must(t, s.Put(t.Context(), "a", nil))
	m.wantKey(t, "new#1;2")

	must(t, vfs.OS().WriteFileAtomic(path, nil))
	m.play(refuse(400, "ExpiredToken"))
	wantError(t, s.Put(t.Context(), "a", nil), `a: get credentials from the AWS profile "default": they are gone`)
}

func TestSignOnIsRefreshed(t *testing.T) {
	m, mux := newMock(t, httptest.NewServer), http.NewServeMux()
	mux.Handle("/token", reply(200, `{"accessToken": "new", "expiresIn": 3600}`))
	mux.HandleFunc("/federation/credentials", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": %q, "secretAccessKey": "hidden", "sessionToken": "t",
			"expiration": 9999999999000}}`, r.Header.Get("X-Amz-Sso_bearer_token"))
	})
	portal := httptest.NewServer(mux)
	defer portal.Close()
	isolate(t)
	t.Setenv("AWS_ENDPOINT_URL_SSO", portal.URL)
	t.Setenv("AWS_ENDPOINT_URL_SSO_OIDC", portal.URL)
	t.Setenv("AWS_CONFIG_FILE", writeFile(t, "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = r\n"+
		"[sso-session work]\nsso_region = us-east-1\nsso_start_url = "+portal.URL+"\n"))
	cache := filepath.Join(os.Getenv("HOME"), ".aws", "sso", "cache")
	must(t, os.MkdirAll(cache, 0o700))
	must(t, vfs.OS().WriteFileAtomic(fmt.Sprintf("%s/%x.json", cache, sha1.Sum([]byte("work"))), []byte(
		`{"accessToken": "old", "expiresAt": "2020-01-01T00:00:00Z", "clientId": "c", "clientSecret": "s",
		"refreshToken": "r"}`)))
	_, err := Open(t.Context(), m.options())
	must(t, err)
	m.wantKey(t, "new")
}
