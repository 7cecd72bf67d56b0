package apitest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// HistoryOf returns the entries of Histories for the ID, with its pending records. Any other topic
// has an empty history of one week. The key of a later page is the ID followed by the cursor.
func (s *Schedules) HistoryOf(
	ctx context.Context, q pending.HistoryQuery,
) (all []pending.History, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(q.Topic)); err != nil {
		return nil, err
	}
	for _, topic := range slices.Sorted(maps.Keys(s.mu.topics)) {
		if !selects(q.Topic, q.Allows, topic) {
			continue
		}
		h := s.Histories[[2]string{topic, q.ID + q.Cursor}]
		h.Topic, h.Since = topic, cmp.Or(h.Since, clock.ToMs(s.clock.Now()).Add(-7*24*time.Hour))
		for _, r := range s.mu.records {
			if r.Topic == topic && r.ID == q.ID {
				h.Pending = append(h.Pending, r)
			}
		}
		all = append(all, h)
	}
	return all, nil
}

// QueueHistories returns Histories, without the groups that allowsGroup refuses.
func (s *Shares) QueueHistories(
	_ context.Context, _ []pending.History, allowsGroup func(string) bool, _ queues.TopicCheck,
) jobs.QueueHistories {
	found := s.Histories
	found.Queues = maps.Clone(found.Queues)
	for delivery, histories := range found.Queues {
		found.Queues[delivery] = slices.DeleteFunc(slices.Clone(histories),
			func(q jobs.QueueHistory) bool { return !allowsGroup(q.Group) })
	}
	return found
}
