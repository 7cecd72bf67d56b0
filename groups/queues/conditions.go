package queues

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// reportLifetime is how long a report stays valid if its broker sends no newer one.
const reportLifetime = 2 * monitorIntervalMax

var reportCall = Call[report, none]{Name: "report on shares"}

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
	OldJobs     finding `json:"OldJobs,omitzero"`
	Unattended  finding `json:"Unattended,omitzero"`
	Repeats     finding `json:"Repeats,omitzero"`
	// Ordered and Unique list topics whose keys or schedule IDs the leaders sample; see keyWatch.
	Ordered []string `json:"Ordered,omitempty"`
	Unique  []string `json:"Unique,omitempty"`
	// InOrder lists the topics of ordered queues with another name, and OrderedGroups those queues.
	InOrder       []string `json:"InOrder,omitempty"`
	OrderedGroups []string `json:"OrderedGroups,omitempty"`
}

type receivedReport struct {
	report
	at time.Duration
}

func (r *report) hasFindings() bool {
	return max(r.Drops.Count, r.DeadLetters.Count, r.Limits.Count, r.Retention.Count,
		r.Stalls.Count, r.KeyOrder.Count, r.OldJobs.Count, r.Unattended.Count, r.Repeats.Count) > 0 ||
		len(r.Ordered)+len(r.Unique)+len(r.InOrder) > 0
}

func (r *report) merge(other *report) {
	r.Drops.merge(other.Drops)
	r.DeadLetters.merge(other.DeadLetters)
	r.Limits.merge(other.Limits)
	r.Retention.merge(other.Retention)
	r.Stalls.merge(other.Stalls)
	r.KeyOrder.merge(other.KeyOrder)
	r.OldJobs.merge(other.OldJobs)
	r.Unattended.merge(other.Unattended)
	r.Repeats.merge(other.Repeats)
}

func (n *Node) handleReport(_ context.Context, _ string, q *report) (none, error) {
	if q.Node != n.o.Replicas.NodeID() && n.o.Replicas.Image().Broker(q.Node) == nil {
		return none{}, fmt.Errorf("%w: unknown broker %d", ErrRefused, q.Node)
	}
	received := receivedReport{at: n.o.Replicas.Clock().Elapsed()}
	received.merge(q)
	received.Ordered, received.Unique, received.InOrder = q.Ordered, q.Unique, q.InOrder
	received.OrderedGroups = q.OrderedGroups
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	n.monitor.mu.reports[q.Node] = received
	sampled := map[subject]bool{}
	ordered := reportedOrder{topics: map[string]bool{}, groups: map[string]bool{}}
	for _, r := range n.monitor.mu.reports {
		for i := 0; i < len(r.Ordered) && received.at-r.at < reportLifetime; i++ {
			sampled[subject{topic: r.Ordered[i]}] = true
		}
		for i := 0; i < len(r.Unique) && received.at-r.at < reportLifetime; i++ {
			sampled[subject{topic: r.Unique[i], isIDs: true}] = true
		}
		for i := 0; i < len(r.InOrder) && received.at-r.at < reportLifetime; i++ {
			ordered.topics[r.InOrder[i]] = true
		}
		for i := 0; i < len(r.OrderedGroups) && received.at-r.at < reportLifetime; i++ {
			ordered.groups[r.OrderedGroups[i]] = true
		}
	}
	n.reportedOrder.Store(&ordered)
	n.keys.announced.Store(&sampled)
	return none{}, nil
}

// Problems describes the first few cases of each kind of problem. A text is empty if there is none.
type Problems struct {
	Drops, DeadLetters, Limits, Retention, Stalls, KeyOrder, OldJobs, Unattended, Repeats string
}

// Problems returns the problems of all share groups in the cluster. It does not block.
func (n *Node) Problems() Problems {
	now := n.o.Replicas.Clock().Elapsed()
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	return problemsOf(n.monitor.mu.reports, now)
}

// problemsOf merges the unexpired reports.
func problemsOf(reports map[int32]receivedReport, now time.Duration) Problems {
	var all report
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[node]; now-r.at < reportLifetime {
			all.merge(&r.report)
		}
	}
	return Problems{
		Drops: all.Drops.text(), DeadLetters: all.DeadLetters.text(), Limits: all.Limits.text(),
		Retention: all.Retention.text(), Stalls: all.Stalls.text(), KeyOrder: all.KeyOrder.text(),
		OldJobs: all.OldJobs.text(), Unattended: all.Unattended.text(), Repeats: all.Repeats.text(),
	}
}
