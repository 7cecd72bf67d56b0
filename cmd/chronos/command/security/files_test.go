package security

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/log/clock"
)

// isolate runs the test in an empty directory, which is also the configuration directory.
func isolate(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv(profile.BootstrapEnv, "")
	t.Setenv(profile.NameEnv, "")
}

// expect runs a command line, and checks that its output or its error contains want.
func expect(t *testing.T, line, want string) {
	t.Helper()
	var out bytes.Buffer
	root := &cobra.Command{Use: "chronos", SilenceUsage: true}
	root.AddCommand(Commands(clock.Real())...)
	root.SetArgs(strings.Split(line, " "))
	root.SetOut(&out)
	root.SetErr(&out)
	if _ = root.Execute(); !strings.Contains(out.String(), want) {
		t.Errorf("%s printed\n%s\nwant %q", line, &out, want)
	}
}

// snapshot returns the contents of all files by path, and checks the modes of the secrets.
func snapshot(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	if err := filepath.Walk(".", func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		if (strings.Contains(files[path], "PRIVATE KEY") || info.Name() == passwordFile) && info.Mode() != secretMode {
			t.Errorf("%s has the mode %s", path, info.Mode())
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

func TestRefusedCommandsChangeNoFile(t *testing.T) {
	isolate(t)
	expect(t, "secure sec --host a", "current profile: a")
	expect(t, "cert issue sec --user robot", "wrote")
	expect(t, "cert issue sec --user half", "wrote")
	if err := os.Remove("sec/clients/half.crt"); err != nil {
		t.Fatal(err)
	}
	before := snapshot(t)
	for line, want := range map[string]string{
		"secure sec --host b":                   "is not empty",
		"secure new --host a":                   "profile a already exists",
		"secure new":                            "--host is required",
		"secure new --host b:9092":              "without a scheme or a port",
		"secure new --host ../b":                "want the host name",
		"secure new --host 0.0.0.0":             "want the host name",
		"secure new --host *.b":                 "cannot be a wildcard",
		"secure new --host b,*.*.b":             "want the host name",
		"secure new --host b --host B":          "given twice",
		"secure new --host b --host localhost":  "only one is on loopback",
		"secure new --host b --kafka-port 9093": "must differ",
		"secure n,w --host b":                   "contains a comma",
		"cert issue sec --user robot":           "pass --renew",
		"cert issue sec --user half":            "never overwritten",
		"cert issue sec --host a":               "pass --renew",
		"cert issue sec --host b --renew":       "omit --renew",
		"cert issue sec --host a,c --renew":     "keeps a broker's names",
		"cert issue sec --user ../ca":           "want a letter or digit",
		"cert issue sec --user admin":           "choose another name",
		"cert issue sec --user u --host b":      "either one --user or one --host",
		"cert issue sec/a --user u":             "that chronos secure has written",
	} {
		expect(t, line, want)
		if !maps.Equal(before, snapshot(t)) {
			t.Fatalf("%s has changed the files", line)
		}
	}
	expect(t, "secure new --host a --profile second", "to go back: chronos profile use a")
}

func TestRenewalKeepsKeysAndNames(t *testing.T) {
	isolate(t)
	expect(t, "secure sec --host a,192.0.2.1,*.pods.a --days 1", "current profile")
	expect(t, "cert issue sec --user robot --days 1", "wrote")
	before := snapshot(t)
	expect(t, "cert issue sec --host a --renew", "without a restart")
	expect(t, "cert issue sec --user robot --renew", "robot.pem")
	after := snapshot(t)
	for _, c := range []struct {
		cert, key, ca, host string
		usage               x509.ExtKeyUsage
		isValid             bool
	}{
		{"a/server.crt", "a/server.key", "ca.crt", "192.0.2.1", x509.ExtKeyUsageServerAuth, true},
		{"a/server.crt", "a/server.key", "ca.crt", "", x509.ExtKeyUsageClientAuth, false},
		{"a/peer.crt", "a/peer.key", "peer-ca.crt", "a", x509.ExtKeyUsageClientAuth, true},
		{"a/peer.crt", "a/peer.key", "peer-ca.crt", "b-7.pods.a", x509.ExtKeyUsageServerAuth, true},
		{"clients/robot.pem", "clients/robot.key", "ca.crt", "", x509.ExtKeyUsageClientAuth, true},
		{"clients/robot.crt", "clients/robot.key", "peer-ca.crt", "", x509.ExtKeyUsageAny, false},
	} {
		pair, err := tls.X509KeyPair([]byte(after["sec/"+c.cert]), []byte(before["sec/"+c.key]))
		if err != nil || before["sec/"+c.key] != after["sec/"+c.key] {
			t.Fatalf("%s has another key: %v", c.cert, err)
		}
		o := x509.VerifyOptions{
			Roots: x509.NewCertPool(), DNSName: c.host, KeyUsages: []x509.ExtKeyUsage{c.usage},
			CurrentTime: clock.Real().Now().Add(100 * day),
		}
		o.Roots.AppendCertsFromPEM([]byte(before["sec/"+c.ca]))
		if _, err := pair.Leaf.Verify(o); (err == nil) != c.isValid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestConfigsForOtherMachines(t *testing.T) {
	isolate(t)
	expect(t, "secure sec --host a --host 2001:db8::2 --install-dir /etc/it's --no-profile",
		`'/etc/it'\''s/chronosdb.yaml'`)
	expect(t, "cert issue sec --host c", "wrote")
	if err := os.RemoveAll("sec/a"); err != nil {
		t.Fatal(err)
	}
	expect(t, "cert issue sec --host a,alias", "wrote")
	files := snapshot(t)
	for host, want := range map[string]map[string]string{
		"a": {"node-id": "1", "peers": "1@a:9093,2@[2001:db8::2]:9093", "join": "", "kafka-addr": "0.0.0.0:9092"},
		"c": {"node-id": "3", "peers": "", "join": "a:9093,[2001:db8::2]:9093", "tls-key": "/etc/it's/server.key"},
	} {
		var got map[string]string
		if err := yaml.Unmarshal([]byte(files["sec/"+host+"/"+configFile]), &got); err != nil {
			t.Fatal(err)
		}
		for key, value := range want {
			if got[key] != value {
				t.Errorf("%s: %s is %q, want %q", host, key, got[key], value)
			}
		}
	}
	if f, err := profile.Load(); err != nil || len(f.Profiles) > 0 {
		t.Errorf("--no-profile has left %v (%v)", f, err)
	}
}
