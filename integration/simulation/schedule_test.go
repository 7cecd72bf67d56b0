package simulation

import (
	"flag"
	"testing"
)

var (
	scheduleSeed  = flag.String("schedule.seed", "", "the seeds of schedules to run, separated by commas; none runs many")
	scheduleSeeds = flag.Int("schedule.seeds", 0, "how many random seeds of schedules to run; 0 runs the same few only")
	scheduleSteps = flag.Int("schedule.ops", scheduleHistories.fullOps, "operations per seed of schedules")
)

// Counters of the planner workload.
const (
	expiries         counter = "records expired"
	operatorCommands counter = "operator commands"
	pauses           counter = "pauses"
	jumps            counter = "clock jumps"
	lostBatches      counter = "batches lost"
	countsCompared   counter = "counts compared"
	recreations      counter = "topics recreated"
	retriedRecords   counter = "records sent until acknowledged"
	droppedRecords   counter = "records dropped"
	oneShots         counter = "one-shots"
	forwarded        counter = "records forwarded"
)

var scheduleHistories = exploration{
	test: "TestSchedules", flags: "schedule", history: historyOfSchedules, chunk: 25, fullOps: 250, meanSeeds: 100,
	minima: []minimum{
		{deliveries, 40, 0},
		{operatorCommands, 3, 0},
		{kills, 2, 0},
		{countsCompared, 10, 0},
		{retriedRecords, 3, 0},
		{droppedRecords, 5, 0},
		{expiries, 0.1, 0},
		{pauses, 0.1, 0},
		{jumps, 0.1, 0},
		{lostBatches, 0.1, 0},
		{lostIndexes, 1.1, 0}, // Every history deletes the index once at its end.
		{flippedBytes, 0.05, 0},
		{startCrashes, 0.1, 0},
		{recreations, 0.1, 0},
		{cleanings, 0.1, 0},
		{sortedWrites, 2, 0},
		{sortedReads, 2, 0},
		{rests, 0.1, 0},
	},
}

func historyOfSchedules(seed uint64, ops int) (totals, error) {
	p := newPlanner(seed)
	p.mayShare(seed)
	return p.history(ops)
}

// TestSchedules runs random histories of the planner workload against an independent model.
func TestSchedules(t *testing.T) {
	switch {
	case *scheduleSeed != "":
		scheduleHistories.runHere(t, *scheduleSeed, *scheduleSteps)
	case *scheduleSeeds > 0:
		scheduleHistories.explore(t, randomSeeds(*scheduleSeeds), *scheduleSteps)
	default:
		t.Skip("run with -schedule.seeds or -schedule.seed; TestFewSchedules runs always")
	}
}

// fewSchedules is the number of histories that take about ten seconds on two idle processors.
const fewSchedules = 250

// TestFewSchedules runs the same few histories every time.
func TestFewSchedules(t *testing.T) {
	scheduleHistories.explore(t, firstSeeds(fewSchedules), *scheduleSteps)
}
