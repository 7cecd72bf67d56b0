package moves

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// releasedCommit is the last release. It supports feature level 2.
const releasedCommit = "c27d181fe16fb5ee3993dd022fb364e57d43e7a8"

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

// TestRollback takes a cluster of the released version to this one and back, under load. Only after
// the next upgrade and chronos cluster upgrade may replicas move.
func TestRollback(t *testing.T) {
	t.Parallel()
	released := buildReleased(t, releasedCommit)
	w := &world{workload.New(t, seeds.New(t), *timeout)}
	current, err := harness.Binary()
	w.Must(err)
	c := harness.PrepareCluster(t, make([]string, 3), serverFlags...)
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	c.UpAll()
	w.Connect(c)
	a := w.newArchive()
	roll := func(binary string) {
		for _, node := range w.Nodes() {
			w.LogStep("broker %d restarts as %s", node, filepath.Base(binary))
			s := w.Broker(node)
			s.Stop()
			s.UseBinary(binary)
			s.Up()
			w.AwaitHealthy()
		}
	}
	const move = "topic move archive --partition 0 --to 3"
	w.underLoad(func() {
		before := w.replicas()
		roll(current)
		for _, words := range []string{
			"cluster drain 1", "cluster balance", "cluster remove 1", move, "topic replicas archive 1",
		} {
			w.refuse("chronos cluster upgrade", "%s", words)
		}
		a.inTransaction(func() { roll(released) })
		w.wantReplicas(before)
		roll(current)
		w.awaitAllUp()
		w.run("cluster upgrade")
		w.run(move)
		w.awaitSettled()
		a.verify()
	})
}
