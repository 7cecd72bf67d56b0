package remote

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/log/clock"
)

// isolate gives the test its own configuration directory.
func isolate(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
}

func TestCredentialsStayWithTheirAddresses(t *testing.T) {
	isolate(t)
	file := profile.File{Current: "p", Profiles: map[string]profile.Profile{
		"p": {Bootstrap: []string{"a:1", "b:1"}, HTTP: "https://a:2", Security: profile.Security{User: "u"}},
	}}
	if err := file.Save(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		flags, bootstrap, name string
		areSent                bool
	}{
		{"", "", "", true},
		{"--bootstrap B:1", "", "", true},
		{"--http https://a:2", "", "", true},
		{"", "a:1", "", true},
		{"--bootstrap x:1 --profile p", "", "", true},
		{"", "x:1", "p", true},
		{"--bootstrap a:1,x:1", "", "", false},
		{"--bootstrap a:3", "", "", false},
		{"--bootstrap a:1 --http https://x:2", "", "", false},
		{"--http a:2", "", "", false},
		{"--bootstrap x:1", "", "p", false},
		{"", "x:1", "", false},
		{"", "x:1", " ", false},
	} {
		t.Setenv(profile.BootstrapEnv, c.bootstrap)
		t.Setenv(profile.NameEnv, c.name)
		command := New(clock.Real())
		if err := command.NewHTTPCommand(&cobra.Command{}).ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		if got, err := command.addresses.resolve(); err != nil || got.credentials.UsesSASL() != c.areSent {
			t.Errorf("%+v: got %+v (%v)", c, got.credentials, err)
		}
	}
}

// TestLoginNeedsTLSBeyondLoopback only builds the messages, and opens no connection.
func TestLoginNeedsTLSBeyondLoopback(t *testing.T) {
	for _, c := range []struct {
		url              string
		insecure, isSent bool
	}{
		{"http://a:1", false, false},
		{"http://a:1", true, true},
		{"https://a:1", false, true},
		{"http://[::1]:1", false, true},
	} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", c.url, nil)
		login := credentials{password: "secret"}
		login.User, login.Insecure, login.TLS = "u", c.insecure, new(r.TLS != nil)
		if err := login.authenticate(r); IsAccessError(err) == c.isSent || (len(r.Header) > 0) != c.isSent {
			t.Errorf("%+v: the headers are %v (%v)", c, r.Header, err)
		}
		for _, m := range login.mechanisms() {
			_, first, err := m.Authenticate(t.Context(), r.Host)
			if (first != nil) != c.isSent || m.Name() == profile.Plain && r.TLS == nil {
				t.Errorf("%+v: %s sends %q (%v)", c, m.Name(), first, err)
			}
		}
	}
}

func TestServerCannotDemandEndlessIterations(t *testing.T) {
	login := credentials{User: "u", Insecure: true, password: "secret"}
	for count, isAccepted := range map[string]bool{"4096": true, "16385": false, "+2000000000": false} {
		session, first, err := login.mechanisms()[0].Authenticate(t.Context(), "a:1")
		if err != nil {
			t.Fatal(err)
		}
		_, nonce, _ := strings.Cut(string(first), ",r=")
		if _, _, err := session.Challenge([]byte("r=" + nonce + "x,s=c2FsdA==,i=" + count)); (err == nil) != isAccepted {
			t.Errorf("%s iterations: %v", count, err)
		}
	}
}
