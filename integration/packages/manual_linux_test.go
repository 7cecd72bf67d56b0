package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/links"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// manualLine returns the first line of docs/start/install.md that begins with start, ignoring
// indentation and a prompt.
func manualLine(t *testing.T, start string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/start/install.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(page)) {
		line = strings.TrimPrefix(strings.TrimLeft(line, " "), "$ ")
		if strings.HasPrefix(line, start) {
			return strings.ReplaceAll(line, "amd64", runtime.GOARCH)
		}
	}
	t.Fatalf("docs/start/install.md has no command %q", start)
	return ""
}

// TestManualInstalls runs the sudo commands of docs/start/install.md.
func TestManualInstalls(t *testing.T) {
	s := newSystem(t)
	if err := build(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(s.root, "run", "dist"), os.DirFS(dist)); err != nil {
		t.Fatal(err)
	}
	sudo := func(start string) { s.shell(`sudo() { "$@"; }; cd /run; ` + manualLine(t, "sudo "+start)) }
	sudo("apt install")
	s.configure()
	sudo("systemctl enable --now chronosdb")
	s.chronos("echo remind | chronos produce reminders --in 1s")
	if got := s.consume(); got != "remind" {
		t.Errorf("read %q, want the scheduled record", got)
	}
	s.checkRemoved(s.command("dpkg", "--purge", "chronosdb"))
	sudo("rm -r")
	s.shell("[ ! -e " + dataDir + " ] && ! getent passwd chronosdb")
	sudo("tar")
	s.command("/usr/local/bin/chronos", "version")
}

func TestArchiveHasTheManualAndTheNotices(t *testing.T) {
	if err := build(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", `tar -C "$2" -xf "$1"/*.tar.gz --strip-components 1`, "sh", dist, dir)
	if err := run(cmd, commandMax, nil); err != nil {
		t.Fatal(err)
	}
	checkManual(t, dir)
	checkNotices(t, filepath.Join(dir, noticesName), filepath.Join(dir, "chronos"))
}

// checkManual checks that dir has the README and all of docs/, that every user can read them, and
// that all links and anchors resolve within dir.
func checkManual(t *testing.T, dir string) {
	t.Helper()
	names, err := exec.Command("git", "-C", "../..", "ls-files", "README.md", "LICENSE", "docs").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(names)) {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("the manual is incomplete: %v", err)
		} else if info.Mode() != 0o644 {
			t.Errorf("%s has mode %v, want -rw-r--r--", name, info.Mode())
		}
	}
	if err := links.Check(os.DirFS(dir)); err != nil {
		t.Errorf("the manual in %s has dead links:\n%v", dir, err)
	}
}

// TestMakeRun runs the README's first command, with free ports and a temporary data directory.
func TestMakeRun(t *testing.T) {
	// Build first, because the startup timeout is too short for a build.
	if err := run(exec.Command("make", "-C", "../..", "build"), buildMax, nil); err != nil {
		t.Fatal(err)
	}
	addr, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	process, err := harness.Launch{
		Binary: "make", HTTPAddr: addr, AnyHealth: true,
		Args: []string{
			"-C", "../..", "--assume-old", "build", "run",
			"ARGS=--kafka-addr 127.0.0.1:0 --data-dir " + dir + " --http-addr " + addr,
		},
	}.Start()
	if err != nil {
		t.Fatal(err)
	}
	stopped := process.Stop() // make forwards the signal and is then killed by it.
	if _, err := os.Stat(filepath.Join(dir, "clean-stop")); err != nil {
		t.Errorf("the server did not stop cleanly: %v; %v", err, stopped)
	}
}
