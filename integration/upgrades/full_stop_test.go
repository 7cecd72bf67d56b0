package upgrades

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// loaded is a cluster for the workload and its oracles, which a release has founded.
type loaded struct {
	*operator.Operator
	current, released string
}

func startUnderRelease(t *testing.T, commit string) loaded {
	w := loaded{
		released: harness.BuildReleased(t, commit),
		Operator: &operator.Operator{World: workload.New(t, seeds.New(t), *operator.Timeout)},
	}
	var err error
	w.current, err = harness.Binary()
	w.Must(err)
	c := harness.PrepareCluster(t, make([]string, 3), operator.ServerFlags...)
	for _, s := range c.Brokers {
		s.UseBinary(w.released)
	}
	c.UpAll()
	w.Connect(c)
	return w
}

// forOldReleases runs a test for the first and the last release whose clusters are stopped whole.
func forOldReleases(t *testing.T, test func(w loaded)) {
	harness.Parallel(t)
	for version, commit := range map[string]string{"0.2.0": commit020, "0.6.0": commit060} {
		t.Run(version, func(t *testing.T) {
			harness.Parallel(t)
			test(startUnderRelease(t, commit))
		})
	}
}

func (w loaded) spawnAs(binary string, nodes ...int32) {
	for _, node := range nodes {
		w.Broker(node).UseBinary(binary)
		w.Broker(node).Spawn()
	}
}

// wantStopped waits until a broker of this version has stopped because of an old peer.
func (w loaded) wantStopped(node int32) {
	w.Helper()
	p := w.Broker(node).Process()
	code, _ := w.Broker(node).AwaitExit(*operator.Timeout)
	const step = "stop all brokers, install this version on each, and then start them all"
	// With the exit code 2, systemd would not start it again once its peers are upgraded.
	if code != 1 || !strings.Contains(p.Logs(), "runs a version before 0.7.0") || !strings.Contains(p.Logs(), step) {
		w.Fatalf("broker %d exits with %d, want 1 and the next step:\n%s", node, code, p.Logs())
	}
}

// awaitWaiting waits until a broker's log and /health name the lost broker and the next step.
func (w loaded) awaitWaiting(node, lost int32) {
	w.Helper()
	s, step := w.Broker(node), fmt.Sprintf("chronos cluster upgrade --lost %d", lost)
	w.Await(func() error {
		response, err := http.Get("http://" + s.HTTPAddr() + "/health")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		health, err := io.ReadAll(response.Body)
		if err != nil {
			return err
		}
		if response.StatusCode != http.StatusServiceUnavailable ||
			!strings.Contains(string(health), step) || !strings.Contains(s.Process().Logs(), step) {
			return fmt.Errorf("broker %d does not name %q: %s, %s", node, step, response.Status, health)
		}
		return nil
	})
	if conn, err := net.Dial("tcp", s.Addr()); err == nil {
		_ = conn.Close()
		w.Fatalf("broker %d accepts clients before the raise", node)
	}
}

func (w loaded) awaitLevel(level int, nodes ...int32) {
	w.Helper()
	for _, node := range nodes {
		w.Broker(node).AwaitUp()
	}
	w.AwaitOutput(nodes[0], "cluster status", fmt.Sprint("at feature level ", level))
	w.AwaitProgress()
}

// Helm and apt replace one broker at a time, whatever the manual says.
func TestARollingUpgradeStopsAndLosesNothing(t *testing.T) {
	forOldReleases(t, func(w loaded) {
		a := w.NewArchive()
		w.UnderLoad(func() {
			w.LogStep("broker 1 is replaced, and rolled back")
			w.Broker(1).Stop()
			w.spawnAs(w.current, 1)
			w.wantStopped(1)
			w.AwaitProgress()
			w.spawnAs(w.released, 1)
			w.Broker(1).AwaitUp()
			w.AwaitHealthy()

			w.LogStep("the brokers are replaced in turn")
			for _, node := range []int32{1, 2} {
				w.Broker(node).Stop()
				w.spawnAs(w.current, node)
				w.wantStopped(node)
			}
			w.Broker(3).Kill()

			w.LogStep("the last one returns with the old version, while the others wait for it")
			w.spawnAs(w.current, 1, 2)
			w.awaitWaiting(1, 3)
			w.awaitWaiting(2, 3)
			w.spawnAs(w.released, 3)
			w.wantStopped(1)
			w.wantStopped(2)

			w.LogStep("the operator takes the step")
			w.Broker(3).Kill()
			w.spawnAs(w.current, 1, 2, 3)
			w.awaitLevel(metadata.LowestLevel, 1, 2, 3)
			w.AwaitHealthy()
			a.VerifyArchive()
		})
	})
}

func TestAClusterThatHasLostABrokerIsUpgraded(t *testing.T) {
	forOldReleases(t, func(w loaded) {
		a := w.NewArchive()
		w.UnderLoad(func() {
			w.Broker(3).Kill()
			w.AwaitProgress()
			w.Broker(1).Stop()
			w.Broker(2).Kill()
			w.spawnAs(w.current, 1, 2)
			w.awaitWaiting(1, 3)
			w.awaitWaiting(2, 3)

			out, err := w.Outcome(w.Spawn(2, "cluster upgrade --lost 3"))
			if err != nil || !strings.Contains(out, "raised the feature level") {
				w.Fatalf("the step that the message names: %v: %s", err, out)
			}
			w.awaitLevel(metadata.FeatureLevel, 1, 2)

			w.LogStep("the lost broker returns with its disk, and then with an empty one")
			w.Broker(3).UseBinary(w.current)
			w.WantRefusedStart(3)
			w.Broker(3).Wipe()
			w.Broker(3).Up()
			w.AwaitHealthy()
			a.VerifyArchive()
		})
	})
}
