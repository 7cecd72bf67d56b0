package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file searches the queues' lists for the jobs of a schedule ID. A queue keeps a job for
// longer than history has its delivery, and history may be off.

// listedJobsMax is the number of jobs at which a history stops reading a list.
const listedJobsMax = 100

// listedFates has the fate of a job in each state.
var listedFates = map[ledger.JobState]dispatch.Fate{
	ledger.JobReady: dispatch.FateReady, ledger.JobAcquired: dispatch.FateRunning,
	ledger.JobWaiting: dispatch.FateRetrying, ledger.JobBlocked: dispatch.FateBlocked,
	ledger.JobDead: dispatch.FateDead,
}

// listSearch is one list of a group. The dead jobs have their own, because many unfinished jobs
// with the ID would otherwise hide them.
type listSearch struct {
	group  string
	states []ledger.JobState
}

// searchLists fills s.listed. A list that fails is a gap in each topic of its group.
func (s *historySearch) searchLists(schedule []pending.History, sees queues.TopicCheck) {
	if len(schedule) == 0 || schedule[0].ID == "" {
		return
	}
	topics, readers := map[string]bool{}, s.readersOf(schedule)
	for i := range schedule {
		topics[schedule[i].Topic] = true
	}
	var lists []listSearch
	for _, group := range slices.Sorted(maps.Keys(readers)) {
		lists = append(lists, listSearch{group, []ledger.JobState{ledger.JobDead}}, listSearch{
			group,
			[]ledger.JobState{ledger.JobReady, ledger.JobAcquired, ledger.JobWaiting, ledger.JobBlocked},
		})
	}
	ctx, cancel := context.WithTimeout(s.ctx, historyCallWait)
	defer cancel()
	replies, _ := queues.InParallel(lists, // The errors are in the replies.
		func(l listSearch) (r cluster.Reply[Page], _ error) {
			letters := s.n.DeadLetterTopic(l.group)
			q := Query{States: l.states, Limit: listedJobsMax}
			q.ScheduleID, q.Sees = []byte(schedule[0].ID), func(op acl.Operation, topic string) bool {
				return topics[topic] || topic == letters && sees(op, topic)
			}
			r.Response, r.Err = s.n.fillPage(ctx, l.group, q)
			return r, nil
		})
	for i := range replies {
		group, page, err := lists[i].group, &replies[i].Response, replies[i].Err
		switch {
		case errors.Is(err, share.ErrNotShareGroup): // The group has just been deleted.
		case err != nil:
			for _, topic := range readers[group] {
				s.addGap(topic, "the lookup of the ID", err)
			}
		case lists[i].states[0] == ledger.JobDead:
			s.hasAllDead[group] = page.Next == "" && !page.HidesDeadLetters
		}
		for k := range page.Jobs {
			j := &page.Jobs[k]
			// A dead letter can name any topic and partition.
			if t := s.image.Topic(j.Topic); topics[j.Topic] && t != nil &&
				int(j.Partition) < len(t.Partitions) {
				s.listed[queueJob{jobAt{queues.KeyOf(t, j.Partition), j.Offset}, group}] = j
			}
		}
	}
}

// fillPage is like ListJobs, but goes on until the page is full or the list has ended.
func (n *Service) fillPage(ctx context.Context, group string, q Query) (all Page, _ error) {
	for {
		page, err := n.ListJobs(ctx, group, q)
		page.Jobs, q.Limit, q.Cursor = append(all.Jobs, page.Jobs...), q.Limit-len(page.Jobs), page.Next
		if all = page; err != nil || page.Next == "" || q.Limit <= 0 {
			return all, err
		}
		if ctx.Err() != nil {
			return all, ctx.Err()
		}
	}
}

// readersOf returns the allowed groups that have state in one of the topics, each with those
// topics. Their Index is -1.
func (s *historySearch) readersOf(schedule []pending.History) map[string][]share.Partition {
	var firsts []jobAt
	for i := range schedule {
		for _, p := range queues.KeysOf(s.image.Topic(schedule[i].Topic)) {
			firsts = append(firsts, jobAt{Partition: p})
		}
	}
	readers := map[string][]share.Partition{}
	for p, all := range s.askCoordinators(firsts) {
		p.Index = -1
		for i := range all {
			if group := string(all[i].Group); !slices.Contains(readers[group], p) {
				readers[group] = append(readers[group], p)
			}
		}
	}
	return readers
}

