package apitest

import (
	"context"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/groups/queues"
)

// Overviews is an httpapi.Overviews that always gathers the same reports.
type Overviews overview.Gathered

// Gather implements httpapi.Overviews.
func (o *Overviews) Gather(context.Context, overview.Parts) *overview.Gathered {
	return (*overview.Gathered)(o)
}

// Survey implements httpapi.Shares. A failure makes broker 2 unreachable.
func (s *Shares) Survey(ctx context.Context) (all []queues.Listed, unreachable []int32) {
	all, err := s.List(ctx)
	if err != nil {
		unreachable = []int32{2}
	}
	return all, unreachable
}

// Count implements httpapi.Shares.
func (s *Shares) Count(
	_ context.Context, queries []queues.CountQuery,
) (map[string]*queues.Counts, []int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]*queues.Counts{}
	for _, q := range queries {
		g := s.mu.groups[string(q.Group)]
		c := &queues.Counts{Members: len(g.Members), Topics: queues.CountByTopic(g.Partitions)}
		for _, m := range g.Members {
			c.Subscribed = append(c.Subscribed, m.Topics...)
		}
		if left := g.deadLetters[g.next:]; q.DeadLetters {
			c.DeadLetters = &queues.LetterCount{Count: int64(len(left) - strings.Count(left, "o"))}
		}
		if q.Details {
			c.Retries, c.History = map[string]queues.RetryPolicy{}, []queues.Point{{Ready: 7}, {Ready: 8}}
			for topic := range c.Topics {
				c.Retries[topic] = queues.RetryPolicy{Attempts: 5}
			}
		}
		all[string(q.Group)] = c
	}
	return all, nil
}
