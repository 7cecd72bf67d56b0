package explore

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/seeds"
)

const (
	// pointHistories is how many histories are cut at each of their syncs.
	pointHistories = 2
	// pointOps is how long such a history is. The work grows with the square.
	pointOps = 120
	// pointsMin is how many syncs such a history has at least.
	pointsMin = 40
)

// TestEveryCrashPoint cuts the power once between each two neighbouring syncs of a history, of which
// a clean stop and start are part: the same history again and again, one sync longer each time.
func TestEveryCrashPoint(t *testing.T) {
	for range pointHistories {
		seed := seeds.New(t)
		sum := totals{}
		point := 1
		for ; ; point++ {
			tr := newTraffic(seed, false)
			reached := false
			err := tr.run(func() { reached = tr.cutAtSync(point) })
			sum.add(tr.totals)
			if err != nil {
				t.Fatalf("power cut before sync %d of this test: %v", point, err)
			}
			if !reached {
				break
			}
		}
		t.Logf("seed %d: power cuts before each of %d syncs: %s", seed, point-1, sum.String())
		if point-1 < pointsMin {
			t.Errorf("seed %d: the history had %d syncs, at least %d must be", seed, point-1, pointsMin)
		}
	}
}

// cutAtSync runs a history in which the power goes before the sync of that number and at no other
// time. It reports whether there was such a sync.
func (tr *traffic) cutAtSync(point int) (reached bool) {
	keep := []float64{0, 0.5, 1}[point%3]
	tr.begin()
	tr.quiet = true
	tr.cutAt(point, anyPath, keep)
	for i := range pointOps {
		switch i {
		case pointOps / 2:
			tr.restart()
		case pointOps / 3, 2 * pointOps / 3:
			tr.through(tr.retain)
			tr.checkpoint()
			tr.flushIndex()
		default:
			tr.random()
		}
		if tr.totals[powerCuts] > 0 {
			break
		}
	}
	reached = tr.totals[powerCuts] > 0
	tr.finish()
	return reached || tr.totals[powerCuts] > 1
}
