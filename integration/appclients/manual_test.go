package appclients

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestNodeExample runs the test that the manual shows, with the tarball and the server on the PATH.
func TestNodeExample(t *testing.T) {
	harness.Parallel(t)
	const dir = "../../docs/examples/node/"
	cmd := Node.Command(t.Context(), t, dir+"reminders.test.js")
	binary, binaryErr := harness.Binary()
	source, err := os.ReadFile(dir + "reminders.js")
	err = errors.Join(binaryErr, err, os.WriteFile(filepath.Join(cmd.Dir, "reminders.js"), source, 0o644),
		os.Symlink(binary, filepath.Join(cmd.Dir, "chronos")))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(cmd.Env, "PATH="+cmd.Dir)
	if out, err := cmd.CombinedOutput(); err != nil || strings.Count(string(out), "mail to ann@example.org") != 1 {
		t.Fatalf("%v\n%s", err, out)
	}
}
