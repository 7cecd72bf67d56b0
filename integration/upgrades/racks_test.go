package upgrades

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestRacksBesideTheRelease checks that the commands cover brokers of both versions, and that the release can take
// over a metadata group in which this version has demoted a voter.
func TestRacksBesideTheRelease(t *testing.T) {
	seeds.Long(t)
	harness.Parallel(t)
	released := harness.BuildReleased(t, commit070)
	w, c := &operator.Operator{World: workload.New(t, seeds.New(t), *operator.Timeout)}, operator.InRacks(t, "aab")
	current, err := harness.Binary()
	w.Must(err)
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	c.UpAll()
	w.Connect(c)
	defer w.End()
	restart := func(binary string, nodes ...int32) {
		for _, node := range nodes {
			w.Broker(node).Stop()
			w.Broker(node).UseBinary(binary)
			w.Broker(node).Up()
			w.AwaitAllUp()
		}
	}
	restart(current, 1)
	for _, words := range []string{"doctor", "cluster status"} {
		for _, node := range []int32{1, 2} {
			w.AwaitOutput(node, words, `(\n[123] +\d.*% +\S.*){3}`)
		}
	}
	restart(current, 2, 3)
	w.Join(append([]string{"--rack", "c"}, operator.ServerFlags...)...)
	w.AwaitOutput(4, "cluster status", `(?m)^metadata .* 1, 3, 4$|^metadata .* 1, 4, 3$`)
	restart(released, 3, 4)
	w.Broker(1).Kill()
	w.Broker(2).Kill()
	w.Await(func() error {
		_, err := w.Outcome(w.Spawn(3, "cluster drain 1 --undo"))
		s, failed := w.Status(3)
		if err = errors.Join(err, failed); err == nil && s.Groups[0].Leader < 3 {
			err = fmt.Errorf("the metadata has no new leader: %+v", s.Groups[0])
		}
		return err
	})
}
