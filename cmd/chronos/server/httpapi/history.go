package httpapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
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
	f, err := c.query.filter()
	switch {
	case err != nil:
		return nil, err
	case f.ID == "":
		return nil, invalidf("id is required; give the schedule ID as id or id_base64")
	case len(f.ID) > staging.CommandIDMax:
		return nil, invalidf("id has %d bytes, but a schedule ID has at most %d", len(f.ID),
			staging.CommandIDMax)
	case f.Cursor != "" && f.Topic == "":
		return nil, invalidf("cursor requires topic; give the topic whose next_cursor it is")
	}
	q := pending.HistoryQuery{ID: f.ID, Topic: f.Topic, Allows: c.allows}
	h, err := c.history(q, c.seesGroup)
	if err == nil && c.tidyJobsOf(&h, q.ID) {
		h, err = c.history(q, c.seesGroup)
	}
	q.Cursor = f.Cursor
	if err != nil || q.Cursor == "" {
		return h, err
	}
	// Older events do not show the fate, so every page takes it from the first.
	older, err := c.history(q, c.seesGroup)
	older.Summary = h.Summary
	if len(older.Topics) > 0 && len(h.Topics) > 0 {
		t, first := &older.Topics[0], &h.Topics[0]
		t.Fate, t.Summary, t.NextDueMs = first.Fate, first.Summary, first.NextDueMs
		t.Attempts, t.LastFailure = first.Attempts, first.LastFailure
	}
	for _, gap := range h.Gaps {
		if !slices.ContainsFunc(older.Gaps, gap.equals) {
			older.addGap(gap)
		}
	}
	return older, err
}

// tidyJobsOf lets a history agree with a cancellation or a replacement that was just acknowledged.
// The leaders drop its void jobs only a moment later. It reports whether h may now be out of date.
func (c *call) tidyJobsOf(h *History, id string) (hasTidied bool) {
	if h.Incomplete { // Tidying would wait for what is unavailable.
		return false
	}
	ctx, cancel := context.WithTimeout(c.ctx, countWaitMax)
	defer cancel()
	for i := range h.Topics {
		if t := &h.Topics[i]; t.mayHaveVoidJobs() {
			tidying := queues.JobCancellation{Topic: t.Topic, Partition: -1, ID: []byte(id), Tidies: true}
			_, _ = c.Shares.CancelJobs(ctx, tidying) // After an error, the history is merely behind.
			hasTidied = true
		}
	}
	return hasTidied
}

func (t *TopicHistory) mayHaveVoidJobs() bool {
	_, records := t.latestRecord()
	isContested := records > 1 || lastOf(t.Events, eventCancelled, eventCancelMissed) != nil
	return isContested && t.find((*JobHistory).isUnfinished, nil) != nil
}

func (g HistoryGap) equals(other HistoryGap) bool {
	return g.Topic == other.Topic && g.Part == other.Part &&
		*cmp.Or(g.Partition, new(int32(-1))) == *cmp.Or(other.Partition, new(int32(-1)))
}

// history returns one page of a history. The caller has checked the permissions on the topics.
func (c *call) history(q pending.HistoryQuery, allowsGroup func(string) bool) (History, error) {
	topics, err := c.Schedules.HistoryOf(c.ctx, q)
	if err != nil {
		return History{}, err
	}
	found := c.Shares.QueueHistories(c.ctx, topics, allowsGroup, c.seesTopic)
	if q.Cursor != "" {
		found.Listed = nil // The first page has them.
	}
	id := octetsOf([]byte(q.ID))
	h := History{ID: id.Text, IDBase64: id.Base64, Topics: []TopicHistory{}}
	for i := range topics {
		topic := &topics[i]
		h.Searched.add(topic)
		for _, p := range topic.Unavailable {
			h.addGap(HistoryGap{topic.Topic, &p.Partition, "events", p.Cause})
		}
		t := c.topicHistoryOf(topic, &found)
		if len(t.Events)+len(t.Pending)+len(t.Queues) > 0 || q.Cursor != "" {
			h.Topics = append(h.Topics, t)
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

func (c *call) topicHistoryOf(found *pending.History, shares *jobs.QueueHistories) TopicHistory {
	t := TopicHistory{
		Topic: found.Topic, Off: found.IsOff, Truncated: found.IsTruncated, NextCursor: found.Next,
		Pending: []PendingRun{}, Events: []HistoryEvent{}, Queues: []QueueHistory{},
	}
	if !t.Off {
		t.SinceMs = found.Since
	}
	for i := range found.Pending {
		t.Pending = append(t.Pending, c.pendingRunOf(&found.Pending[i]))
	}
	var groups []string // the names of t.Queues, sorted
	addJobs := func(at jobs.Delivery, run int64, isListedOnly bool) {
		for _, q := range shares.Queues[at] {
			i, isKnown := slices.BinarySearch(groups, q.Group)
			if !isKnown {
				groups = slices.Insert(groups, i, q.Group)
				t.Queues = slices.Insert(t.Queues, i,
					QueueHistory{GroupID: groupIDOf(q.Group), Paused: q.IsPaused})
			}
			for k := range q.Jobs {
				j := c.jobHistoryOf(&q.Jobs[k], at)
				j.Run, j.ListedOnly = run, isListedOnly
				if k == len(q.Jobs)-1 {
					j.Cancelled, j.Unlisted = j.Cancelled || q.IsVoid, q.IsUnlisted
				}
				j.Fate, j.Summary = j.fate(), "The job "+j.predicate(q.IsPaused)+"."
				t.Queues[i].Jobs = append(t.Queues[i].Jobs, j)
			}
		}
	}
	for _, at := range shares.Listed {
		if at.Topic == t.Topic {
			addJobs(at, 0, true)
		}
	}
	for _, one := range found.Events {
		e := eventOf(one)
		t.Events = append(t.Events, e)
		if e.Type == eventDelivered {
			addJobs(jobs.Delivery{Topic: t.Topic, Partition: one.Partition, Offset: one.Offset}, e.Run,
				false)
		}
	}
	t.explainExpiries()
	t.explainCancellations()
	t.countSkippedRuns(found.Pending)
	t.stateStatus()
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

func (c *call) jobHistoryOf(found *dispatch.JobHistory, delivery jobs.Delivery) JobHistory {
	j := JobHistory{
		Partition: delivery.Partition, Offset: int64(found.Offset),
		DeliveryOffset: int64(delivery.Offset), State: string(found.State), Why: found.Why,
		AtMs: found.At, Attempts: found.Attempts, NextAttemptMs: found.NextAttempt,
		Cancelled: found.IsCancelled, BeforeReset: found.IsBeforeReset,
		DeadLetterTopic: found.DeadLetterTopic,
		RedrivenMs:      found.RedrivenAt, Failures: []FailedAttempt{},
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
	j.OmittedFailures = max(j.OmittedFailures, j.failedAttempts()-len(j.Failures))
	return j
}
