package upgrades

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestRollback takes a cluster of the released version to this one and back, under load.
func TestRollback(t *testing.T) {
	t.Parallel()
	w := startUnderRelease(t, commit060)
	current, released := w.current, w.released
	const raisable = "feature level 6 can be raised to 7"
	doctor := func() string {
		out, _ := w.Outcome(w.Spawn(1, "doctor")) // Only its notes matter.
		return out
	}
	a := w.NewArchive()
	roll := func(binary string) {
		for _, node := range w.Nodes() {
			w.LogStep("broker %d restarts as %s", node, filepath.Base(binary))
			s := w.Broker(node)
			s.Stop()
			s.UseBinary(binary)
			s.Up()
			w.AwaitHealthy()
			if binary == current && node == w.Nodes()[0] && strings.Contains(doctor(), raisable) {
				t.Error("doctor advises the raise beside brokers of 0.6.0")
			}
		}
	}
	w.UnderLoad(func() {
		before := w.Replicas()
		roll(current)
		w.AwaitOutput(1, "doctor", raisable)
		a.InTransaction(func() { roll(released) })
		w.WantReplicas(before)
		roll(current)
		w.AwaitAllUp()
		w.AwaitOutput(1, "cluster status", "at feature level 6")
		w.Do("cluster upgrade")
		w.AwaitOutput(1, "cluster status", "at feature level 7")
		if out := doctor(); strings.Contains(out, "can be raised") {
			t.Errorf("after the upgrade, doctor says:\n%s", out)
		}
		w.Do("topic move archive --partition 0 --to 3")
		w.AwaitSettled()
		a.VerifyArchive()
	})
}
