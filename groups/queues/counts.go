package queues

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file lists groups and counts their jobs for pages that poll. A broker that does not respond
// makes the result partial instead of failing it.

const (
	// surveyTimeout limits the wait for the coordinators.
	surveyTimeout = time.Second
	// countTimeout limits a coordinator's wait for the leaders, so that it responds in time.
	countTimeout = surveyTimeout * 3 / 4
)

var countCall = call[[]CountQuery, []*Counts]{"count jobs of share groups", (*Node).handleCount}

// CountQuery says what to count for one group.
type CountQuery struct {
	Group      []byte `json:"Group"`
	Unfinished bool   `json:"Unfinished"`
	// DeadLetters needs Read on the group's dead-letter topic.
	DeadLetters bool `json:"DeadLetters"`
	// Details asks for Counts.Retries and Counts.History. The first release ignores it.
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

// askEach calls the given brokers concurrently. It returns the responses, and the brokers that have
// failed, in ascending order.
func askEach[Q, A any](
	ctx context.Context, n *Node, c call[Q, A], requests map[int32]Q,
) (_ map[int32]A, failed []int32) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	nodes := slices.Sorted(maps.Keys(requests))
	results, errs := make([]A, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		// The goroutine ends with ctx, and calls.Wait below waits for it.
		calls.Go(func() { results[i], errs[i] = c.at(ctx, n, node, "", new(requests[node])) })
	}
	calls.Wait()
	responses := map[int32]A{}
	for i, node := range nodes {
		if errs[i] != nil {
			failed = append(failed, node)
		} else {
			responses[node] = results[i]
		}
	}
	return responses, failed
}

// Survey is like List, but returns the brokers that have not responded instead of an error.
func (n *Node) Survey(ctx context.Context) (all []Listed, unreachable []int32) {
	requests := map[int32]none{}
	for _, node := range n.runningNodes() {
		requests[node] = none{}
	}
	responses, unreachable := askEach(ctx, n, listCall, requests)
	if b := n.o.Replicas.Broker(); b != nil {
		for _, other := range b.View().Brokers {
			if _, isAsked := requests[other.Node]; !isAsked {
				unreachable = append(unreachable, other.Node)
			}
		}
	}
	slices.Sort(unreachable)
	return n.listed(slices.Concat(slices.Collect(maps.Values(responses))...)), unreachable
}

// Count counts the jobs of several groups, with one RPC to each coordinator. The result is keyed by
// group. It leaves out the groups that do not exist, or whose coordinator has not responded.
func (n *Node) Count(
	ctx context.Context, queries []CountQuery,
) (all map[string]*Counts, unreachable []int32) {
	requests := map[int32][]CountQuery{}
	for _, q := range queries {
		if node, err := n.coordinatorOf(string(q.Group)); err == nil {
			requests[node] = append(requests[node], q)
		}
	}
	responses, unreachable := askEach(ctx, n, countCall, requests)
	all = map[string]*Counts{}
	for node, counts := range responses {
		for i := range min(len(counts), len(requests[node])) {
			if counts[i] != nil {
				all[string(requests[node][i].Group)] = counts[i]
			}
		}
	}
	return all, unreachable
}

// handleCount returns nil for a group that this node does not coordinate. All groups share one
// lookup of offsets at each leader.
func (n *Node) handleCount(ctx context.Context, _ string, q *[]CountQuery) ([]*Counts, error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	loaded := map[string]groups.ShareOverview{}
	for _, g := range n.o.Groups.ShareOverviews() {
		loaded[g.ID] = g
	}
	all, measured := make([]*Counts, len(*q)), make([]groups.ShareOverview, len(*q))
	letterTopics := map[string]*metadata.Topic{}
	for i, one := range *q {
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
		if one.DeadLetters {
			letterTopics[g.ID] = n.o.Replicas.Image().Topic(n.config(g.ID).DeadLetterTopic)
		}
	}
	var letters map[string]*LetterCount
	var counting sync.WaitGroup
	// The goroutine ends with ctx, and counting.Wait below waits for it.
	counting.Go(func() { letters = n.countLetters(ctx, letterTopics) })
	measurements := n.measure(ctx, measured...)
	counting.Wait()
	for i, c := range all {
		if c != nil {
			c.Topics = CountByTopic(partitionsIn(measurements[i]))
			c.HTTPWorkers = n.HTTPWorkers(string((*q)[i].Group))
			c.DeadLetters = letters[string((*q)[i].Group)]
		}
	}
	return all, nil
}
