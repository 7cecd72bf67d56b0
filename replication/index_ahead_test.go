package replication

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// loseTails starts the node with logs from before something happened, and the index from after it.
func (n *node) loseTails(happen func()) {
	n.t.Helper()
	const index = "/data/index"
	before := n.fs.CrashClone(0, rand.New(rand.NewPCG(1, 2)))
	happen()
	if err := errors.Join(n.Manager.Close(), before.RemoveAll(index)); err != nil {
		n.t.Fatal(err)
	}
	_, err := pebblevfs.Clone(n.fs, before, index, index, pebblevfs.CloneSync)
	if err = errors.Join(err, before.SyncDir("/data")); err != nil {
		n.t.Fatal(err)
	}
	n.fs = before
	n.open()
}

// TestAnIndexThatWasAheadDoesNotComeBack cuts the power when the logs have grown past what the old
// index knew, so that nothing would tell it from a true one.
func TestAnIndexThatWasAheadDoesNotComeBack(t *testing.T) {
	t.Run("schedules", func(t *testing.T) {
		n := startNode(t)
		stage := func(value string, wait time.Duration) {
			ack := n.append(n.delayed(value, wait))
			n.idle()
			n.wantAck(ack, -1)
		}
		stage("kept", time.Minute)
		n.loseTails(func() { stage("lost", time.Hour) })
		for _, value := range []string{"a", "b", "c"} {
			stage(value, time.Minute)
		}
		n.powerCut()
		n.clock.Advance(time.Minute)
		n.idle()
		n.wantValues("kept", "a", "b", "c")
	})
	t.Run("message ids", func(t *testing.T) {
		n := startNode(t)
		n.sendKnown(0, "kept")
		n.loseTails(func() { n.sendKnown(1, "lost") })
		n.sendKnown(1, "new")
		n.powerCut()
		n.sendKnown(-1, "new")
		n.sendKnown(2, "lost")
		n.wantValues("kept", "new", "lost")
	})
}
