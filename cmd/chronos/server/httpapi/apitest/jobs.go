package apitest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// addJobs gives a group one job in each state, at the offsets 0 to 4 of orders-0.
func (s *Shares) addJobs(group string) {
	jobs := []jobs.Job{
		{State: ledger.JobReady, Key: []byte{0xff}},
		{
			State: ledger.JobAcquired, Attempts: 1, Member: "m-1", LockEnd: TimeZero,
			Owner: &queues.Member{
				ID: "m-1", ClientID: "\x1b[31mred", Host: "/192.0.2.7", Topics: []string{"orders", "mails"},
			},
		},
		{
			State: ledger.JobWaiting, Attempts: 2, NextAttempt: TimeZero, Failure: "exit 1:\n\x1b[2J",
			Key: []byte("k"), ScheduleID: []byte("invoice-7"), Timestamp: TimeZero, Deadline: TimeZero,
			Record: &batch.Record{Value: []byte("a\x1b\nb")},
		},
		{State: ledger.JobBlocked, Key: []byte("k")},
		{
			State: ledger.JobDead, Attempts: 5,
			Record: &batch.Record{Value: []byte{0xff}},
			DeadLetter: &jobs.DeadLetter{
				Topic: "dlq.mails", Partition: 1, Offset: 17, At: TimeZero,
				Message: "Offset rejected by client.", IsUnconfirmed: true,
			},
		},
	}
	for i := range jobs {
		jobs[i].Topic, jobs[i].Offset = "orders", batch.Offset(i)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.groups[group].jobs = jobs
}

// ListJobs implements httpapi.Shares. It applies the filters for the state and the offset.
func (s *Shares) ListJobs(
	_ context.Context, group string, q jobs.Query,
) (page jobs.Page, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	if err != nil {
		return page, err
	}
	from, err := strconv.Atoi(cmp.Or(q.Cursor, "0"))
	if err != nil {
		return page, jobs.ErrBadCursor
	}
	for _, j := range g.jobs {
		switch {
		case int(j.Offset) < from || !q.Sees(acl.Read, j.Topic):
		case q.Offset != nil && *q.Offset != j.Offset:
		case len(q.States) > 0 && !slices.Contains(q.States, j.State):
		case len(page.Jobs) == q.Limit:
			page.Next = fmt.Sprint(j.Offset)
			return page, nil
		default:
			page.Jobs = append(page.Jobs, j)
		}
	}
	return page, nil
}

// ShowJob implements httpapi.Shares. It finds a dead job only by its dead letter.
func (s *Shares) ShowJob(_ context.Context, group string, r jobs.Ref) (jobs.Job, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	if err != nil {
		return jobs.Job{}, err
	}
	for _, j := range g.jobs {
		switch {
		case j.Topic != r.Topic || j.Partition != r.Partition || j.Offset != r.Offset:
		case j.DeadLetter == nil || r.DeadLetter == nil || j.DeadLetter.LetterRef == *r.DeadLetter:
			return j, nil
		}
	}
	return jobs.Job{}, ledger.ErrUnknownJob
}

// RetryJob implements httpapi.Shares. It only counts the change in the job's attempts.
func (s *Shares) RetryJob(
	ctx context.Context, group string, r jobs.Ref,
) (jobs.Change, error) {
	j, err := s.ShowJob(ctx, group, r)
	switch {
	case err != nil:
		return jobs.Change{}, err
	case j.State == ledger.JobAcquired:
		return jobs.Change{}, ledger.ErrJobState
	case j.State == ledger.JobReady:
		return jobs.Change{State: j.State, NotDone: "the job is ready already"}, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.groups[group].jobs[r.Offset].Attempts++
	return jobs.Change{State: j.State}, nil
}

// DropJob is like RetryJob.
func (s *Shares) DropJob(
	ctx context.Context, group string, r jobs.Ref,
) (jobs.Change, error) {
	return s.RetryJob(ctx, group, r)
}

// ChangeJobs implements httpapi.Shares. It only counts, two jobs at a time.
func (s *Shares) ChangeJobs(
	ctx context.Context, group string, b jobs.Bulk,
) (jobs.BulkResult, error) {
	page, err := s.ListJobs(ctx, group,
		jobs.Query{Filter: b.Filter, States: b.States, Limit: 2, Cursor: b.Cursor, Sees: b.Sees})
	r := jobs.BulkResult{Matched: len(page.Jobs), Next: page.Next}
	for _, j := range page.Jobs {
		if j.State == ledger.JobAcquired {
			r.Running++
		} else if !b.DryRun {
			r.Changed++
		}
	}
	return r, err
}

// CancelJobs implements httpapi.Shares. It only counts.
func (s *Shares) CancelJobs(
	_ context.Context, c queues.JobCancellation,
) (all []queues.GroupCancelled, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.mu.groups)) {
		found := queues.GroupCancelled{Group: id}
		for _, j := range s.mu.groups[id].jobs {
			if j.Topic == c.Topic && slices.Equal(j.ScheduleID, c.ID) {
				found.Add(dispatch.Cancelled{Dropped: 1, Retrying: 1})
			}
		}
		if found.Dropped > 0 {
			all = append(all, found)
		}
	}
	return all, s.failureLocked()
}

// GetSettings implements httpapi.Shares.
func (s *Shares) GetSettings(ctx context.Context, group string) (queues.Settings, error) {
	d, err := s.Describe(ctx, group)
	return d.Settings, err
}

// ChangeSettings implements httpapi.Shares.
func (s *Shares) ChangeSettings(
	_ context.Context, group string, set map[string]*string,
) (queues.Settings, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	if err != nil {
		return queues.Settings{}, err
	}
	all := map[string]string{}
	maps.Copy(all, g.configs)
	for name, value := range set {
		delete(all, name)
		if value != nil {
			all[name] = *value
		}
	}
	if _, err := metadata.ParseGroupConfigs(all); err != nil {
		return queues.Settings{}, err
	}
	g.configs, g.Settings = all, settingsOf(all)
	return g.Settings, nil
}

// settingsOf parses valid configs, which have no white space.
func settingsOf(configs map[string]string) (s queues.Settings) {
	s.RateText = configs[metadata.ConfigShareRate]
	s.Rate, _ = metadata.ParseRate(s.RateText)
	s.Concurrency, _ = strconv.Atoi(configs[metadata.ConfigShareConcurrency])
	s.KeyRateText = configs[metadata.ConfigShareKeyRate]
	s.KeyRate, _ = metadata.ParseRate(s.KeyRateText)
	s.KeyConcurrency, _ = strconv.Atoi(configs[metadata.ConfigShareKeyConcurrency])
	s.IsUnique = configs[metadata.ConfigShareUnique] == "true"
	s.IsFair = configs[metadata.ConfigShareFairness] == "true"
	s.HasNoBurst = configs[metadata.ConfigShareBurst] == "false"
	s.HasNoWorkerWarning = configs[metadata.ConfigShareWorkerWarning] == "false"
	s.IsPaused = configs[metadata.ConfigSharePaused] == "true"
	s.OrdersByKey = configs[metadata.ConfigShareOrdering] == "true"
	for item := range strings.SplitSeq(configs[metadata.ConfigSharePriority], ",") {
		if topic, text, _ := strings.Cut(item, ":"); topic != "" {
			weight, _ := strconv.Atoi(text)
			s.Priorities = append(s.Priorities, metadata.TopicPriority{Topic: topic, Weight: weight})
		}
	}
	return s
}
