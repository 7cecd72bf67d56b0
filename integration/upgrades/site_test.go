package upgrades

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
)

// site is a node or a cluster with the binaries of this version and of a release.
type site struct {
	operator.Cold
	current, released string
}

// startReleased starts servers on directories that a release creates.
func startReleased(t *testing.T, commit string, c *harness.Cluster) site {
	released := harness.BuildReleased(t, commit)
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	current, err := harness.Binary()
	d := site{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, current, released}
	d.Must(err)
	return d
}

// ask uses the released command, which both servers understand.
func (d site) ask(words string) []string {
	d.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), *operator.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, d.released, strings.Fields(words)...)
	cmd.Env = append(cmd.Environ(), "CHRONOS_BOOTSTRAP="+d.Server.Addr())
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.T.Fatalf("%s: %v: %s", cmd, err, out)
	}
	return slices.Sorted(strings.Lines(string(out)))
}

// on returns the same site for another server.
func (d site) on(s *harness.Server) site {
	d.Server = s
	return d
}

func (d site) newNode(dataDir string) site {
	return d.on(harness.Prepare(d.T, harness.Options{DataDir: dataDir}))
}

func (d site) startAs(binary string) {
	d.Server.UseBinary(binary)
	d.Server.Up()
}

func (d site) restartAs(binary string) {
	d.Server.Stop()
	d.startAs(binary)
}

// restartAllAs stops the whole cluster, and starts it with another binary.
func restartAllAs(c *harness.Cluster, binary string) {
	for _, s := range c.Brokers {
		s.Stop()
		s.UseBinary(binary)
	}
	c.UpAll()
}

// wantRefused starts the released version on a stopped server's directory.
func (d site) wantRefused(reason string) {
	d.Helper()
	d.Server.UseBinary(d.released)
	if err := d.Server.TryUp(); err == nil || !strings.Contains(err.Error(), reason) {
		d.T.Fatalf("the released version does not refuse the directory with %q: %v", reason, err)
	}
}
