package upgrades

import (
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
	"github.com/chronosdb/chronosdb/integration/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestRollback takes a cluster of the released version to this one and back, under load. Only after
// the next upgrade and chronos cluster upgrade may replicas move.
func TestRollback(t *testing.T) {
	t.Parallel()
	released := harness.BuildReleased(t, commit020)
	w := &operator.Operator{World: workload.New(t, seeds.New(t), *operator.Timeout)}
	current, err := harness.Binary()
	w.Must(err)
	c := harness.PrepareCluster(t, make([]string, 3), operator.ServerFlags...)
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	c.UpAll()
	w.Connect(c)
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
	const move = "topic move archive --partition 0 --to 3"
	w.UnderLoad(func() {
		before := w.Replicas()
		roll(current)
		for _, words := range []string{
			"cluster drain 1", "cluster balance", "cluster remove 1", move, "topic replicas archive 1",
		} {
			w.Refuse("chronos cluster upgrade", "%s", words)
		}
		a.InTransaction(func() { roll(released) })
		w.WantReplicas(before)
		roll(current)
		w.AwaitAllUp()
		w.Do("cluster upgrade")
		w.Do(move)
		w.AwaitSettled()
		a.VerifyArchive()
	})
}
