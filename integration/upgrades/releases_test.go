package upgrades

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The commits of earlier releases.
const (
	commit020 = "c27d181fe16fb5ee3993dd022fb364e57d43e7a8" // supports feature level 2
	commit030 = "3b3168f74e8da75b604e279c4d5c17eca16a015f" // writes no sorted copies of scheduled records
	commit040 = "366f4d8ac58e141b48afac434e442d07aa6e5e28"
)

// buildReleased returns the path of a released server. It keeps the binary in the user's cache
// directory, because the build takes longer than the test.
func buildReleased(t *testing.T, commit string) string {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	path := filepath.Join(cache, "chronosdb-tools", "chronos-"+commit[:7])
	if _, err := os.Stat(path); err == nil {
		return path
	}
	root, err := harness.ModuleRoot()
	must(err)
	dir, draft := t.TempDir(), fmt.Sprint(path, ".", os.Getpid())
	run := func(in, program string, args ...string) error {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = in, append(os.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
		return nil
	}
	if err := run(root, "git", "archive", "--output", filepath.Join(dir, "source.tar"), commit); err != nil {
		harness.Skip(t, "this needs Git and a clone with its full history: %v", err)
	}
	must(run(dir, "tar", "-xf", "source.tar"))
	must(run(dir, "go", "build", "-ldflags=-w", "-o", draft, "./cmd/chronos"))
	must(os.Rename(draft, path))
	return path
}
