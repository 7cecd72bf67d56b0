package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// manualPageMax bounds how long the commands of one page may take.
const manualPageMax = 4 * time.Minute

// manualPrelude stands in for a machine on which the package is installed and the service runs.
const manualPrelude = `
systemctl() {
	case $1 in
	start)
		chronos serve --data-dir /var/lib/chronosdb --kafka-addr 127.0.0.1:9092 --http-addr 127.0.0.1:8080 \
			>>service.log 2>&1 &
		service=$!
		chronos cluster wait --bootstrap 127.0.0.1:9092 >>service.log 2>&1 ;;
	stop) kill $service && wait $service ;;
	*) return 1 ;;
	esac
}
sudo() {
	case $1 in
	apt) systemctl stop && systemctl start ;; # An upgrade restarts the service. Package packages runs the real apt.
	chown) ;; # All commands run as one user.
	systemctl | chronos | mkdir | cp | mv) "$@" ;;
	*) echo "the test does not run: sudo $1"; return 1 ;;
	esac
}
trap 'kill -KILL $(jobs -p) 2>/dev/null; wait 2>/dev/null' EXIT
export CHRONOS_BOOTSTRAP=127.0.0.1:9092 CHRONOS_JOURNAL_SIZE=64MiB
systemctl start || { cat service.log; exit 1; }
set -o pipefail
trap 'failed=$?' ERR
`

// stepEnd follows the output of each step, and has the exit code of its last failed command.
var stepEnd = regexp.MustCompile(`end of the step, exit code (\d+)\n`)

// demoLine matches the output of the README's demo.
var demoLine = regexp.MustCompile(`sent (\d\d:\d\d:\d\d), read (\d\d:\d\d:\d\d)`)

// TestManual runs the commands of the README and of each page in docs, and compares their output with the page.
func TestManual(t *testing.T) {
	harness.Parallel(t)
	requireManualPrograms(t)
	paths, err := filepath.Glob("../docs/*/*.md")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no pages under docs/: %v", err)
	}
	for _, path := range append(paths, "../README.md") {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		steps := manualSteps(string(page))
		if len(steps) == 0 {
			continue
		}
		name := strings.TrimPrefix(strings.TrimPrefix(path, "../"), "docs/")
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			switch name {
			case "queues/queues.md":
				checkWorkQueue(t, steps)
			case "queues/workers.md": // The page starts a program from docs/examples.
				docs, err := filepath.Abs("../docs")
				if err != nil {
					t.Fatal(err)
				}
				runManual(t, slices.Insert(steps, 0, manualStep{command: fmt.Sprintf("ln -s %q docs\n", docs)}))
			case "operate/tiered-storage.md": // A directory stands in for the bucket in the page's configuration file.
				runManual(t, slices.Insert(steps, 0, manualStep{command: "export CHRONOS_REMOTE_STORAGE=$PWD/remote\n"}))
			case "README.md":
				checkDemo(t, runManual(t, steps))
			default:
				runManual(t, steps)
			}
		})
	}
}

func requireManualPrograms(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		harness.Skip(t, "each page needs a loopback address of its own, which only Linux offers without setup")
	}
	for _, program := range []string{"bash", "kcat", "curl", "openssl", "python3"} {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%s is not installed: %v", program, err)
		}
	}
}

// manualHosts counts the loopback addresses that this process has given to pages.
var manualHosts atomic.Int32

