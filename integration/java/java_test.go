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

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// programMax bounds the build, with its downloads, and one run of a program. A program ends by
// itself well before.
const programMax = 4 * time.Minute

// shortLived disables the JVM's optimizing compiler, which does not pay off in short runs.
const shortLived = "-XX:TieredStopAtLevel=1"

// programs is the result of the Maven build, which runs on first use.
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

// run runs a program against a new server and expects exit code 0.
func run(t *testing.T, program string, args ...string) {
	t.Helper()
	harness.Parallel(t)
	needPrograms(t)
	server := harness.Start(t, harness.Options{})
	args = append([]string{server.Addr()}, args...)
	classes := filepath.Join(programs.dir, "classes") + ":" + libraries()
	t.Logf("%s", runClass(t, []string{"-cp", classes}, "com.chronosdb.clients."+program, args...))
}

// libraries returns the class path of the libraries that Maven downloaded.
func libraries() string { return filepath.Join(programs.dir, "lib", "*") }

// needJava skips or fails the test where the JDK or Maven is missing.
func needJava(t *testing.T) {
	t.Helper()
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%s is not installed (Debian: apt-get install default-jdk-headless maven): %v",
				tool, err)
		}
	}
}

// needPrograms builds the programs on the first call.
func needPrograms(t *testing.T) {
	t.Helper()
	needJava(t)
	programs.Do(buildPrograms)
	if programs.err != nil {
		t.Fatal(programs.err)
	}
}

// runClass runs the main method of a class, expects exit code 0, and returns the output.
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

// TestWordCount checks that Kafka Streams counts every word, although each word's record inherits
// the message ID header of its line.
func TestWordCount(t *testing.T) {
	for _, guarantee := range []string{"at_least_once", "exactly_once_v2"} {
		t.Run(guarantee, func(t *testing.T) { run(t, "WordCount", guarantee) })
	}
}

// TestRetryTopics checks that a record that always fails passes through each retry topic and
// reaches the dead-letter topic exactly once.
func TestRetryTopics(t *testing.T) { run(t, "RetryTopics") }