// completes adds what the list shows of a job to its history, which may be empty.
func (j *Job) completes(h dispatch.JobHistory) dispatch.JobHistory {
	d := j.DeadLetter
	if h.State == "" || h.State == dispatch.FateUnknown || h.State == dispatch.FateNotRead {
		h.Offset, h.State, h.Attempts, h.NextAttempt = j.Offset, listedFates[j.State], j.Attempts,
			j.NextAttempt
		if d != nil {
			h.At, h.DeadLetterTopic = d.At, d.Topic
		}
	}
	if d == nil || h.State != dispatch.FateDead {
		return h
	}
	// A dead letter outlasts the events, and says how the last attempt has ended.
	why, cause := share.Exhausted, "unknown"
	if d.Message == deadletter.Rejected {
		why, cause = share.Rejected, "rejected"
	}
	h.Why = cmp.Or(h.Why, ledger.ReasonOf(why).String())
	if j.Failure != "" && len(h.Failures)+h.OmittedFailures == 0 {
		h.Failures = []dispatch.FailedAttempt{
			{Attempt: j.Attempts, At: d.At, Cause: cause, Reason: j.Failure},
		}
	}
	return h
}

// addListed adds the listed jobs to which no delivery of the result leads.
func (s *historySearch) addListed(result *QueueHistories) {
	others := maps.Clone(s.listed)
	for d, all := range result.Queues {
		p := queues.KeyOf(s.image.Topic(d.Topic), d.Partition)
		for _, q := range all {
			for i := range q.Jobs {
				delete(others, queueJob{jobAt{p, q.Jobs[i].Offset}, q.Group})
			}
		}
	}
	for at, j := range others {
		d := Delivery{j.Topic, j.Partition, j.Offset}
		if result.Queues[d] == nil {
			result.Listed = append(result.Listed, d)
		}
		result.Queues[d] = append(result.Queues[d], s.follow(at))
	}
	slices.SortFunc(result.Listed, func(a, b Delivery) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
			cmp.Compare(a.Offset, b.Offset))
	})
}

// markGone finds the dead jobs that the lists no longer show. It asks the leaders which of them are
// void, as a list does, and takes no response for a no.
func (s *historySearch) markGone(
	all map[Delivery][]QueueHistory, named map[Delivery]queues.NamedJob,
) {
	type place struct {
		group     string
		partition share.Partition
	}
	histories, queries := map[place][]*QueueHistory{}, map[place][]queues.NamedJob{}
	for d, groups := range all {
		p := queues.KeyOf(s.image.Topic(d.Topic), d.Partition)
		for i := range groups {
			h := &groups[i]
			last := &h.Jobs[len(h.Jobs)-1]
			key, job := queueJob{jobAt{p, last.Offset}, h.Group}, named[d]
			if last.State != dispatch.FateDead || last.RedrivenAt != 0 || s.listed[key] != nil {
				continue
			}
			if !last.IsBeforeReset { // See letter.namedJob.
				job.Position = entry.Later(job.Position, s.baselines[key])
			}
			// The list may have been read before a recent dead letter.
			h.IsUnlisted = s.hasAllDead[h.Group] && last.DeadLetterTopic != "" && last.At < s.began
			at := place{h.Group, p}
			histories[at], queries[at] = append(histories[at], h), append(queries[at], job)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, historyCallWait)
	defer cancel()
	_, _ = queues.InParallel(slices.Collect(maps.Keys(queries)), func(at place) (struct{}, error) {
		found, err := s.n.AskVoid(ctx, at.group,
			&queues.VoidQuery{Partition: at.partition, Jobs: queries[at]})
		for i, h := range histories[at] {
			h.IsVoid = err == nil && found.IsVoid[i]
			h.IsUnlisted = h.IsUnlisted && !h.IsVoid
		}
		return struct{}{}, nil
	})
}
