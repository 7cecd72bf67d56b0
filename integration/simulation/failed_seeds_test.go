package simulation

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) {
	harness.QuickTests(TestSeedsThatHaveFailed)
	m.Run()
}

// TestSeedsThatHaveFailed runs in every gate. Add every seed with which a history fails.
func TestSeedsThatHaveFailed(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		exploration
		ops   int
		seeds []uint64
	}{
		{historiesOnABadDisk, *opsFlag, []uint64{5313520784356746185}},
		{scheduleHistories, *scheduleSteps, append(firstSeeds(50)[25:], 1, 19, 69, 89, 247)},
		{clusters, *clusterSteps, []uint64{4, 59, 98, 23042, 29164, 30503, 1301497, 2005218, 8001001}},
		{smallDisks, *disksSteps, []uint64{77322517181090682, 3342178424487782758, 7940657354236631056}},
		{fleets, *fleetSteps, []uint64{
			157, 100029, 100480, 206691, 5265048956006549513, 12476407974950505052, 12999324113307369536,
			14283479507907257170, 16556738453301947662,
		}},
	} {
		t.Run(c.test, func(t *testing.T) {
			c.meanSeeds = int64(len(c.seeds)) + 1 // These seeds are no random sample.
			c.explore(t, c.seeds, c.ops)
		})
	}
}
