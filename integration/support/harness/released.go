package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

var buildingReleased sync.Mutex

// BuildReleased returns the path of a released server. It keeps the binary in the user's cache
// directory, because the build takes longer than the test.
func BuildReleased(tb testing.TB, commit string) string {
	buildingReleased.Lock()
	defer buildingReleased.Unlock()
	must := func(err error) {
		tb.Helper()
		if err != nil {
			tb.Fatal(err)
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = tb.TempDir()
	}
	path := filepath.Join(cache, "chronosdb-tools", "chronos-"+commit[:7])
	if _, err := os.Stat(path); err == nil {
		return path
	}
	root, err := ModuleRoot()
	must(err)
	dir, draft := tb.TempDir(), fmt.Sprint(path, ".", os.Getpid())
	run := func(in, program string, args ...string) error {
		cmd := exec.CommandContext(tb.Context(), program, args...)
		cmd.Dir, cmd.Env = in, append(os.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
		return nil
	}
	source := filepath.Join(dir, "source.tar")
	if err := run(root, "git", "archive", "--output", source, commit); err != nil {
		Skip(tb, "this needs Git and a clone with its full history: %v", err)
	}
	must(run(dir, "tar", "-xf", "source.tar"))
	must(run(dir, "go", "build", "-ldflags=-w", "-o", draft, "./cmd/chronos"))
	must(os.Rename(draft, path))
	return path
}
