package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file retries or drops the jobs that a filter selects. A step lists a page of jobs, and
// then changes those, so a list shows exactly what a step would change.

// BulkMax is the number of jobs that one step of a Bulk changes at most.
const BulkMax = 10_000

var changeJobsCall = queues.Call[changeJobsRequest, ledger.Changed]{
	Name: "change jobs of share group",
	Check: func(q *changeJobsRequest) error {
		if len(q.Offsets) > BulkMax || !slices.IsSorted(q.Offsets) {
			return fmt.Errorf("%w: the offsets are too many, or not in order", queues.ErrRefused)
		}
		return nil
	},
}

// Bulk is one step of a retry or a drop of many jobs.
type Bulk struct {
	Filter
	States []ledger.JobState // required; only ledger.JobWaiting and ledger.JobDead for a retry
	// Counted has other states, whose jobs the step only counts.
	Counted []ledger.JobState
	Drops   bool // otherwise the jobs are retried
	DryRun  bool
	Cursor  string // the Next of the previous step
	// Reach, if set, keeps the step to the jobs that a dry run has matched.
	Reach *Reach
	// Sees is required. The step leaves out the topics on which the caller lacks Read.
	Sees queues.TopicCheck
	// Redrive has the options for the retry of dead jobs. Its filter and its limit are ignored.
	Redrive Redrive
}

// BulkResult is the result of one step.
type BulkResult struct {
	// Matched counts the selected jobs. Some of them may finish or start before the step changes
	// them. Running jobs are dropped if their attempt fails, and do not count in Changed.
	Matched, Changed, Running int
	Redriven                  int // the dead jobs among those that a retry has changed
	// LeftOut counts the jobs that match the filter, and that the step may not or cannot change.
	LeftOut map[ledger.JobState]int
	Next    string // empty after the last step
	// Obstacle is as in Redriven, for the dead jobs among LeftOut.
	Obstacle string
	Reach    Reach // the matched jobs of a dry run
}

// ChangeJobs runs one step. It is safe to repeat. After an error, the result counts the jobs that
// are known to have changed.
func (n *Service) ChangeJobs(ctx context.Context, group string, b Bulk) (r BulkResult, err error) {
	states := slices.Concat(b.States, b.Counted)
	q := Query{Filter: b.Filter, States: states, Limit: BulkMax, Sees: b.Sees}
	q.Cursor, q.end, err = splitBulkCursor(b.Cursor)
	if err != nil {
		return r, err
	}
	changesDead := slices.Contains(b.States, ledger.JobDead)
	l, err := n.listJobs(ctx, group, q)
	if l != nil && l.lacksLetters && !changesDead {
		err = nil // A count must not keep the other jobs from changing.
	}
	if err != nil {
		return r, err
	}
	if l.page.HidesDeadLetters && b.Drops && changesDead {
		return r, fmt.Errorf("%w: dropping dead jobs needs Read on the group's dead-letter topic",
			queues.ErrNotAuthorized)
	}
	if !b.Drops && changesDead && b.Cursor == "" && l.page.Next == "" {
		if err := l.checkRetry(); err != nil {
			return r, err
		}
	}
	jobs := slices.DeleteFunc(l.page.Jobs, func(j Job) bool {
		isBeingWritten := j.State == ledger.JobDead && j.DeadLetter == nil
		return isBeingWritten || j.DeadLetter != nil && !b.Sees(acl.Read, j.Topic)
	})
	r.LeftOut = map[ledger.JobState]int{}
	jobs = slices.DeleteFunc(jobs, func(j Job) bool {
		isLeftOut := !slices.Contains(b.States, j.State) || j.DeadLetter != nil && !b.Drops &&
			!b.Sees(acl.Write, j.Topic)
		if !isLeftOut && !b.Drops && j.obstacle != "" {
			isLeftOut, r.Obstacle = true, cmp.Or(r.Obstacle, j.obstacle)
		}
		if isLeftOut {
			r.LeftOut[j.State]++
		}
		return isLeftOut
	})
	if b.Reach != nil {
		jobs = l.within(b.Reach, jobs)
	}
	if b.DryRun {
		r.Reach = l.reachOf(jobs)
	}
	r.Matched, r.Next = len(jobs), l.bulkCursor()
	l.eachPlace(jobs, func(_ string, together []Job) {
		if err != nil {
			return
		}
		var c ledger.Changed
		c, err = l.changeAll(&b, together)
		if together[0].DeadLetter != nil && !b.Drops {
			r.Redriven += c.Jobs
		}
		r.Changed, r.Running = r.Changed+c.Jobs, r.Running+c.Running
	})
	return r, err
}

// checkRetry refuses a retry that has nothing to do only because the caller lacks a permission for
// dead jobs. A caller without those permissions may still retry the other jobs.
func (l *jobList) checkRetry() error {
	var needed string
	for i := range l.page.Jobs {
		switch j := &l.page.Jobs[i]; {
		case j.DeadLetter != nil && !l.q.Sees(acl.Read, j.Topic):
			needed = fmt.Sprintf("Read on topic %.249q", j.Topic)
		case j.DeadLetter != nil && !l.q.Sees(acl.Write, j.Topic):
			needed = fmt.Sprintf("Write on topic %.249q", j.Topic)
		case j.DeadLetter != nil, j.State != ledger.JobDead:
			return nil
		}
	}
	if l.page.HidesDeadLetters && l.mayHideDeadJob() {
		needed = "Read on the group's dead-letter topic"
	}
	if needed == "" {
		return nil
	}
	return fmt.Errorf("%w: retrying dead jobs needs %s", queues.ErrNotAuthorized, needed)
}

