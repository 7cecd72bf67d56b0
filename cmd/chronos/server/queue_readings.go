package server

import (
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/keyorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A dead-letter topic is named as a cause of a full disk from a hundredth of the used space on.
const deadJobsDivisor = 100

func deadJobsText(all []queues.LetterSpace) string {
	var texts []string
	for _, s := range all {
		text := flagvalue.RoundedSize(s.Bytes) + " in " + s.Topic
		if s.Groups != "" {
			text += " (" + s.Groups + ")"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}

// queueReadings returns the health conditions of the share groups. It never returns the level
// Stuck, because a restart resolves none of them.
func queueReadings(p queues.Problems) []condition.Reading {
	reading := func(cases, name string, l condition.Level, summary, remedy string) condition.Reading {
		if cases == "" {
			return condition.Reading{Name: name}
		}
		return condition.Reading{Name: name, Level: l, Summary: summary + ": " + cases, Remedy: remedy}
	}
	return []condition.Reading{
		reading(p.Drops, "share_dropped_jobs", condition.Near, "jobs were dropped in the last hour",
			"unless a reset or a deletion of records has dropped them, run chronos queue create, because "+
				"a queue keeps its waiting and its rejected jobs"),
		reading(p.DeadLetters, "share_dead_letters", condition.Failing, "dead letters cannot be written",
			"make sure that the topic exists, has "+metadata.ConfigDeadLetterQueue+"=true and accepts"+
				" writes; the log of the broker that leads the jobs' partition has the error"),
		reading(p.Limits, "share_unfinished_jobs", condition.Failing,
			"the limit of unfinished jobs is reached",
			"fix the cause of the job failures, or lower the group's retry backoff or delivery limit; "+
				"chronos queue describe shows the states of the jobs"),
		reading(p.Retention, "share_retention", condition.Near, "retention is held back",
			"run the group's workers, redrive or drop its dead jobs, skip its jobs with chronos share "+
				"reset, or remove an unused group with chronos group delete; if a coordinator is "+
				"unavailable, start its broker"),
		reading(p.Stalls, "share_progress", condition.Near, "a queue makes no progress",
			"chronos queue jobs shows why jobs fail; check the workers' logs and the endpoint of a "+
				"webhook, and restart a worker that hangs; chronos txn list shows a transaction that holds "+
				"jobs back"),
		reading(p.Unattended, "share_workers", condition.Near, "jobs are ready, but have no workers",
			"start the workers, or check their autoscaler, logs and permissions; if the jobs should wait, "+
				"run chronos queue pause, or chronos queue config with --no-worker-warning"),
		reading(p.Repeats, "share_repeated_jobs", condition.Near, "jobs keep running twice",
			dispatch.LateRemedy),
		reading(p.KeyOrder, "share_key_order", condition.Near, keyorder.Effect, keyorder.Remedy),
		reading(p.OldJobs, "share_old_jobs", condition.Near,
			"cancellations are slower, because too many schedule IDs follow an unfinished job",
			"run the group's workers, drop the job with chronos queue drop, or remove an unused group "+
				"with chronos group delete"),
	}
}
