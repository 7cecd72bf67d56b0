package explore

import (
	"flag"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/invariant"
)

var (
	seedFlag  = flag.String("explore.seed", "", "the seeds to run, separated by commas; none runs many")
	seedsFlag = flag.Int("explore.seeds", defaultSeeds(), "how many seeds to run")
	opsFlag   = flag.Int("explore.ops", histories.fullOps, "operations per seed")
)

// defaultSeeds is as many histories as take ten seconds on two idle processors; make explore does the
// long runs. The race detector makes them ten times slower.
func defaultSeeds() int {
	if invariant.Enabled {
		return 20
	}
	return 40
}

// badDiskShare is how many histories there are for each one on a bad disk.
const badDiskShare = 2

// Of the traffic.
const (
	retentions figure = "retentions that deleted"
	unanswered figure = "batches of unknown outcome"
	gateWaits  figure = "waits at the gate"
	duplicates figure = "duplicates"
	refusals   figure = "refusals"
)

var histories = exploration{
	test: "TestHistories", flags: "explore", history: historyOnAGoodDisk, chunk: 10, fullOps: 2000, meanSeeds: 20,
	minima: []minimum{
		{operations, 2000, 2000},
		{powerCuts, 18, 5},
		{cutsAtSyncs, 12, 1},
		{startCrashes, 1, 0},
		{droppedBytes, 60_000, 100},
		// A history may turn chronos.schedule.enable off early and never come to turning it on again.
		{deliveries, 500, 0},
		{kills, 3, 0},
		{restarts, 4, 0},
		{lostIndexes, 2, 0},
		{retentions, 2, 0},
		{acked, 280, 50},
		{unanswered, 60, 5},
		{gateWaits, 30, 0},
		{duplicates, 25, 1},
		{refusals, 20, 0},
		{indexChecks, 2, 0},
		{stepsBack, 5, 0},
		{cleanings, 1, 0},
	},
}

var historiesOnABadDisk = func() exploration {
	e := histories
	e.test, e.history = "TestHistoriesOnABadDisk", historyOnABadDisk
	e.meanSeeds = 5 // faults come by the handful in each
	e.minima = slices.Clone(e.minima)
	for i := range e.minima {
		e.minima[i].mean = 0 // those are of a good disk
	}
	e.minima = append(e.minima, minimum{diskErrors, 3, 0}, minimum{fullDisks, 1, 0})
	return e
}()

func historyOnAGoodDisk(seed uint64, ops int) (totals, error) {
	return newTraffic(seed, false).history(ops)
}

func historyOnABadDisk(seed uint64, ops int) (totals, error) {
	return newTraffic(seed, true).history(ops)
}

// TestHistories explores random histories.
func TestHistories(t *testing.T) {
	if *seedFlag != "" {
		histories.runHere(t, *seedFlag, *opsFlag)
		return
	}
	histories.explore(t, randomSeeds(*seedsFlag), *opsFlag)
}

// TestHistoriesOnABadDisk explores histories in which syncs and writes fail, with an error or for
// want of space. The process dies of the first; a full disk must do no harm at all.
func TestHistoriesOnABadDisk(t *testing.T) {
	if *seedFlag != "" {
		historiesOnABadDisk.runHere(t, *seedFlag, *opsFlag)
		return
	}
	historiesOnABadDisk.explore(t, randomSeeds(*seedsFlag/badDiskShare), *opsFlag)
}

// TestFewHistories explores the same few histories every time: a first look that takes seconds. Each
// fault that integration/mutants gives it makes it fail, nearly every time.
func TestFewHistories(t *testing.T) {
	histories.explore(t, firstSeeds(48), histories.fullOps)
}
