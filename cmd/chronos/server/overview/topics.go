package overview

import (
	"cmp"
	"maps"
	"slices"
)

// topicSums holds the topics of the brokers' last censuses, and their sums. With thousands of
// topics, sending and sorting them again would be most of the cost of a poll. It is immutable.
type topicSums struct {
	censuses map[int32]int64   // each broker's Report.Census
	topics   map[int32][]Topic // by broker
	sums     []Topic           // the topic with the most records first
}

// with returns the sums of the reports. A report need not repeat the topics of a census in s.
func (s *topicSums) with(reports []Report) *topicSums {
	next := &topicSums{censuses: map[int32]int64{}, topics: map[int32][]Topic{}}
	for i := range reports {
		r := &reports[i]
		next.censuses[r.Node], next.topics[r.Node] = r.Census, r.Topics
		if r.Census == s.censuses[r.Node] {
			next.topics[r.Node] = s.topics[r.Node]
		}
	}
	if maps.Equal(next.censuses, s.censuses) {
		return s
	}
	at := make(map[string]int, len(s.sums))
	next.sums = make([]Topic, 0, len(s.sums))
	for _, topics := range next.topics {
		for _, t := range topics {
			i, ok := at[t.Topic]
			if !ok {
				at[t.Topic], next.sums = len(next.sums), append(next.sums, t)
				continue
			}
			sum := &next.sums[i]
			sum.Pending, sum.Paused = sum.Pending+t.Pending, sum.Paused || t.Paused
			sum.NextDueMs = earlier(sum.NextDueMs, t.NextDueMs)
		}
	}
	slices.SortFunc(next.sums, func(a, b Topic) int {
		return cmp.Or(cmp.Compare(b.Pending, a.Pending), cmp.Compare(a.Topic, b.Topic))
	})
	return next
}
