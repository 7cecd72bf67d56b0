package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/timer/run"
)

// runFamilies cover workflow queues in the partitions that this broker leads.
var runFamilies = []family{
	{
		"chronos_runs", "Runs of a workflow queue by state, counted every 10 seconds. Waiting and " +
			"active runs count as open. Queues beyond the first 100 by name are summed as (other).",
		prometheus.GaugeValue, "state,queue",
		func(s Snapshot) map[string]float64 {
			out := samples{}
			visitShares(s.Runs, func(label string, q *queues.RunStats) {
				for _, state := range run.States {
					out.add(float64(q.Counts.Of(state)), string(state), label)
				}
			})
			return out
		},
	},
	{
		"chronos_run_turns_total", "Turns scheduled for the runs of a workflow queue.",
		prometheus.CounterValue, "queue",
		eachWorkflowQueue(func(q *queues.RunStats) int64 { return q.Turns }),
	},
	{
		"chronos_run_lost_commits_total", "Commits that were refused because their run had changed " +
			"since the worker received it. Their steps may run again.", prometheus.CounterValue, "queue",
		eachWorkflowQueue(func(q *queues.RunStats) int64 { return q.LostCommits }),
	},
	{
		"chronos_run_repairs_total", "Open runs that got a new turn because their job was gone, as " +
			"after a purge or a reset of the queue.", prometheus.CounterValue, "queue",
		eachWorkflowQueue(func(q *queues.RunStats) int64 { return q.Repairs }),
	},
	{
		"chronos_run_late_signals_total", "Signals sent as records that had no effect, because their " +
			"run had ended.", prometheus.CounterValue, "queue",
		eachWorkflowQueue(func(q *queues.RunStats) int64 { return q.LateSignals }),
	},
}

func eachWorkflowQueue(read func(q *queues.RunStats) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return sumShares(s.Runs, read) }
}
