package upgrades

import (
	"path/filepath"
	"testing"
)

// TestRollback takes a cluster of the released version to this one and back, under load.
func TestRollback(t *testing.T) {
	t.Parallel()
	w := startUnderRelease(t, commit060)
	current, released := w.current, w.released
	a := w.NewArchive()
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
	w.UnderLoad(func() {
		before := w.Replicas()
		roll(current)
		a.InTransaction(func() { roll(released) })
		w.WantReplicas(before)
		roll(current)
		w.AwaitAllUp()
		w.Do("cluster upgrade")
		w.Do("topic move archive --partition 0 --to 3")
		w.AwaitSettled()
		a.VerifyArchive()
	})
}
