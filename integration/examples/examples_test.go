package examples

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	root = "../.."
	page = "docs/start/clients.md"
)

// scriptMax bounds the commands of one page, including the download of the client.
const scriptMax = 8 * time.Minute

// quickStart describes one section of the page and its directory in docs/examples.
type quickStart struct {
	language string
	heading  string
	source   string             // file that the section quotes
	probe    string             // command that fails if a required program is missing
	debian   string             // packages that provide the required programs
	check    string             // command that checks the types, unless the compiler does
	worker   string             // command that starts the HTTP worker, if the page has one
	client   *appclients.Client // library that the worker needs
	// isService means that the program runs until it is stopped.
	isService bool
}

var quickStarts = []quickStart{
	{
		language: "java",
		heading:  "Java", source: "src/main/java/example/Reminders.java",
		probe: "command -v javac && command -v mvn", debian: "default-jdk-headless maven", isService: true,
	},
	{
		language: "python", heading: "Python", source: "quickstart.py", worker: "python3 worker.py",
		probe: "python3 -c 'import ensurepip'", debian: "python3-venv", client: appclients.Python,
		check: ".venv/bin/pip install --quiet --no-compile mypy==2.5.0 && .venv/bin/mypy --strict quickstart.py endpoint.py",
	},
	{
		language: "node", heading: "Node.js", source: "quickstart.js", worker: "node worker.js",
		probe: "command -v node && command -v npm", debian: "npm", client: appclients.Node,
		check: "npm run check",
	},
	{language: "go", heading: "Go", source: "main.go", probe: "command -v go", debian: "golang", isService: true},
}

// colorReset is printed by Debian's Maven, even if the output is not a terminal.
const colorReset = "\x1b[0m"

var consoleBlock = regexp.MustCompile("(?s)```console\n(.*?) *```")

func TestMain(m *testing.M) { harness.Main(m, appclients.Remove) }

func (q quickStart) dir() string { return path.Join("docs/examples", q.language) }

// section returns the text below a heading of the page.
func section(t *testing.T, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(read(t, page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestPageQuotesTheSource(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	firstBlock := regexp.MustCompile("(?s)```\\w+\n(.+?)```")
	for _, q := range quickStarts {
		name, block := path.Join(q.dir(), q.source), firstBlock.FindStringSubmatch(section(t, q.heading))
		if block == nil || !strings.Contains(words(read(t, name)), words(block[1])) {
			t.Errorf("the first code block under %q in %s is not a part of %s", q.heading, page, name)
		}
	}
}

func TestWorkQueuesShowsTheSpringWorker(t *testing.T) {
	_, code, _ := strings.Cut(read(t, "docs/queues/kafka-workers.md"), "```java\n")
	code, _, _ = strings.Cut(code, "```")
	source := strings.ReplaceAll(read(t, "docs/examples/java/src/main/java/example/Reminders.java"), "\n  ", "\n")
	if code == "" || !strings.Contains(source, code) {
		t.Errorf("the page's code is not a part of the Java quick start:\n%s", code)
	}
}

// TestQuickStarts runs each section's commands. It repeats the last block, which starts the program,
// because a second run must print the same lines. A service runs once.
func TestQuickStarts(t *testing.T) {
	for _, q := range quickStarts {
		t.Run(q.language, func(t *testing.T) {
			harness.Parallel(t)
			q.need(t)
			blocks := consoleBlock.FindAllStringSubmatch(section(t, q.heading), -1)
			if len(blocks) == 0 {
				t.Fatalf("%s has no console block", q.heading)
			}
			server, dir := harness.Start(t, harness.Options{}), copyExample(t, q)
			if q.isService {
				testService(t, server, dir, blocks)
				return
			}
			script, want := transcript(append(blocks, blocks[len(blocks)-1]))
			if got := shell(t, server, dir, script); !matches(got, want) {
				t.Errorf("the commands of %s printed\n%s\nwant\n%s", q.heading, got, want)
			}
			list := `"$CHRONOS" schedule list --topic quickstart-reminders --http ` + server.HTTPAddr() + " 2>&1"
			if got := shell(t, server, dir, list); got != "there are no pending records\n" {
				t.Errorf("the program has not cancelled its reminder:\n%s", got)
			}
			if q.check != "" {
				shell(t, server, filepath.Join(dir, q.dir()), q.check)
			}
		})
	}
}

func (q quickStart) need(t *testing.T) {
	t.Helper()
	if err := exec.Command("sh", "-c", q.probe).Run(); err != nil {
		harness.Missing(t, "%s: %v (Debian: apt-get install %s)", q.probe, err, q.debian)
	}
}

// transcript splits matches of consoleBlock into their commands and their output.
func transcript(blocks [][]string) (script, output string) {
	for _, block := range blocks {
		for line := range strings.Lines(block[1]) {
			if text, isCommand := strings.CutPrefix(strings.TrimLeft(line, " "), "$ "); isCommand {
				script += text
			} else {
				output += text
			}
		}
	}
	return script, output
}

// matches compares an output with that on a page, where the line "..." stands for any lines.
func matches(got, want string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(want), `\.\.\.`+"\n", `(.*\n)*`)
	return regexp.MustCompile(`\A` + pattern + `\z`).MatchString(got)
}

// copyExample returns a temporary directory with the example at its path in the repository. The
// copy omits the files that Git ignores, such as a developer's node_modules.
func copyExample(t *testing.T, q quickStart) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("bash", "-o", "pipefail", "-c",
		`git ls-files --cached --others --exclude-standard "$1" | tar -cf - -T - | tar -C "$2" -xf -`, "bash", q.dir(), dir)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", q.dir(), err, out)
	}
	return dir
}

// shell runs a script in dir against the server, and returns its standard output. Every command of
// the script must succeed.
func shell(t *testing.T, server *harness.Server, dir, script string) string {
	t.Helper()
	cmd := shellCommand(t, server, dir, script)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s\nfailed: %v\n%s%s", script, err, out, &stderr)
	}
	return strings.ReplaceAll(string(out), colorReset, "")
}

func shellCommand(t *testing.T, server *harness.Server, dir, script string) *exec.Cmd {
	t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), scriptMax)
	t.Cleanup(cancel)
	const prelude = `chronos() { "$CHRONOS" "$@" --bootstrap "$CHRONOS_BOOTSTRAP"; }` + "\n"
	cmd := exec.CommandContext(ctx, "bash", "-ec", prelude+script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CHRONOS="+binary, "CHRONOS_BOOTSTRAP="+server.Addr(),
		"MAVEN_OPTS=-XX:TieredStopAtLevel=1 "+os.Getenv("MAVEN_OPTS")) // Short runs gain nothing from optimization.
	// A timeout kills the script's programs too.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}
