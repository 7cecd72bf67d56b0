package queues

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups/queues/keyorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// reportLifetime is how long a report stays valid if its broker sends no newer one.
const reportLifetime = 2 * monitorIntervalMax

var reportCall = call[report, none]{"report on shares", (*Node).handleReport}

// report holds the share group problems that one broker has found. It is sent to all brokers, so
// that chronos doctor can query any of them.
type report struct {
	Node        int32   `json:"Node"`
	Drops       finding `json:"Drops"`
	DeadLetters finding `json:"Letters"`
	Limits      finding `json:"Limits"`
	Retention   finding `json:"Retention"`
	Stalls      finding `json:"Stalls"`
	KeyOrder    finding `json:"KeyOrder"`
	// Ordered lists topics whose keys the leaders have to sample; see keyWatch.
	Ordered []string `json:"Ordered,omitempty"`
	// Plain lists the topics of the groups that mayHoldJobs does not select; see hasPlainGroups.
	Plain []string `json:"Plain,omitempty"`
}

type receivedReport struct {
	report
	at time.Duration
}

func (r *report) hasFindings() bool {
	return max(r.Drops.Count, r.DeadLetters.Count, r.Limits.Count, r.Retention.Count,
		r.Stalls.Count, r.KeyOrder.Count) > 0 || len(r.Ordered)+len(r.Plain) > 0
}

func (r *report) merge(other *report) {
	r.Drops.merge(other.Drops)
	r.DeadLetters.merge(other.DeadLetters)
	r.Limits.merge(other.Limits)
	r.Retention.merge(other.Retention)
	r.Stalls.merge(other.Stalls)
	r.KeyOrder.merge(other.KeyOrder)
}

func (n *Node) handleReport(_ context.Context, _ string, q *report) (none, error) {
	if q.Node != n.o.Replicas.NodeID() && n.o.Replicas.Image().Broker(q.Node) == nil {
		return none{}, fmt.Errorf("%w: unknown broker %d", ErrRefused, q.Node)
	}
	received := receivedReport{at: n.o.Replicas.Clock().Elapsed()}
	received.merge(q)
	received.Ordered, received.Plain = q.Ordered, q.Plain
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	n.monitor.mu.reports[q.Node] = received
	ordered, plain := map[string]bool{}, map[string]bool{}
	for _, r := range n.monitor.mu.reports {
		for i := 0; i < len(r.Ordered) && received.at-r.at < reportLifetime; i++ {
			ordered[r.Ordered[i]] = true
		}
		for i := 0; i < len(r.Plain) && received.at-r.at < reportLifetime; i++ {
			plain[r.Plain[i]] = true
		}
	}
	n.plainTopics.Store(&plain)
	n.keys.announced.Store(&ordered)
	return none{}, nil
}

// Readings returns the health conditions of all share groups in the cluster. It does not block.
func (n *Node) Readings() []condition.Reading {
	now := n.o.Replicas.Clock().Elapsed()
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	return readingsOf(n.monitor.mu.reports, now)
}

// readingsOf merges the unexpired reports into health readings. It never returns the level Stuck,
// because a restart resolves none of these conditions.
func readingsOf(reports map[int32]receivedReport, now time.Duration) []condition.Reading {
	var all report
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[node]; now-r.at < reportLifetime {
			all.merge(&r.report)
		}
	}
	return []condition.Reading{
		all.Drops.reading("share_dropped_jobs", condition.Near, "jobs were dropped in the last hour",
			"to keep failed jobs, set "+metadata.ConfigDeadLetterTopic+" on the group; to keep waiting"+
				" jobs, set "+metadata.ConfigRetentionWaits+"=true on the topic"),
		all.DeadLetters.reading("share_dead_letters", condition.Failing, "dead letters cannot be written",
			"make sure that the topic exists, has "+metadata.ConfigDeadLetterQueue+"=true and accepts"+
				" writes; the log of the broker that leads the jobs' partition has the error"),
		all.Limits.reading("share_unfinished_jobs", condition.Failing,
			"the limit of unfinished jobs is reached",
			"fix the cause of the job failures, or lower the group's retry backoff or delivery limit; "+
				"a job at that limit is dropped unless the group has a dead-letter topic; "+
				"chronos share describe shows the states of the jobs"),
		all.Retention.reading("share_retention", condition.Near, "retention is held back",
			"run the group's workers, skip its jobs with chronos share reset, or remove an unused group "+
				"with chronos group delete; if a coordinator is unavailable, start its broker"),
		all.Stalls.reading("share_progress", condition.Near, "a queue makes no progress",
			"chronos queue jobs shows why jobs fail; check the workers' logs and the endpoint of a "+
				"webhook, and restart a worker that hangs; chronos txn list shows a transaction that holds "+
				"jobs back"),
		all.KeyOrder.reading("share_key_order", condition.Near,
			"the jobs of an ordered queue can run out of order", keyorder.Remedy),
	}
}

func (f *finding) reading(
	name string, level condition.Level, summary, remedy string,
) condition.Reading {
	if f.Count == 0 {
		return condition.Reading{Name: name}
	}
	return condition.Reading{
		Name: name, Level: level, Summary: summary + ": " + f.text(), Remedy: remedy,
	}
}
