package simulation

import (
	"flag"
	"testing"
)

var (
	agendaSeed  = flag.String("agenda.seed", "", "the seeds of schedules to run, separated by commas; none runs many")
	agendaSeeds = flag.Int("agenda.seeds", 0, "how many random seeds of schedules to run; 0 runs the same few only")
	agendaSteps = flag.Int("agenda.ops", agendas.fullOps, "operations per seed of schedules")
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

var agendas = exploration{
	test: "TestAgenda", flags: "agenda", history: historyOfSchedules, chunk: 25, fullOps: 250, meanSeeds: 100,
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
	},
}

func historyOfSchedules(seed uint64, ops int) (totals, error) {
	p := newPlanner(seed)
	p.mayShare(seed)
	return p.history(ops)
}

// TestAgenda runs random histories of the planner workload against an independent model.
func TestAgenda(t *testing.T) {
	switch {
	case *agendaSeed != "":
		agendas.runHere(t, *agendaSeed, *agendaSteps)
	case *agendaSeeds > 0:
		agendas.explore(t, randomSeeds(*agendaSeeds), *agendaSteps)
	default:
		t.Skip("run with -agenda.seeds or -agenda.seed; TestFewAgendas runs always")
	}
}

// fewAgendas is the number of histories that take about ten seconds on two idle processors.
const fewAgendas = 250

// TestFewAgendas runs the same few histories every time.
func TestFewAgendas(t *testing.T) { agendas.explore(t, firstSeeds(fewAgendas), *agendaSteps) }
