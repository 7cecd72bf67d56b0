package pipelines

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// stepMax bounds each wait. Only a broken pipeline reaches it, even on a busy machine.
const stepMax = 5 * time.Minute

// smallJVM saves memory and CPU time. The optimizing compiler does not pay off in short runs.
var smallJVM = []string{
	"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms128M", "-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
	"-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
}

func TestMain(m *testing.M) { harness.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// need skips the test unless the programs of a Debian package are installed.
func need(t *testing.T, debianPackage string, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%s is not installed (Debian: apt-get install %s): %v", program, debianPackage, err)
		}
	}
}

// fetch copies the jars that a POM of this package lists into dir, and returns their class path.
func fetch(t *testing.T, pom, dir string) string {
	t.Helper()
	need(t, "default-jdk-headless maven", "java", "javac", "mvn")
	pom, err := filepath.Abs(pom)
	must(t, err)
	classPath, err := apachekafka.FetchPOM(pom, dir)
	must(t, err)
	return classPath
}

// spawn starts a program that ends with the test, and whose output is shown if the test fails.
func spawn(t *testing.T, name string, command ...string) *harness.Process {
	t.Helper()
	process, err := harness.Launch{Binary: command[0], Args: command[1:]}.Spawn()
	must(t, err)
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", name, process.Logs())
		}
	})
	return process
}

func spawnJava(t *testing.T, name string, args ...string) *harness.Process {
	t.Helper()
	return spawn(t, name, slices.Concat([]string{"java", "-Djava.io.tmpdir=" + t.TempDir()}, smallJVM, args)...)
}

func hasExited(process *harness.Process) bool {
	select {
	case <-process.Exited():
		return true
	default:
		return false
	}
}

// run runs a program to its end, and returns its output.
func run(t *testing.T, input string, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Stdin = "/", strings.NewReader(input) // PostgreSQL's user may not enter the working directory.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}    // This hides the user's proxy, profile and PG variables.
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s\nThe input was:\n%s", command, err, out, input)
	}
	return strings.TrimSpace(string(out))
}

// snippet returns the page's code block that starts with firstLine. The block is indented as much as that line.
// replacements are pairs of old and new text, and each old text must occur.
func snippet(t *testing.T, firstLine string, replacements ...string) string {
	t.Helper()
	indent := firstLine[:len(firstLine)-len(strings.TrimLeft(firstLine, " "))]
	block := strings.ReplaceAll("\n"+harness.Snippet(t, "kafka/integrations.md", firstLine), "\n"+indent, "\n")
	for pair := range slices.Chunk(replacements, 2) {
		if !strings.Contains(block, pair[0]) {
			t.Fatalf("the block %q of the page does not contain %q", firstLine, pair[0])
		}
	}
	return strings.NewReplacer(replacements...).Replace(block)
}

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := harness.FreeAddr()
	must(t, err)
	return addr
}
