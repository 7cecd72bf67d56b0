package console

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var grep = flag.String("console.grep", "", "run only the specs whose file or title matches this `regexp`")

// cleanupTime is how long before the test's deadline Playwright gives up, so that it can still stop
// its servers and report.
const cleanupTime = 30 * time.Second

func TestMain(m *testing.M) { harness.Main(m) }

func TestConsole(t *testing.T) {
	for _, program := range []string{"npm", cmp.Or(os.Getenv("CHRONOS_TEST_CHROMIUM"), "/usr/bin/chromium")} {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%s is missing; install the Debian packages npm and chromium", program)
		}
	}
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(harness.BinaryEnv, binary)
	run(t, "../../.ci/console", "install")
	args := []string{"test", "--grep=" + cmp.Or(*grep, ".")}
	if deadline, ok := t.Deadline(); ok {
		left := max(time.Until(deadline)-cleanupTime, time.Second)
		args = append(args, fmt.Sprintf("--global-timeout=%d", left.Milliseconds()))
	}
	run(t, "node_modules/.bin/playwright", args...)
}

func run(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
}
