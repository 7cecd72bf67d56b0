package reassignment

import (
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestALostRackStopsNothing adds a third rack to a cluster, and kills the rack that had two of its first three brokers.
func TestALostRackStopsNothing(t *testing.T) {
	harness.Parallel(t)
	w, c := &operator.Operator{World: workload.New(t, seeds.New(t), *operator.Timeout)}, operator.InRacks(t, "aab")
	c.UpAll()
	w.Connect(c)
	w.UnderLoad(func() {
		w.AwaitOutput(1, "doctor", `note: without rack "a", the metadata and`)
		w.Join(append([]string{"--rack", "c"}, operator.ServerFlags...)...)
		w.AwaitAllUp()
		w.AwaitOutput(1, "doctor", `near: racks: without rack "a", \d+ replica groups.*chronos cluster balance`)
		if out := w.Do("cluster balance"); !regexp.MustCompile(`(?m)^a +2 +\d+ -> 0$`).MatchString(out) {
			t.Errorf("the plan does not show the racks:\n%s", out)
		}
		w.AwaitSettled()
		if out := w.Do("cluster status"); strings.Contains(out, "needs rack") {
			t.Errorf("after the balance:\n%s", out)
		}
		if out := w.Do("cluster remove 4 --dry-run"); !strings.Contains(out, "warning: fewer than three racks remain") {
			t.Errorf("the plan has no warning:\n%s", out)
		}
		w.Broker(1).Kill()
		w.Broker(2).Kill()
		w.AwaitProgress()
		w.AwaitOutput(3, "doctor", `(?s)\n1 [- ]+does not respond\n2 [- ]+does not respond\n3 +\d.*brokers are down`)
		w.AwaitOutput(3, "cluster status", `metadata +at risk`)
		w.UpAll()
	})
}
