package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// These are the commits of the versions 0.4.0 and 0.5.0, whose feature levels are 4 and 5.
const (
	Commit040 = "366f4d8ac58e141b48afac434e442d07aa6e5e28"
	Commit050 = "2d68c95f589a406683d401618bcbf24c285c6941"
)

var buildingReleased sync.Mutex

// BuildReleased returns the path of a released server. It keeps the binary in the user's cache
// directory, because the build takes longer than the test.
func BuildReleased(t *testing.T, commit string) string {
	buildingReleased.Lock()
	defer buildingReleased.Unlock()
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
	root, err := ModuleRoot()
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
	source := filepath.Join(dir, "source.tar")
	if err := run(root, "git", "archive", "--output", source, commit); err != nil {
		Skip(t, "this needs Git and a clone with its full history: %v", err)
	}
	must(run(dir, "tar", "-xf", "source.tar"))
	must(run(dir, "go", "build", "-ldflags=-w", "-o", draft, "./cmd/chronos"))
	must(os.Rename(draft, path))
	return path
}

// StartLevel4Cluster is like StartSettledCluster, but version 0.4.0 has founded the cluster, and
// nobody has raised its feature level since the upgrade.
func StartLevel4Cluster(t *testing.T, size int, args ...string) *Cluster {
	t.Helper()
	c := PrepareCluster(t, make([]string, size), args...)
	c.FoundWith(BuildReleased(t, Commit040))
	c.UpAll()
	c.Coordinator(GroupCoordinator, "any")
	c.AwaitPreferred()
	return c
}

// FoundWith lets another binary found a prepared cluster, and leaves the brokers down. They start
// again with the current binary, at the other's feature level.
func (c *Cluster) FoundWith(binary string) {
	c.tb.Helper()
	current, err := Binary()
	if err != nil {
		c.tb.Fatal(err)
	}
	for _, b := range c.Brokers {
		b.UseBinary(binary)
	}
	c.UpAll()
	for _, b := range c.Brokers {
		b.Kill()
		b.UseBinary(current)
	}
}
