package crash

import (
	"flag"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
)

var (
	seedFlag  = flag.Uint64("crash.seed", 0, "the one seed to run, with every point; 0 runs many")
	seedsFlag = flag.Int("crash.seeds", defaultSeeds, "how many seeds to run")
)

const (
	// historyOps is how many operations a history has.
	historyOps = 30
	// pointFraction is the fraction of crash points that are tried in runs with many histories.
	pointFraction = 0.2
)

// defaultSeeds is a number of histories that takes a few seconds on two idle CPUs; make
// explore does the long runs.
const defaultSeeds = 150

// history runs one random history.
func (w *world) history(fraction float64) error {
	w.totals.seeds = 1
	if err := w.open(); err != nil {
		return err
	}
	w.hook.fraction = fraction
	for n := range historyOps {
		if err := w.do(w.random()); err != nil {
			return err
		}
		if n%8 == 7 {
			if err := w.checkLive(); err != nil {
				return err
			}
		}
	}
	for i := range w.models { // Every history ends with a clean restart.
		w.models[i].update(func(p *promise) {})
	}
	return w.do(classNamed(restartClass))
}

// runSeeds runs histories on all processors.
func runSeeds(t *testing.T, seeds []uint64, fraction float64) totals {
	t.Helper()
	var mu sync.Mutex
	sum := newTotals()
	next := make(chan uint64)
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		// Each goroutine ends when the seeds run out; Wait below waits for it.
		wg.Go(func() {
			for seed := range next {
				w := newWorld(seed)
				w.mayShare()
				err := w.run(func() error { return w.history(fraction) })
				mu.Lock()
				sum.add(&w.totals)
				if err != nil {
					t.Error(err)
				}
				mu.Unlock()
			}
		})
	}
	for chunk := range slices.Chunk(seeds, 16) {
		mu.Lock()
		failed := t.Failed()
		mu.Unlock()
		if failed {
			break
		}
		for _, seed := range chunk {
			next <- seed
		}
	}
	close(next)
	wg.Wait()
	return sum
}

// TestPoints cuts the power at some points of many random histories.
func TestPoints(t *testing.T) {
	if *seedFlag != 0 {
		sum := runSeeds(t, []uint64{*seedFlag}, 1)
		t.Log(sum.String())
		return
	}
	began := time.Now()
	sum := runSeeds(t, manySeeds(*seedsFlag), pointFraction)
	t.Logf("%v: %s", time.Since(began), sum.String())
	if !t.Failed() {
		checkMinima(t, &sum)
	}
}

// TestEveryPoint cuts the power at every point of a few histories, and at every point of some of the
// recoveries.
func TestEveryPoint(t *testing.T) {
	if *seedFlag != 0 {
		t.Skip("one seed is run by TestPoints")
	}
	seeds := manySeeds(max(2, *seedsFlag/everyPointOf))
	t.Logf("seeds %d", seeds)
	sum := runSeeds(t, seeds, 1)
	t.Log(sum.String())
	if least := everyPointMin * sum.seeds; !t.Failed() && sum.allPoints() < least {
		t.Errorf("%d power cuts in %d seeds, want at least %d", sum.allPoints(), sum.seeds, least)
	}
}

const (
	// TestEveryPoint runs one history per everyPointOf seeds of TestPoints, and at least two.
	everyPointOf = 400
	// everyPointMin is the minimum average number of power cuts per history in TestEveryPoint.
	everyPointMin = 1000
)

// TestFewPoints is a quick check that runs the same histories every time. It must fail for each
// mutant in integration/mutants that affects the log's durability.
func TestFewPoints(t *testing.T) {
	seeds := make([]uint64, 60)
	for i := range seeds {
		seeds[i] = uint64(i + 1)
	}
	sum := runSeeds(t, seeds, pointFraction)
	t.Log(sum.String())
}

// TestSeedsThatHaveFailed runs in every gate. Add every seed with which a history fails.
func TestSeedsThatHaveFailed(t *testing.T) { runSeeds(t, []uint64{16317466613136896415}, 1) }
