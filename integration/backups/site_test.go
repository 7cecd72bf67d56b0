package backups

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var timeout = flag.Duration("backups.patience", testenv.Patience, "timeout for a command, and for progress")

// serverFlags enforce ACLs on the listener apps. The other clients are anonymous, and may do everything.
// The short session lets a restored share group drop the members of the original cluster.
var serverFlags = slices.Concat(workload.Flags, workload.ShareFlags, []string{
	"--authorization", "enforce", "--super-users", "User:ANONYMOUS",
	"--group-share-min-session-timeout", "6s", "--group-share-session-timeout", "6s",
})

func TestMain(m *testing.M) { harness.Main(m) }

// prepare configures a single node or a cluster, and does not start it.
func prepare(t *testing.T, size int) *harness.Cluster {
	var c *harness.Cluster
	if size == 1 {
		c = harness.PrepareSingle(t, serverFlags...)
	} else {
		c = harness.PrepareCluster(t, make([]string, size), serverFlags...)
	}
	for _, b := range c.Brokers {
		b.AddArgs("--listeners", "apps=sasl_plaintext://{apps}")
	}
	return c
}

// attach starts the brokers, and returns a world without load.
func attach(t *testing.T, c *harness.Cluster) *workload.World {
	c.UpAll()
	w := workload.New(t, 0, *timeout)
	w.Attach(c)
	w.AwaitInSync()
	return w
}

// store is a location of backups, with the environment that reaches it.
type store struct {
	location string
	env      []string
}

// command is a running chronos command.
type command struct {
	*harness.Process
	t    *testing.T
	args []string
}

func spawn(t *testing.T, env []string, args ...string) command {
	t.Helper()
	binary, err := harness.Binary()
	must(t, err)
	p, err := harness.Launch{Binary: binary, Args: args, Env: env}.Spawn()
	must(t, err)
	c := command{p, t, args}
	t.Cleanup(c.killIfRunning)
	return c
}

func (c command) isRunning() bool {
	select {
	case <-c.Exited():
		return false
	default:
		return true
	}
}

func (c command) killIfRunning() {
	if c.isRunning() {
		c.Kill()
	}
}

// wait waits for the command to exit, and returns an error with its output if it has failed.
func (c command) wait() error {
	c.t.Helper()
	select {
	case <-c.Exited():
	case <-time.After(*timeout):
		c.t.Fatalf("chronos %q still runs after %s:\n%s", c.args, *timeout, c.Logs())
	}
	if c.ExitCode() != 0 {
		return fmt.Errorf("chronos %q: exit code %d: %s", c.args, c.ExitCode(), c.Logs())
	}
	return nil
}

// output waits for the command to succeed.
func (c command) output() string {
	c.t.Helper()
	must(c.t, c.wait())
	return c.Logs()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bootstrap(c *harness.Cluster) string { return "--bootstrap=" + strings.Join(c.Addrs(), ",") }

// run runs a command against the brokers, and returns its output. The command must succeed.
func run(w *workload.World, words string) string {
	w.Helper()
	return spawn(w.T, nil, append(strings.Fields(words), bootstrap(w.Cluster))...).output()
}

func (s store) create(w *workload.World, flags ...string) command {
	w.Helper()
	return spawn(w.T, s.env, append([]string{"backup", "create", s.location, bootstrap(w.Cluster)}, flags...)...)
}

// newest returns the ID of the newest backup.
func (s store) newest(t *testing.T) string {
	t.Helper()
	var last struct{ ID string }
	out := spawn(t, s.env, "backup", "list", s.location, "-o", "json").output()
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil {
		t.Fatalf("no backup is listed (%v): %s", err, out)
	}
	return last.ID
}

// startRestore starts one command for each broker of a stopped cluster.
func (s store) startRestore(t *testing.T, c *harness.Cluster, flags ...string) (all []command) {
	t.Helper()
	for _, node := range c.Nodes() {
		args := append([]string{"restore", s.location, "--data-dir", c.Broker(node).DataDir()}, flags...)
		if len(c.PeerAddrs) > 0 {
			args = append(args, "--node-id", fmt.Sprint(node), "--peers", c.Peers())
		}
		all = append(all, spawn(t, s.env, args...))
	}
	return all
}

func (s store) restore(t *testing.T, c *harness.Cluster, id string) {
	t.Helper()
	for _, restore := range s.startRestore(t, c, "--backup", id) {
		must(t, restore.wait())
	}
}

func finish(w *workload.World) {
	w.Helper()
	w.LogStep("%s", run(w, "restore finish --overdue deliver"))
}
