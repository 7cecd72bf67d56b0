package upgrades

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file upgrades a cluster of 0.7.0 whose operator has never run chronos cluster upgrade. The first broker of this
// version raises the level, and needs all others for that.

// startAtLevel6 has 0.6.0 found a cluster and fill the archive, and then restarts the brokers as 0.7.0.
func startAtLevel6(t *testing.T) (loaded, *operator.Archive) {
	harness.Parallel(t)
	w := startUnderRelease(t, commit060)
	a := w.NewArchive()
	w.released = harness.BuildReleased(t, commit070)
	restartAllAs(w.Cluster, w.released)
	w.AwaitInSync()
	w.AwaitOutput(1, "cluster status", "at feature level 6")
	return w, a
}

func TestLevel6IsRaisedInARollingUpgrade(t *testing.T) {
	w, a := startAtLevel6(t)
	w.UnderLoad(func() {
		a.InTransaction(func() { w.restartAs(w.current, 1) })
		for _, node := range w.Nodes() {
			w.awaitLevel(metadata.LowestLevel, node)
		}

		w.LogStep("the way back to 0.7.0 remains, and that to 0.6.0 has ended")
		w.restartAs(w.released, 1)
		w.Broker(1).Stop()
		w.spawnAs(harness.BuildReleased(t, commit060), 1)
		reason := fmt.Sprint("feature level ", metadata.LowestLevel)
		if code, _ := w.Broker(1).AwaitExit(*operator.Timeout); code == 0 || !strings.Contains(w.Broker(1).Logs(), reason) {
			t.Fatalf("0.6.0 exits with %d, want a failure with %q:\n%s", code, reason, w.Broker(1).Logs())
		}
		w.spawnAs(w.current, 1)
		w.Broker(1).AwaitUp()
		w.AwaitHealthy()

		w.restartAs(w.current, 2)
		w.restartAs(w.current, 3)
		w.awaitLevel(metadata.LowestLevel, 1, 2, 3)
		a.VerifyArchive()
	})
}

// replaceBesideAnOutage upgrades broker 1 while broker 3 is down. Only broker 2 then serves clients.
func (w loaded) replaceBesideAnOutage() {
	w.Broker(3).Kill()
	w.AwaitProgress()
	w.Broker(1).Stop()
	w.spawnAs(w.current, 1)
	w.awaitWaiting(1, 3)
	w.AwaitOutput(2, "cluster status", "at feature level 6")
}

func TestLevel6WaitsForABrokerThatIsDown(t *testing.T) {
	w, a := startAtLevel6(t)
	w.UnderLoad(func() {
		w.replaceBesideAnOutage()

		w.LogStep("the waiting broker votes, and leaves the leaderships to the one that serves")
		w.AwaitProgress()

		w.LogStep("broker 3 returns as 0.7.0")
		w.Broker(3).Up()
		w.awaitLevel(metadata.LowestLevel, 1, 2, 3)
		w.AwaitHealthy()
		w.restartAs(w.current, 2)
		w.restartAs(w.current, 3)
		a.VerifyArchive()
	})
}

func TestLevel6IsRaisedWithoutALostBroker(t *testing.T) {
	w, a := startAtLevel6(t)
	w.UnderLoad(func() {
		w.replaceBesideAnOutage()
		out, err := w.Outcome(w.Spawn(2, "cluster upgrade --lost 3"))
		if err != nil || !strings.Contains(out, "raised the feature level") {
			w.Fatalf("the step that the message names: %v: %s", err, out)
		}
		w.awaitLevel(metadata.LowestLevel, 1, 2)

		w.LogStep("the lost broker returns with an empty disk")
		w.Broker(3).Wipe()
		w.spawnAs(w.current, 3)
		w.Broker(3).AwaitUp()
		w.AwaitHealthy()
		w.restartAs(w.current, 2)
		a.VerifyArchive()
	})
}
