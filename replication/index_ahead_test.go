package replication

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// loseTails restarts the node with the logs from before action and the index from after it.
func (n *node) loseTails(action func()) {
	n.t.Helper()
	const index = "/data/index"
	before := n.fs.CrashClone(0, rand.New(rand.NewPCG(1, 2)))
	action()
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

// TestDiscardedIndexStaysDiscarded starts with an index that is ahead of the logs. It cuts the
// power after the logs have grown past that index, when recovery could no longer detect it as
// stale.
func TestDiscardedIndexStaysDiscarded(t *testing.T) {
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
		n.sendIDs(0, "kept")
		n.loseTails(func() { n.sendIDs(1, "lost") })
		n.sendIDs(1, "new")
		n.powerCut()
		n.sendIDs(-1, "new")
		n.sendIDs(2, "lost")
		n.wantValues("kept", "new", "lost")
	})
}
