package httpapi

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// HistoryPath is the path of the history of a schedule ID. The ID is a query parameter, because
// proxies and browsers rewrite paths that have slashes or dots.
const HistoryPath = "/v1/schedules/history"

// historyAdvice follows each message that a record is not pending.
const historyAdvice = "; chronos schedule history shows what happened to a schedule ID"

// historyGapsMax limits the gaps that a response lists. A lost broker can cause thousands.
const historyGapsMax = 20

func showHistory(c *call) (any, error) {
	body, err := c.query.filter()
	if err != nil {
		return nil, err
	}
	f, err := body.filter()
	switch {
	case err != nil:
		return nil, err
	case f.ID == "":
		return nil, invalidf("id is required; give the schedule ID as id or id_base64")
	case len(f.ID) > staging.CommandIDMax:
		return nil, invalidf("id has %d bytes, but a schedule ID has at most %d", len(f.ID),
			staging.CommandIDMax)
	}
	topics, err := c.Schedules.HistoryOf(c.ctx,
		pending.HistoryQuery{ID: f.ID, Topic: f.Topic, Allows: c.allows})
	if err != nil {
		return nil, err
	}
	found := c.Shares.QueueHistories(c.ctx, topics,
		func(group string) bool { return c.sees(acl.Describe, acl.OfGroup(group)) })
	id := octetsOf([]byte(f.ID))
	h := History{ID: id.Text, IDBase64: id.Base64, Topics: []TopicHistory{}}
	for i := range topics {
		topic := &topics[i]
		h.Searched.add(topic)
		for _, p := range topic.Unavailable {
			h.addGap(HistoryGap{topic.Topic, &p.Partition, "events", p.Cause})
		}
		if len(topic.Events) > 0 || len(topic.Pending) > 0 {
			h.Topics = append(h.Topics, c.topicHistoryOf(topic, found.Queues))
		}
	}
	for _, g := range found.Gaps {
		gap := HistoryGap{Topic: g.Topic, Part: "queues", Cause: g.Cause}
		if g.Partition >= 0 {
			gap.Partition = &g.Partition
		}
		h.addGap(gap)
	}
	if h.Searched.LatestSinceMs == h.Searched.SinceMs {
		h.Searched.LatestSinceMs = 0
	}
	h.Summary = h.summarize()
	return h, nil
}

func (s *HistoryScope) add(topic *pending.History) {
	s.Topics++
	if topic.IsOff {
		s.TopicsOff++
		return
	}
	if s.SinceMs == 0 || topic.Since < s.SinceMs {
		s.Since, s.SinceMs = FormatTimestamp(topic.Since), topic.Since
	}
	s.LatestSinceMs = max(s.LatestSinceMs, topic.Since)
}

func (h *History) addGap(gap HistoryGap) {
	h.Incomplete = true
	if len(h.Gaps) < historyGapsMax {
		h.Gaps = append(h.Gaps, gap)
	} else {
		h.OmittedGaps++
	}
}

func (c *call) topicHistoryOf(
	found *pending.History, histories map[jobs.Delivery][]jobs.QueueHistory,
) TopicHistory {
	t := TopicHistory{
		Topic: found.Topic, Off: found.IsOff, Truncated: found.IsTruncated,
		Pending: []PendingRun{}, Events: []HistoryEvent{}, Queues: []QueueHistory{},
	}
	if !t.Off {
		t.SinceMs = found.Since
	}
	for i := range found.Pending {
		t.Pending = append(t.Pending, c.pendingRunOf(&found.Pending[i]))
	}
	var groups []string // the names of t.Queues, sorted
	for _, one := range found.Events {
		e := eventOf(one)
		if t.Events = append(t.Events, e); e.Type != eventDelivered {
			continue
		}
		delivery := jobs.Delivery{Topic: t.Topic, Partition: one.Partition, Offset: one.Offset}
		for _, q := range histories[delivery] {
			i, isKnown := slices.BinarySearch(groups, q.Group)
			if !isKnown {
				groups = slices.Insert(groups, i, q.Group)
				t.Queues = slices.Insert(t.Queues, i,
					QueueHistory{GroupID: groupIDOf(q.Group), Paused: q.IsPaused})
			}
			for j := range q.Jobs {
				t.Queues[i].Jobs = append(t.Queues[i].Jobs, c.jobHistoryOf(&q.Jobs[j], &e, q.IsPaused))
			}
		}
	}
	t.explainExpiries()
	t.explainCancellations()
	t.countSkippedRuns(found.Pending)
	t.Fate, t.Summary = t.summarize()
	return t
}

func (c *call) pendingRunOf(r *pending.Record) PendingRun {
	p := PendingRun{
		Partition: r.Partition, Position: r.Position.String(), DueMs: r.Due, Recurring: r.Recurs(),
		Paused: r.Paused, Overdue: r.Due < c.now(),
	}
	if p.Overdue {
		// After an error, the history only lacks the explanation of the delay.
		counts, _, _ := c.Schedules.CountAllowedPending(c.ctx, r.Topic, nil)
		p.TopicPaused = slices.ContainsFunc(counts,
			func(one pending.Count) bool { return one.Partition == r.Partition && one.Paused })
	}
	return p
}

func (c *call) jobHistoryOf(
	found *dispatch.JobHistory, delivery *HistoryEvent, isQueuePaused bool,
) JobHistory {
	j := JobHistory{
		Partition: delivery.Partition, Offset: int64(found.Offset), DeliveryOffset: *delivery.Offset,
		Run: delivery.Run, State: string(found.State), Why: found.Why, AtMs: found.At,
		Attempts: found.Attempts, NextAttemptMs: found.NextAttempt, Cancelled: found.IsCancelled,
		BeforeReset: found.IsBeforeReset, DeadLetterTopic: found.DeadLetterTopic,
		RedrivenMs: found.RedrivenAt, Failures: []FailedAttempt{},
		OmittedFailures: found.OmittedFailures, CancelledAs: string(found.CancelledAs),
		Incomplete: found.MayLackEvents,
	}
	// As in a list of jobs, what a dead letter says needs Read on its topic.
	if j.DeadLetterTopic != "" && !c.seesTopic(acl.Read, j.DeadLetterTopic) {
		j.DeadLetterTopic, j.ReasonsHidden = "", true
	}
	for _, f := range found.Failures {
		attempt := FailedAttempt{
			Attempt: f.Attempt, AtMs: f.At, Cause: f.Cause, Description: failureCauses[f.Cause],
		}
		if !j.ReasonsHidden {
			attempt.Reason = f.Reason
		}
		j.Failures = append(j.Failures, attempt)
	}
	j.Summary = "The job " + j.predicate(isQueuePaused) + "."
	return j
}
