package profile

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// isolate gives the test its own configuration directory, and returns the profile file's path.
func isolate(t *testing.T) string {
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "XDG_CONFIG_HOME": home, BootstrapEnv: "", NameEnv: ""} {
		t.Setenv(name, value)
	}
	path, err := location()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// run runs chronos profile, and returns its output and error.
func run(line string) string {
	var out bytes.Buffer
	cmd := New()
	cmd.SilenceUsage = true
	cmd.SetArgs(strings.Fields(line))
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	_ = cmd.Execute() // cobra prints the error.
	return strings.TrimSpace(out.String())
}

func TestCommands(t *testing.T) {
	path := isolate(t)
	for _, step := range [][2]string{
		{"list", "there are no profiles; create one with chronos profile set"},
		{"set a", "Error: --bootstrap is required"},
		{"set null --bootstrap x,y:1", "saved profile null; to make it current, run chronos profile use null"},
		{"use null", "the current profile is null"},
		{
			"set b --bootstrap ::1 --http z:2 -o json",
			`{"name":"b","current":false,"bootstrap":["[::1]:9092"],"http":"z:2"}`,
		},
		{"use c", `Error: there is no profile "c"; the profiles are b, null`},
		{"delete b --dry-run", "would delete profile b\nnothing was changed: --dry-run"},
		{"list", "NAME  CURRENT  BOOTSTRAP   HTTP\nb     no       [::1]:9092  z:2\nnull  yes      x:9092,y:1  -"},
		{"delete null", "deleted profile null; no profile is current"},
		{"use b", "the current profile is b"},
		{"set b --bootstrap w:1", "saved profile b"},
		{"use --none", "no profile is current"},
		{"list -o json", `{"name":"b","current":false,"bootstrap":["w:1"]}`},
	} {
		if got := run(step[0]); got != step[1] {
			t.Errorf("%s printed\n%s\nwant\n%s", step[0], got, step[1])
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v (%v), want mode 0600", info, err)
	}
	t.Setenv(BootstrapEnv, "e:1")
	if got := run("use b"); !strings.Contains(got, "CHRONOS_BOOTSTRAP is set, and overrides") {
		t.Errorf("use printed %q, want a notice about the variable", got)
	}
}

func TestHandEditedFile(t *testing.T) {
	path := isolate(t)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	const a = "profiles:\n  a:\n"
	for text, want := range map[string]string{
		"":                      "",
		"current:\nprofiles:\n": "",
		"current: gone\n":       "",
		"\ufeffprofiles:\r\n  a:\r\n    bootstrap: x:1, y\r\n": "",
		"profiles: [":                     "line 1",
		"\x00\x00":                        "control characters",
		"hello":                           `line 1: want lines of the form "key: value"`,
		"currnt: a":                       `line 1: unknown key "currnt"`,
		"profiles:\n  a b:\n":             "line 2: invalid profile name",
		a:                                 `line 2: profile "a" has no bootstrap addresses`,
		a + "    bootstrap: x:y\n":        "line 3: bootstrap: want a port",
		a + "    bootstrap: {x: 1}\n":     "line 3: want a plain value",
		a + "    brokers: x:1\n":          `line 3: unknown key "brokers"`,
		a + "    bootstrap: x:1\n  a: \n": `line 4: key "a" was already given on line 2`,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got := run("set new --bootstrap z:1")
		after, _ := os.ReadFile(path)
		switch {
		case want == "" && !strings.HasPrefix(got, "saved"):
			t.Errorf("%q is not accepted: %s", text, got)
		case want != "" && (!strings.Contains(got, want) || !strings.Contains(got, path) || string(after) != text):
			t.Errorf("%q gives %q and becomes %q; want an error with %q and no change", text, got, after, want)
		}
	}
}

func TestAccountWithoutHomeHasNoProfiles(t *testing.T) {
	isolate(t)
	t.Setenv("XDG_CONFIG_HOME", "")
	for _, home := range []string{"", os.DevNull} {
		t.Setenv("HOME", home)
		if f, err := Load(); err != nil || len(f.Profiles) != 0 {
			t.Errorf("HOME=%q gives %v (%v), want no profiles", home, f, err)
		}
	}
}

func TestCredentials(t *testing.T) {
	path := isolate(t)
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"pw": "hunter2\n", "empty": "\n", "two": "hunter2\nmore"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for flags, want := range map[string]string{
		"--user u --password-file pw --tls --insecure --mechanism plain --http HTTPS://x:2": "saved",

		"--password-file pw":             "require --user",
		"--user u --token-file pw":       "cannot be used together",
		"--user u --password-file none":  "no such file",
		"--user u --password-file empty": "is empty",
		"--user u --password-file two":   "one line",
		"--ca pw":                        "no certificate in PEM",
		"--cert pw":                      "no complete PEM block",
	} {
		if got := run("set a --bootstrap x " + flags); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s printed %q, want %q", flags, got, want)
		}
	}
	file, _ := filepath.Abs("pw")
	want := `"http":"https://x:2","tls":true,"user":"u","password_file":"` + file + `","mechanism":"PLAIN","insecure":true`
	saved, _ := os.ReadFile(path)
	if got := run("list -o json"); !strings.Contains(got, want) || bytes.Contains(saved, []byte("hunter2")) {
		t.Errorf("the profile is %s, want %s; the file is\n%s", got, want, saved)
	}
}

func TestSecretAsEditorsSaveIt(t *testing.T) {
	for _, text := range []string{"a b", "\ufeffa b\r\n", "\xff\xfea\x00 \x00b\x00\r\x00\n\x00"} {
		if got, err := ReadSecret(strings.NewReader(text)); got != "a b" || err != nil {
			t.Errorf("%q gives %q (%v)", text, got, err)
		}
	}
}
