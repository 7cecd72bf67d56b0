package java

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// programMax bounds the build, with its downloads, and one run of a program. A program ends by
// itself well before.
const programMax = 4 * time.Minute

// shortLived is the option of a JVM that ends before its best compiler would have paid.
const shortLived = "-XX:TieredStopAtLevel=1"

// programs are the built ones. They are built at the first use.
var programs struct {
	sync.Once
	dir string
	err error
}

func TestMain(m *testing.M) {
	harness.Main(m, func() error { return os.RemoveAll(programs.dir) })
}

// buildPrograms has Maven compile the programs and copy their libraries.
func buildPrograms() {
	dir, err := os.MkdirTemp("", "chronos-java-")
	if err != nil {
		programs.err = err
		return
	}
	programs.dir = dir
	ctx, cancel := context.WithTimeout(context.Background(), programMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, "mvn", "--quiet", "--batch-mode", "-Doutput="+dir, "process-classes")
	cmd.Env = append(os.Environ(), "MAVEN_OPTS="+shortLived+" "+os.Getenv("MAVEN_OPTS"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		programs.err = fmt.Errorf("mvn process-classes: %w\n%s", err, out)
	}
}

// run runs a program against a server of its own and wants it to end with 0.
func run(t *testing.T, program string, args ...string) {
	t.Helper()
	t.Parallel()
	needPrograms(t)
	server := harness.Start(t, harness.Options{})
	args = append([]string{server.Addr()}, args...)
	classes := filepath.Join(programs.dir, "classes") + ":" + libraries()
	t.Logf("%s", runClass(t, []string{"-cp", classes}, "com.chronosdb.clients."+program, args...))
}

// libraries returns the class path of all that Maven has fetched.
func libraries() string { return filepath.Join(programs.dir, "lib", "*") }

// needPrograms builds the programs, unless that is done.
func needPrograms(t *testing.T) {
	t.Helper()
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%s is not installed (Debian: apt-get install default-jdk-headless maven): %v",
				tool, err)
		}
	}
	programs.Do(buildPrograms)
	if programs.err != nil {
		t.Fatal(programs.err)
	}
}

// runClass runs the main method of a class, wants it to end with 0, and returns what it has printed.
func runClass(t *testing.T, options []string, class string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programMax)
	defer cancel()
	all := slices.Concat(options, []string{
		shortLived, "-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", class,
	}, args)
	out, err := exec.CommandContext(ctx, "java", all...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", class, args, err, out)
	}
	return string(out)
}

// TestWordCount: every word of lines with message ids is counted, though each becomes a record with
// the headers of its line.
func TestWordCount(t *testing.T) {
	for _, guarantee := range []string{"at_least_once", "exactly_once_v2"} {
		t.Run(guarantee, func(t *testing.T) { run(t, "WordCount", guarantee) })
	}
}

// TestRetryTopics: a record that fails each time passes through each retry topic and ends in the
// dead-letter topic, once.
func TestRetryTopics(t *testing.T) { run(t, "RetryTopics") }
