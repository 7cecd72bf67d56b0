package simulation

import (
	"flag"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	seedFlag  = flag.String("explore.seed", "", "the seeds to run, separated by commas; none runs many")
	seedsFlag = flag.Int("explore.seeds", defaultSeeds, "how many seeds to run")
	opsFlag   = flag.Int("explore.ops", histories.fullOps, "operations per seed")
)

// defaultSeeds is the number of histories that take ten seconds on two idle processors.
// Use make explore for long runs.
const defaultSeeds = 40

// badDiskShare is how many histories there are for each one on a bad disk.
const badDiskShare = 2

// Counters of the traffic workload.
const (
	retentions     counter = "retentions that deleted"
	unacknowledged counter = "batches of unknown outcome"
	gateWaits      counter = "waits at the gate"
	duplicates     counter = "duplicates"
	refusals       counter = "refusals"
)

var histories = exploration{
	test: "TestHistories", flags: "explore", history: historyOnAGoodDisk, chunk: 10, fullOps: 2000, meanSeeds: 20,
	minima: []minimum{
		{operations, 2000, 2000},
		{powerCuts, 18, 5},
		{cutsAtSyncs, 12, 1},
		{startCrashes, 1, 0},
		{droppedBytes, 30_000, 100},
		// A history may turn chronos.schedule.enable off early and never come to turning it on again.
		{deliveries, 500, 0},
		{kills, 3, 0},
		{restarts, 4, 0},
		{lostIndexes, 2, 0},
		{retentions, 2, 0},
		{acked, 280, 50},
		{unacknowledged, 60, 5},
		{gateWaits, 30, 0},
		{duplicates, 25, 1},
		{refusals, 20, 0},
		{indexChecks, 2, 0},
		{stepsBack, 5, 0},
		{cleanings, 1, 0},
		{sortedWrites, 0.5, 0},
		{sortedReads, 0.5, 0},
	},
}

var historiesOnABadDisk = func() exploration {
	e := histories
	e.test, e.history = "TestHistoriesOnABadDisk", historyOnABadDisk
	e.meanSeeds = 5 // Each history has several faults.
	e.minima = slices.Clone(e.minima)
	for i := range e.minima {
		e.minima[i].mean = 0 // These means assume a healthy disk.
	}
	e.minima = append(e.minima, minimum{diskErrors, 3, 0}, minimum{fullDisks, 1, 0})
	return e
}()

func historyOnAGoodDisk(seed uint64, ops int) (totals, error) {
	tr := newTraffic(seed, false)
	tr.mayShare(seed)
	return tr.history(ops)
}

func historyOnABadDisk(seed uint64, ops int) (totals, error) {
	tr := newTraffic(seed, true)
	tr.mayShare(seed)
	return tr.history(ops)
}

// TestHistories explores random histories.
func TestHistories(t *testing.T) {
	if *seedFlag != "" {
		histories.runHere(t, *seedFlag, *opsFlag)
		return
	}
	histories.explore(t, slices.Collect(seeds.Many(*seedsFlag)), *opsFlag)
}

// TestHistoriesOnABadDisk explores histories with I/O errors and a full disk. An I/O error may end
// the process, but a full disk must be harmless.
func TestHistoriesOnABadDisk(t *testing.T) {
	if *seedFlag != "" {
		historiesOnABadDisk.runHere(t, *seedFlag, *opsFlag)
		return
	}
	historiesOnABadDisk.explore(t, slices.Collect(seeds.Many(*seedsFlag/badDiskShare)), *opsFlag)
}

// TestFewHistories runs fixed seeds in a few seconds. It almost always detects each mutant that
// integration/mutants assigns to it.
func TestFewHistories(t *testing.T) {
	histories.explore(t, firstSeeds(48), histories.fullOps)
}
