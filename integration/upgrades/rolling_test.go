package upgrades

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// restartAs restarts a broker with a binary, and waits until the workload makes progress with all replicas.
func (w loaded) restartAs(binary string, node int32) {
	w.Helper()
	w.LogStep("broker %d restarts as %s", node, filepath.Base(binary))
	w.Broker(node).Stop()
	w.Broker(node).UseBinary(binary)
	w.Broker(node).Up()
	w.AwaitHealthy()
}

func (w loaded) roll(binary string) {
	w.Helper()
	for _, node := range w.Nodes() {
		w.restartAs(binary, node)
	}
}

// wantAdvice checks whether doctor advises chronos cluster upgrade.
func (w loaded) wantAdvice(want bool) {
	w.Helper()
	const advice = "can be raised"
	if want {
		w.AwaitOutput(1, "doctor", fmt.Sprintf("feature level %d %s to %d", level070, advice, metadata.FeatureLevel))
	} else if out, _ := w.Outcome(w.Spawn(1, "doctor")); strings.Contains(out, advice) { // Only its notes matter.
		w.Errorf("doctor advises a raise that is not possible:\n%s", out)
	}
}

// TestRollingUpgrade takes a cluster of the last release to this version and back, under load.
func TestRollingUpgrade(t *testing.T) {
	harness.Parallel(t)
	w := startUnderRelease(t, commit070)
	a := w.NewArchive()
	w.UnderLoad(func() {
		before := w.Replicas()
		for _, node := range w.Nodes() {
			w.restartAs(w.current, node)
			w.wantAdvice(node == 3 && metadata.FeatureLevel > level070)
		}
		a.InTransaction(func() { w.roll(w.released) })
		w.WantReplicas(before)
		w.roll(w.current)
		w.AwaitAllUp()
		w.awaitLevel(level070, 1)
		w.Do("cluster upgrade")
		w.awaitLevel(metadata.FeatureLevel, 1)
		w.wantAdvice(false)
		w.Do("topic move archive --partition 0 --to 3")
		w.AwaitSettled()
		a.VerifyArchive()
	})
}
