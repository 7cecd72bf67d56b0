package remote

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestPrecedenceOfAddresses(t *testing.T) {
	const profiles = "profiles: {a: {bootstrap: 'a:1', http: 'a:2'}, b: {bootstrap: 'b:1'}, c: {bootstrap: 'c:1'}}\n"
	const current, corrupt = profiles + "current: c", "profiles: ["
	for _, c := range []struct{ flags, bootstrap, name, file, want string }{
		{"--bootstrap f:1 --profile a", "e:1", "b", current, "{[f:1] }"},
		{"--http f:2 --profile a", "e:1", "b", current, "{[] f:2}"},
		{"--profile a", "e:1", "b", current, "{[a:1] a:2}"},
		{"", "e:1, e:2", "a", current, "{[e:1 e:2] }"},
		{"", "", "b\r", current, "{[b:1] }"},
		{"", " ", "", current, "{[c:1] }"},
		{"", "", "", profiles, "{[127.0.0.1:9092] 127.0.0.1:8080}"},
		{"--bootstrap f:1", "e:x", "x", corrupt, "{[f:1] }"},
		{"", "e:1", "x", corrupt, "{[e:1] }"},
		{"", "", "", corrupt, "correct or delete the file"},
		{"", "e:x", "", current, `environment variable CHRONOS_BOOTSTRAP="e:x"`},
		{"", "", "x", current, "the profiles are a, b, c (the name comes from CHRONOS_PROFILE)"},
		{"--bootstrap f:1 --profile x", "", "", current, `there is no profile "x"`},
		{"", "", "", profiles + "current: x", "the name comes from chronos profile use"},
	} {
		home := t.TempDir()
		t.Setenv("HOME", home)
		t.Setenv("XDG_CONFIG_HOME", home)
		t.Setenv(profile.BootstrapEnv, c.bootstrap)
		t.Setenv(profile.NameEnv, c.name)
		dir, _ := os.UserConfigDir()
		if err := os.MkdirAll(filepath.Join(dir, "chronos"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "chronos", "profiles.yaml"), []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		command := New(clock.Real())
		if err := command.NewHTTPCommand(&cobra.Command{}).ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		found, err := command.addresses.target()
		got := fmt.Sprintf("{%v %s}", found.Bootstrap, found.HTTP)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
