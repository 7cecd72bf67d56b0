package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/timer/run"
)

// stalledQueuesMax bounds the queues that the condition stalled_runs names.
const stalledQueuesMax = 5

// stalledRunsReading covers the partitions that this broker leads.
func stalledRunsReading(all map[string]queues.RunStats) condition.Reading {
	r := condition.Reading{Name: "stalled_runs"}
	var cases []string
	var queue string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		counts := all[name].Counts
		if n := counts.Of(run.Stalled); n > 0 {
			cases, queue = append(cases, fmt.Sprintf("%d in queue %q", n, name)), name
		}
	}
	if len(cases) == 0 {
		return r
	}
	if len(cases) > 1 {
		queue = "QUEUE"
	}
	r.Level = condition.Near
	r.Summary = "runs have stalled: " + strings.Join(cases[:min(len(cases), stalledQueuesMax)], ", ")
	if more := len(cases) - stalledQueuesMax; more > 0 {
		r.Summary += fmt.Sprintf(", and others in %d more", more)
	}
	r.Remedy = fmt.Sprintf("find the causes with chronos run list %[1]s --state stalled, fix them, "+
		"and then run: chronos run retry %[1]s --stalled", queue)
	return r
}
