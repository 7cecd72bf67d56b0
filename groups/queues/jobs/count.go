package jobs

import (
	"context"
	"sync"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// countTimeout limits a coordinator's wait for the leaders, so that it responds in time.
const countTimeout = queues.SurveyTimeout * 3 / 4

var countCall = queues.Call[[]queues.CountQuery, []*queues.Counts]{
	Name: "count jobs of share groups",
}

// Count counts the jobs of several groups, with one RPC to each coordinator. The result is keyed by
// group. It leaves out the groups that do not exist, or whose coordinator has not responded.
func (n *Service) Count(
	ctx context.Context, queries []queues.CountQuery,
) (all map[string]*queues.Counts, unreachable []int32) {
	requests := map[int32][]queues.CountQuery{}
	for _, q := range queries {
		if node, err := n.CoordinatorOf(string(q.Group)); err == nil {
			requests[node] = append(requests[node], q)
		}
	}
	all = map[string]*queues.Counts{}
	for _, r := range countCall.Each(n.Node, requests).WaitFor(ctx, queues.SurveyTimeout) {
		node, counts := r.Node, r.Response
		if r.Err != nil {
			unreachable = append(unreachable, node)
		}
		for i := range min(len(counts), len(requests[node])) {
			if counts[i] != nil {
				all[string(requests[node][i].Group)] = counts[i]
			}
		}
	}
	return all, unreachable
}

// handleCount adds the dead letters to the counts of the groups that this node coordinates.
func (n *Service) handleCount(
	ctx context.Context, _ string, q *[]queues.CountQuery,
) ([]*queues.Counts, error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	image, topics := n.o.Replicas.Image(), map[string]*metadata.Topic{}
	for _, one := range *q {
		if group := string(one.Group); one.DeadLetters {
			topics[group] = image.Topic(n.DeadLetterTopic(group))
		}
	}
	var letters map[string]*queues.LetterCount
	var counting sync.WaitGroup
	// The goroutine ends with ctx, and counting.Wait below waits for it.
	counting.Go(func() { letters = n.countLetters(ctx, topics) })
	all := n.CountCoordinated(ctx, *q)
	counting.Wait()
	for i, c := range all {
		if c != nil {
			c.DeadLetters = letters[string((*q)[i].Group)]
		}
	}
	return all, nil
}
