package apitest

import (
	"context"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/shares"
)

// Overviews is an httpapi.Overviews that always gathers the same reports.
type Overviews overview.Gathered

// Gather implements httpapi.Overviews.
func (o *Overviews) Gather(context.Context, overview.Parts) *overview.Gathered {
	return (*overview.Gathered)(o)
}

// Survey implements httpapi.Shares. A failure makes broker 2 unreachable.
func (s *Shares) Survey(ctx context.Context) (all []shares.Listed, unreachable []int32) {
	all, err := s.List(ctx)
	if err != nil {
		unreachable = []int32{2}
	}
	return all, unreachable
}

// Count implements httpapi.Shares.
func (s *Shares) Count(
	_ context.Context, queries []shares.CountQuery,
) (map[string]*shares.Counts, []int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]*shares.Counts{}
	for _, q := range queries {
		g := s.mu.groups[string(q.Group)]
		c := &shares.Counts{Members: len(g.Members), Topics: shares.CountByTopic(g.Partitions)}
		for _, m := range g.Members {
			c.Subscribed = append(c.Subscribed, m.Topics...)
		}
		if left := g.deadLetters[g.next:]; q.DeadLetters {
			c.DeadLetters = &shares.LetterCount{Count: int64(len(left) - strings.Count(left, "o"))}
		}
		if q.Details {
			c.Retries, c.History = map[string]shares.RetryPolicy{}, []shares.Point{{Ready: 7}, {Ready: 8}}
			for topic := range c.Topics {
				c.Retries[topic] = shares.RetryPolicy{Attempts: 5}
			}
		}
		all[string(q.Group)] = c
	}
	return all, nil
}