// mayHideDeadJob reports whether a dead job may have the filter's schedule ID, in a topic that the
// caller may read. A history tells that caller as much. It ignores the rest of the filter, which
// would reveal the content of dead letters.
func (l *jobList) mayHideDeadJob() bool {
	page, err := l.n.ListJobs(l.ctx, l.group, Query{
		Topic: l.q.Topic, ScheduleID: l.q.ScheduleID,
		States: []ledger.JobState{ledger.JobDead}, Limit: BulkMax,
		Sees: func(op acl.Operation, topic string) bool {
			return topic == l.DeadLetterTopic || l.q.Sees(op, topic)
		},
	})
	return err != nil || page.Next != "" ||
		slices.ContainsFunc(page.Jobs, func(j Job) bool { return l.q.Sees(acl.Read, j.Topic) })
}

// isStoredWith reports whether two jobs are in the same partition of a source or dead-letter topic.
func (j *Job) isStoredWith(other *Job) bool {
	if a, b := j.DeadLetter, other.DeadLetter; a != nil || b != nil {
		return a != nil && b != nil && a.Partition == b.Partition
	}
	return j.Topic == other.Topic && j.Partition == other.Partition
}

// bulkCursor returns the list's cursor, after the end that its partition had when the steps
// reached it. A fast producer could otherwise keep the steps in one partition forever.
func (l *jobList) bulkCursor() string {
	if l.page.Next == "" {
		return ""
	}
	from, _ := parseCursor(l.q.Cursor) // Both cursors are valid.
	next, _ := parseCursor(l.page.Next)
	end := l.q.end
	if from.topic != next.topic || from.partition != next.partition {
		end = 0
	}
	for i := range l.Partitions {
		if p := &l.Partitions[i]; end == 0 && p.Topic == next.topic && p.Index == next.partition {
			end = max(p.End, 0)
		}
	}
	return fmt.Sprintf("%d.%s", end, l.page.Next)
}

func splitBulkCursor(text string) (list string, end batch.Offset, _ error) {
	if text == "" {
		return "", 0, nil
	}
	before, list, _ := strings.Cut(text, ".")
	n, err := strconv.ParseUint(before, 10, 63)
	if err != nil || list == "" {
		return "", 0, ErrBadCursor
	}
	return list, batch.Offset(n), nil
}

// changeAll changes jobs that are stored together.
func (l *jobList) changeAll(b *Bulk, jobs []Job) (c ledger.Changed, _ error) {
	switch topic := l.n.o.Replicas.Image().Topic(jobs[0].Topic); {
	case b.DryRun:
		for i := range jobs {
			if jobs[i].State == ledger.JobAcquired {
				c.Running++
			}
		}
		return c, nil
	case jobs[0].DeadLetter != nil && b.Drops:
		return l.dropLetters(jobs)
	case jobs[0].DeadLetter != nil:
		for i := range jobs {
			run, err := l.redrive(&jobs[i], b.Redrive)
			c.Jobs += int(run.Sent)
			if err != nil {
				return c, err
			}
		}
		return c, nil
	case topic == nil: // The topic has just been deleted.
		return c, nil
	default:
		q := changeJobsRequest{
			Partition: queues.KeyOf(topic, jobs[0].Partition), Drops: b.Drops,
			MarksRunning: slices.Contains(b.States, ledger.JobAcquired),
		}
		for i := range jobs {
			q.Offsets = append(q.Offsets, jobs[i].Offset)
		}
		c, err := changeJobsCall.At(l.ctx, l.n.Node, l.n.LeaderOf(q.Partition), l.group, &q)
		if err != nil {
			return ledger.Changed{}, err
		}
		return c, nil
	}
}

func (l *jobList) dropLetters(jobs []Job) (c ledger.Changed, _ error) {
	each := make([]deadletter.Offsets, len(jobs))
	for i := range jobs {
		each[i] = deadletter.Range(jobs[i].DeadLetter.Offset, jobs[i].DeadLetter.Offset+1)
	}
	p := &l.letters.partitions[jobs[0].DeadLetter.Partition]
	switch err := l.letters.change(p, deadletter.Change{Drop: deadletter.Union(each...)}); {
	case errors.Is(err, deadletter.ErrDone), errors.Is(err, deadletter.ErrClaimed):
		return c, fmt.Errorf("%w: another request is redriving or dropping some of these dead jobs",
			queues.ErrUnavailable)
	case err != nil:
		return c, err
	}
	return ledger.Changed{Jobs: len(jobs)}, nil
}

type changeJobsRequest struct {
	Partition    share.Partition `json:"Partition"`
	Offsets      []batch.Offset  `json:"Offsets"` // ascending
	Drops        bool            `json:"Drops"`   // otherwise the jobs are retried
	MarksRunning bool            `json:"MarksRunning"`
}

func (n *Service) handleChangeJobs(
	ctx context.Context, group string, q *changeJobsRequest,
) (c ledger.Changed, err error) {
	if q.Drops {
		c, err = n.Dispatcher.DropJobs(ctx, group, q.Partition, q.Offsets, q.MarksRunning)
	} else {
		c, err = n.Dispatcher.RetryJobs(ctx, group, q.Partition, q.Offsets)
	}
	return c, queues.LeaderError(err)
}
