package queues

import (
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// This file lists groups and counts their jobs for pages that poll. A broker that does not respond
// makes the result partial instead of failing it.

// SurveyTimeout limits the wait for the coordinators.
const SurveyTimeout = time.Second

// CountQuery says what to count for one group.
type CountQuery struct {
	Group      []byte `json:"Group"`
	Unfinished bool   `json:"Unfinished"`
	// DeadLetters needs Read on the group's dead-letter topic.
	DeadLetters bool `json:"DeadLetters"`
	// Details asks for Counts.Retries and Counts.History.
	Details bool `json:"Details,omitempty"`
}

// Counts holds the numbers of one group.
type Counts struct {
	Members    int                    `json:"Members"`
	Subscribed []string               `json:"Subscribed"` // the topics of the members
	Topics     map[string]TopicCounts `json:"Topics"`
	// DeadLetters is nil if it was not requested, or is unknown.
	DeadLetters *LetterCount `json:"DeadLetters"`
	HTTPWorkers int          `json:"HTTPWorkers,omitempty"` // see Node.HTTPWorkers
	IsBraking   bool         `json:"IsBraking,omitempty"`

	// Retries has an entry for each topic of the group.
	Retries map[string]RetryPolicy `json:"Retries,omitempty"`
	History []Point                `json:"History,omitempty"` // one for each HistoryStep, oldest first
}

// LetterCount counts the dead letters of a group that were neither redriven nor dropped.
type LetterCount struct {
	Count      int64 `json:"Count"`
	IsEstimate bool  `json:"IsEstimate"`
}

// TopicCounts counts a group's unfinished jobs in one topic.
type TopicCounts struct {
	share.Stats
	Undelivered int64 `json:"Undelivered"`
	// IsPartial means that Undelivered leaves out a partition whose leader has not responded.
	IsPartial bool `json:"IsPartial"`
}

// CountByTopic sums the partitions of a group.
func CountByTopic(partitions []Partition) map[string]TopicCounts {
	all := map[string]TopicCounts{}
	for i := range partitions {
		p := &partitions[i]
		t := all[p.Topic]
		t.Acquired, t.Ready, t.Waiting = t.Acquired+p.Acquired, t.Ready+p.Ready, t.Waiting+p.Waiting
		t.Dead, t.Blocked = t.Dead+p.Dead, t.Blocked+p.Blocked
		t.Undelivered, t.IsPartial = t.Undelivered+max(p.Undelivered, 0), t.IsPartial || p.Undelivered < 0
		all[p.Topic] = t
	}
	return all
}

// Survey is like List, but returns the brokers that have not responded instead of an error.
func (n *Node) Survey(ctx context.Context) (all []Listed, unreachable []int32) {
	var sent []listedGroup
	nodes, unreachable := n.peers.Running(cluster.Serving)
	for _, r := range listCall.toAll(n, nodes, "", &none{}).WaitFor(ctx, SurveyTimeout) {
		if r.Err != nil {
			unreachable = append(unreachable, r.Node)
		} else {
			sent = append(sent, r.Response...)
		}
	}
	slices.Sort(unreachable)
	return n.listed(sent), unreachable
}

// CountCoordinated counts everything but dead letters. It returns nil for a group that this node
// does not coordinate. All groups share one lookup of offsets at each leader.
func (n *Node) CountCoordinated(ctx context.Context, q []CountQuery) []*Counts {
	loaded := map[string]groups.ShareOverview{}
	for _, g := range n.o.Groups.ShareOverviews() {
		loaded[g.ID] = g
	}
	all, measured := make([]*Counts, len(q)), make([]groups.ShareOverview, len(q))
	for i, one := range q {
		g, ok := loaded[string(one.Group)]
		if !ok {
			continue
		}
		all[i] = &Counts{Members: g.Members, Subscribed: g.Subscribed, IsBraking: g.IsBraking}
		if one.Unfinished {
			measured[i] = g
		}
		if one.Details {
			all[i].Retries, all[i].History = n.retryPolicies(&g), n.monitor.historyOf(g.ID).points()
		}
	}
	measurements := n.measure(ctx, measured...)
	for i, c := range all {
		if c != nil {
			c.Topics = CountByTopic(partitionsIn(measurements[i]))
			c.HTTPWorkers = n.HTTPWorkers(string(q[i].Group))
		}
	}
	return all
}
