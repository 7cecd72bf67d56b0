package simulation

import (
	"flag"
	"runtime/debug"
	"testing"
)

var (
	fleetSeed  = flag.String("wholecluster.seed", "", "the seeds of fleets to run, separated by commas; none runs many")
	fleetSeeds = flag.Int("wholecluster.seeds", 0, "how many random seeds of fleets to run; 0 runs the same few only")
	fleetSteps = flag.Int("wholecluster.ops", 100, "operations per seed of fleets")
	fleetFew   = flag.Int("wholecluster.few", 20, "how many histories TestFewWholeClusters runs")
	fleetTrace = flag.Int("wholecluster.trace", 60, "how many of the last events a failure shows")
)

// Counters of fleet histories.
const (
	changes         counter = "changes of the metadata"
	grownSingles    counter = "single nodes grown"
	idsVerified     counter = "schedule IDs verified"
	corruptReplicas counter = "replicas corrupted"
)

var fleets = exploration{
	test: "TestWholeClusters", flags: "wholecluster", history: historyOfAFleet, chunk: 5, fullOps: 100, meanSeeds: 40,
	minima: []minimum{
		{acked, 15, 1},
		{changes, 1, 0},
		{powerCuts, 2, 0},
		{transfers, 2, 1},
		{lostDisks, 0.2, 0},
		{corruptReplicas, 0.2, 0},
		{grownSingles, 0.1, 0},
		{idsVerified, 1, 0},
		{sortedWrites, 0.2, 0},
		{sortedReads, 0.2, 0},
		{rests, 0.2, 0},
		{takeovers, 0.05, 0},
	},
}

// fleetsWithFaults also demands each kind of fault, unless -wholecluster.faults has chosen some.
func fleetsWithFaults() *exploration {
	e := fleets
	if *fleetFaults == "" {
		e.minima = append(faultMinima(), e.minima...)
	}
	return &e
}

func historyOfAFleet(seed uint64, ops int) (totals, error) {
	o := newScenario(seed)
	o.sharer = newSharer(seed)
	return o.history([]int{3, 3, 3, 4}[seed%4], ops)
}

// TestWholeClusters explores random histories of whole brokers.
func TestWholeClusters(t *testing.T) {
	switch {
	case *fleetSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400)) // The heap is small, and brokers allocate much.
		fleets.runHere(t, *fleetSeed, *fleetSteps)
	case *fleetSeeds > 0:
		fleetsWithFaults().explore(t, randomSeeds(*fleetSeeds), *fleetSteps)
	default:
		t.Skip("run with -wholecluster.seeds or -wholecluster.seed; TestFewWholeClusters runs always")
	}
}

// TestFewWholeClusters runs the same few histories every time.
func TestFewWholeClusters(t *testing.T) {
	fleetsWithFaults().explore(t, firstSeeds(*fleetFew), *fleetSteps)
}
