package integration

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// manualPageMax bounds how long the examples of one page may take; the README's demo waits for ten
// seconds.
const manualPageMax = 2 * time.Minute

// manualPrelude defines shell functions that adapt the manual's commands to the test. They use the
// test's server, make consumers exit after one record, and save "chronos serve" lines for
// startServers. Commands that build, install or test do nothing; integration/packages covers some
// of them.
const manualPrelude = `
make() { :; }
go() { :; }
git() { :; }
sudo() { :; }
docker() { :; }
journalctl() { :; }
kafka-configs.sh() { :; } # integration/java runs Kafka's own tools
chronos() {
	case "$1 $2" in
	serve*) echo "$*" >>served ;;
	"doctor --data-dir") "$CHRONOS" "$@" ;;
	schedule\ put) "$CHRONOS" "$@" --kafka "$KAFKA" ;;
	schedule\ cancel) "$CHRONOS" "$@" --http "$HTTP" --yes ;;
	schedule*|clock*|doctor*) "$CHRONOS" "$@" --http "$HTTP" ;;
	share\ work) "$CHRONOS" share work --bootstrap "$KAFKA" "${@:3}" ;;
	share\ config) "$CHRONOS" "$@" --bootstrap "$KAFKA" ;;
	share*) "$CHRONOS" "$@" --http "$HTTP" ;;
	consume*) "$CHRONOS" consume -n 1 "${@:2}" --bootstrap "$KAFKA" ;; # a later -n counts
	*) "$CHRONOS" "$@" --bootstrap "$KAFKA" ;;
	esac
}
kcat() {
	case " $* " in
	*" -C "*) command kcat "$@" -c 1 ;;
	*) command kcat "$@" ;;
	esac
}
`

// placeholders maps words in the examples that refer to objects missing from the test's server to
// the expected error. That error shows that the command line and the connection are correct.
var placeholders = map[string]string{
	"3.1042.0":       "not pending: position 3.1042.0",
	"billing":        "there is no group billing",
	"billing-1":      "billing-1: TRANSACTIONAL_ID_NOT_FOUND",
	"--start-offset": "topic orders: UNKNOWN_TOPIC_OR_PARTITION",
}

// failsOnPlaceholder reports whether a line failed only because it names one of the placeholders.
func failsOnPlaceholder(line, output string) bool {
	for word := range strings.FieldsSeq(line) {
		if want, ok := placeholders[word]; ok && strings.Contains(output, want) {
			return true
		}
	}
	return false
}

// demoLine matches the output of the README's demo.
var demoLine = regexp.MustCompile(`sent (\d\d:\d\d:\d\d), read (\d\d:\d\d:\d\d)`)

// manualPages are README and the pages under docs/.
func manualPages(t *testing.T) []string {
	t.Helper()
	root, err := harness.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages under docs/: %v", err)
	}
	return append(pages, filepath.Join(root, "README.md"))
}

// shellExamples returns the lines of a page's shell blocks.
func shellExamples(page string) []string {
	var lines []string
	inside := false
	for line := range strings.Lines(strings.ReplaceAll(page, "\\\n", "")) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```sh"
		case inside && line != "":
			lines = append(lines, line)
		}
	}
	return lines
}

// TestManualExamples runs the shell blocks of the README and the docs, except for the commands that
// manualPrelude disables.
func TestManualExamples(t *testing.T) {
	t.Parallel()
	for _, path := range manualPages(t) {
		t.Run(filepath.Base(path), func(t *testing.T) {
			t.Parallel()
			page, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			lines := shellExamples(string(page))
			if len(lines) == 0 {
				return
			}
			if filepath.Base(path) == "work-queues.md" {
				checkWorkQueue(t, string(page), lines)
				return
			}
			out := runExamples(t, harness.Start(t, harness.Options{}), lines)
			if filepath.Base(path) == "README.md" {
				checkDemo(t, out)
			}
		})
	}
}

// runExamples runs lines in one shell and returns their output. Each line that fails unexpectedly
// fails the test.
func runExamples(t *testing.T, server *harness.Server, lines []string) string {
	t.Helper()
	bin, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	stopped := harness.Start(t, harness.Options{})
	stopped.Stop()
	var script strings.Builder
	script.WriteString(manualPrelude + ": >served\n")
	for _, line := range lines {
		script.WriteString(line + "\necho \"exit code $?\"\n")
	}
	text := strings.NewReplacer("127.0.0.1:9092", server.Addr(), "/var/lib/chronosdb", stopped.DataDir()).
		Replace(script.String())
	ctx, cancel := context.WithTimeout(t.Context(), manualPageMax)
	defer cancel()
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, "bash", "-c", text)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "CHRONOS="+bin, "KAFKA="+server.Addr(), "HTTP="+server.HTTPAddr())
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	outputs := regexp.MustCompile(`exit code (\d+)\n`).Split(out.String(), -1)
	codes := regexp.MustCompile(`exit code (\d+)\n`).FindAllStringSubmatch(out.String(), -1)
	if len(codes) != len(lines) {
		t.Fatalf("%d of %d lines were run:\n%s", len(codes), len(lines), out.String())
	}
	for i, line := range lines {
		switch code := codes[i][1]; {
		case code == "0", code == "1" && failsOnPlaceholder(line, outputs[i]):
		default:
			t.Errorf("%s\nends with %s:\n%s", line, code, outputs[i])
		}
	}
	startServers(t, filepath.Join(cmd.Dir, "served"))
	return out.String()
}

// startServers starts and stops a server for each command line in file. It appends flags for free
// ports and a temporary directory, which override the earlier ones.
func startServers(t *testing.T, file string) {
	t.Helper()
	lines, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(lines)) {
		launch, _, err := harness.ServeLaunch(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		launch.Args = append(strings.Fields(line), launch.Args[1:]...)
		process, err := launch.Start()
		if err == nil {
			err = process.Stop()
		}
		if err != nil {
			t.Errorf("chronos %s%v", line, err)
		}
	}
}

// checkDemo checks the output of the README's examples: a record is read ten seconds after it was
// sent, a cancelled record is no longer pending, and a recurring record arrives three times.
func checkDemo(t *testing.T, out string) {
	t.Helper()
	if strings.Contains(out, "invoice-7") || !strings.Contains(out, "report") {
		t.Errorf("the list of pending records does not match the examples:\n%s", out)
	}
	if !strings.Contains(out, "tick\ntick\ntick\n") {
		t.Errorf("the recurring record did not come three times:\n%s", out)
	}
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
