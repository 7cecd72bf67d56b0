package simulation

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

const (
	// pointHistories is how many histories are cut at each of their syncs.
	pointHistories = 2
	// pointOps is the length of such a history. The cost of the test is quadratic in it.
	pointOps = 120
	// pointsMin is how many syncs such a history has at least.
	pointsMin = 40
)

// TestEveryCrashPoint replays one history repeatedly, and cuts the power one sync later each time.
// The history includes a clean restart.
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
			t.Errorf("seed %d: the history had %d syncs, want at least %d", seed, point-1, pointsMin)
		}
	}
}

// cutAtSync runs a history whose only fault is a power cut before the given sync. It reports
// whether the history reached that sync.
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
			tr.runOrRestart(tr.retain)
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