// runManual runs steps in one shell beside a new server, checks their results, and returns all their output.
//
// The server has a loopback address of its own in place of 127.0.0.1, so that pages can run at the same time with
// the ports that they name. Daily jobs run half a day from now in place of 09:30, so that none falls due in the test.
func runManual(t *testing.T, steps []manualStep) string {
	t.Helper()
	dir, pid := t.TempDir(), os.Getpid()
	host := fmt.Sprintf("127.%d.%d.%d", 100+pid/250%100, pid%250, 1+manualHosts.Add(1)%250)
	script := manualPrelude
	for _, s := range steps {
		script += "failed=0\n" + s.command + "echo \"end of the step, exit code $failed\"\n"
	}
	cron := fmt.Sprintf("30 %d * * ", (time.Now().UTC().Hour()+12)%24)
	out := runShell(t, dir, strings.NewReplacer("127.0.0.1", host, "30 9 * * ", cron,
		"/var/lib/chronosdb", dir+"/chronosdb", " /backup", " "+dir+"/backup").Replace(script))
	out = strings.NewReplacer(host, "127.0.0.1", cron, "30 9 * * ",
		dir+"/chronosdb", "/var/lib/chronosdb", dir, "").Replace(out)
	outputs, ends := stepEnd.Split(out, -1), stepEnd.FindAllStringSubmatch(out, -1)
	if len(ends) != len(steps) {
		t.Fatalf("%d of %d steps have ended:\n%s", len(ends), len(steps), out)
	}
	compared := 0
	for i, s := range steps {
		if s.isShown {
			compared++
		}
		got := strings.Split(strings.TrimSuffix(outputs[i], "\n"), "\n")
		if outputs[i] == "" {
			got = nil
		}
		if code := ends[i][1]; code != "0" && !s.mayFail() {
			t.Errorf("line %d: %sexits with %s:\n%s", s.line, s.command, code, outputs[i])
		} else if s.isShown && !s.matches(got) {
			t.Errorf("line %d: %sprints:\n%sbut the page shows:\n%s",
				s.line, s.command, outputs[i], strings.Join(s.output, "\n"))
		}
	}
	t.Logf("compared %d commands, and ran %d sh blocks", compared, len(steps)-compared)
	return out
}

// runShell runs a script in dir with chronos on the PATH, and returns its output. It then kills the processes that
// the script has left running.
func runShell(t *testing.T, dir, script string) string {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	bin := t.TempDir()
	if err := os.Symlink(mustBinary(t), filepath.Join(bin, "chronos")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), manualPageMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, out, out, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CHRONOS_") })
	cmd.Env = append(cmd.Env, "PATH="+bin+":"+os.Getenv("PATH"), "HOME="+dir, "XDG_CONFIG_HOME="+dir,
		"TMPDIR="+dir, "TZ=UTC", "no_proxy=*")
	runErr := cmd.Run()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // It fails if no process is left.
	}
	text, err := os.ReadFile(out.Name())
	if runErr != nil || err != nil {
		t.Fatalf("the shell ends with %v, %v:\n%s", runErr, err, text)
	}
	return string(text)
}

// runCommands runs shell commands against a server. Each of them must succeed.
func runCommands(t *testing.T, server *harness.Server, commands string) {
	t.Helper()
	runShell(t, t.TempDir(), "set -e\nexport CHRONOS_BOOTSTRAP="+server.Addr()+"\n"+commands)
}

// checkDemo checks the output of the README's commands: a record is read ten seconds after it was
// sent. The Python library's test_readme.py runs the other examples.
func checkDemo(t *testing.T, out string) {
	t.Helper()
	found := demoLine.FindStringSubmatch(out)
	if found == nil {
		t.Fatalf("the demo printed no %q:\n%s", demoLine, out)
	}
	sent, err := time.Parse(time.TimeOnly, found[1])
	if err != nil {
		t.Fatal(err)
	}
	read, err := time.Parse(time.TimeOnly, found[2])
	if err != nil {
		t.Fatal(err)
	}
	// Both times are truncated to seconds, and midnight may lie between them.
	took := (read.Sub(sent) + 24*time.Hour) % (24 * time.Hour)
	if took < 10*time.Second || took > manualPageMax {
		t.Errorf("the demo's record came %v after it was sent, want ten seconds", took)
	}
}

// TestManualShowsTheChronostestExample checks that the test in docs/tools/testing.md is the package's
// runnable example.
func TestManualShowsTheChronostestExample(t *testing.T) {
	page, pageErr := os.ReadFile("../docs/tools/testing.md")
	source, err := os.ReadFile("chronostest/example_test.go")
	if err = errors.Join(err, pageErr); err != nil {
		t.Fatal(err)
	}
	_, body, _ := strings.Cut(string(page), "(t *testing.T) {\n")
	body, _, _ = strings.Cut(body, "}\n```")
	if body == "" || !strings.Contains(string(source), "\n\n"+body+"\t// Output:") {
		t.Errorf("the page's test is not an example of package chronostest:\n%s", body)
	}
}
