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

// namedQueuesMax bounds the queues that a condition of runs names.
const namedQueuesMax = 5

// The conditions of runs cover the partitions that this broker leads.

func stalledRunsReading(all map[string]queues.RunStats) condition.Reading {
	r := condition.Reading{Name: "stalled_runs"}
	cases, queue := describeQueues(all, func(name string, s queues.RunStats) string {
		if n := s.Counts.Of(run.Stalled); n > 0 {
			return fmt.Sprintf("%d in queue %q", n, name)
		}
		return ""
	})
	if cases != "" {
		r.Level, r.Summary = condition.Near, "runs have stalled: "+cases
		r.Remedy = fmt.Sprintf("find the causes with chronos run list %[1]s --state stalled, fix them, "+
			"and then run: chronos run retry %[1]s --stalled", queue)
	}
	return r
}

// blockedRunsReading leaves out the runs' reasons, because reading them needs a permission.
func blockedRunsReading(all map[string]queues.RunStats) condition.Reading {
	r := condition.Reading{Name: "blocked_runs"}
	cases, queue := describeQueues(all, func(name string, s queues.RunStats) string {
		if len(s.Blocked) == 0 {
			return ""
		}
		text := fmt.Sprintf("at least %d in queue %q, such as one that needs the workflow %q",
			len(s.Blocked), name, s.Blocked[0].Workflow)
		if version := s.Blocked[0].Version; version > 0 {
			text += fmt.Sprint(" at version ", version)
		}
		return text
	})
	if cases != "" {
		r.Level, r.Summary = condition.Near, "workers defer or fail the turns of runs: "+cases
		r.Remedy = fmt.Sprintf("deploy a worker that has the workflow and its version, or fix its "+
			"code; chronos run list %s --state active shows the reasons", queue)
	}
	return r
}

// describeQueues joins the texts of the queues that have one. queue is the name for a command.
func describeQueues(
	all map[string]queues.RunStats, describe func(name string, s queues.RunStats) string,
) (joined, queue string) {
	var cases []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if text := describe(name, all[name]); text != "" {
			cases, queue = append(cases, text), name
		}
	}
	if len(cases) > 1 {
		queue = "QUEUE"
	}
	joined = strings.Join(cases[:min(len(cases), namedQueuesMax)], ", ")
	if more := len(cases) - namedQueuesMax; more > 0 {
		joined += fmt.Sprintf(", and others in %d more", more)
	}
	return joined, queue
}
