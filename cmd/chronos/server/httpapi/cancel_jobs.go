package httpapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// This file extends a cancellation by schedule ID, or by a prefix of it, to the jobs of share
// groups.

// countWaitMax bounds the counting and the tidying of jobs, on which the effect of a cancellation
// does not depend. The count comes first, so it also delays that effect.
const countWaitMax = 5 * time.Second

// CancelledJobs counts the jobs in share groups that a cancellation by schedule ID reaches.
type CancelledJobs struct {
	Dropped int `json:"dropped"`
	Dead    int `json:"dead,omitempty"` // a part of Dropped
	Running int `json:"running"`        // they are not retried if their attempt fails
	// Queues has the groups that have such jobs or records, and that the caller may describe.
	Queues []CancelledInQueue `json:"queues,omitempty"`
}

// IsEmpty reports whether the cancellation has found no job.
func (j *CancelledJobs) IsEmpty() bool { return j.Dropped+j.Running == 0 }

// CancelledInQueue counts the jobs of one share group by the state in which they were found.
type CancelledInQueue struct {
	GroupID
	Ready    int `json:"ready"`
	Running  int `json:"running"`
	Retrying int `json:"retrying"`
	Blocked  int `json:"blocked"`
	Dead     int `json:"dead,omitempty"`
}

// reachesJobs reports whether f selects by nothing but a place, and a schedule ID or its prefix.
func reachesJobs(f *pending.Filter) bool {
	return (f.ID != "" || f.IDPrefix != "" && f.Topic != "") &&
		f.Key == nil && f.DueFrom == 0 && f.DueTo == 0 && !f.Recurring
}

func jobCancellation(f *pending.Filter) queues.JobCancellation {
	return queues.JobCancellation{
		Topic: f.Topic, Partition: f.Partition, ID: []byte(cmp.Or(f.ID, f.IDPrefix)),
		IsPrefix: f.ID == "",
	}
}

// cancelWithJobs cancels the last page of the records that f selects, and the jobs.
func (m *bulkCommand) cancelWithJobs(
	f *pending.Filter, records []pending.Record,
) (*CancelledJobs, error) {
	c := m.call
	// The jobs are counted first, because afterwards any fetch may drop them.
	tidying := jobCancellation(f)
	ctx, cancel := context.WithTimeout(c.ctx, countWaitMax)
	jobs, uncounted := c.countCancellable(ctx, f)
	cancel() // Its error then tells whether the count has run out of time.
	o := pending.IDCancellation{
		Topic: f.Topic, Partition: max(f.Partition, 0), IsLocal: f.Partition >= 0, ID: tidying.ID,
		IsPrefix: tidying.IsPrefix,
	}
	var err error
	if o.IsPrefix {
		o.Reach = f.Reach
		err = m.cancelPrefix(*f, o, records)
	} else {
		err = m.cancelID(o, records)
	}
	if err != nil {
		return nil, err
	}
	// The count of a prefix reads all jobs, so no retry may ever finish it. That of an ID fails only
	// during an outage, and its callers take a success without jobs for an unknown ID.
	if uncounted != nil && o.IsPrefix {
		m.counts.JobsUncounted = queues.MissedText(uncounted)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			m.counts.JobsUncounted = "reading them takes longer than " + countWaitMax.String()
		}
		return &CancelledJobs{}, nil
	}
	if uncounted != nil {
		return nil, problemf(kindUnavailable, "the cancellation is stored and reaches all jobs, but "+
			"they could not be counted: %s", queues.MissedText(uncounted))
	}
	// This only lets the caller's next list agree. The partitions' leaders also tidy by themselves.
	tidying.Tidies = true
	if jobs.Dropped+jobs.Running+m.counts.NotPending > 0 {
		ctx, cancel := context.WithTimeout(c.ctx, countWaitMax)
		defer cancel()
		_, _ = c.Shares.CancelJobs(ctx, tidying)
	}
	if b := &m.binding; o.Reach != nil && jobs.Dropped+jobs.Running > b.Dropped+b.Running {
		// The count includes jobs that came after the preview, and stay.
		return &CancelledJobs{Dropped: b.Dropped, Running: b.Running}, nil
	}
	return jobs, nil
}

// cancelID stores one cancellation, which after a crash applies everywhere or nowhere.
func (m *bulkCommand) cancelID(o pending.IDCancellation, records []pending.Record) error {
	o.IsPending = len(records) > 0
	if o.IsPending {
		o.Partition = records[0].Partition
	}
	isDone, err := m.call.Schedules.CancelID(m.call.ctx, o)
	if isDone {
		m.counts.Done = len(records)
	} else if err == nil {
		m.counts.NotPending = len(records)
	}
	return err
}

func (m *bulkCommand) cancelPrefix(
	f pending.Filter, o pending.IDCancellation, records []pending.Record,
) error {
	c := m.call
	if err := m.run(records); err != nil {
		return err
	}
	if _, err := c.Schedules.CancelID(c.ctx, o); err != nil || o.Reach != nil {
		return err
	}
	// A record that has arrived behind the cursor would be listed as pending, but never run. Its ID
	// may also have jobs after the cutoff, such as an extra run, which must end with it.
	for f.Cursor, f.Limit, m.byID = "", pending.LimitMax, &o; ; {
		late, err := c.Schedules.ListPending(c.ctx, f)
		m.counts.Matched += len(late.Records)
		if err = cmp.Or(err, m.run(late.Records)); err != nil || late.Next == "" {
			return err
		}
		f.Cursor = late.Next
	}
}

// countCancellable counts the jobs that f selects.
func (c *call) countCancellable(ctx context.Context, f *pending.Filter) (*CancelledJobs, error) {
	found, err := c.Shares.CancelJobs(ctx, jobCancellation(f))
	if err != nil {
		return nil, err
	}
	jobs := &CancelledJobs{}
	for _, g := range found {
		jobs.Dropped, jobs.Running = jobs.Dropped+g.Dropped+g.Dead, jobs.Running+g.Running
		jobs.Dead += g.Dead
		if c.sees(acl.Describe, acl.OfGroup(g.Group)) {
			jobs.Queues = append(jobs.Queues, CancelledInQueue{
				groupIDOf(g.Group), g.Ready, g.Running, g.Retrying, g.Blocked, g.Dead,
			})
		}
	}
	return jobs, nil
}

// countCancellableJobs is the dry run of a cancellation's effect on share groups.
func countCancellableJobs(c *call) (any, error) {
	f, err := c.query.filter()
	if err == nil && (f.Topic == "" || f.ID+f.IDPrefix == "") {
		err = invalidf("topic is required, and so is id or id_prefix")
	}
	if err != nil {
		return nil, err
	}
	if !reachesJobs(&f) {
		return &CancelledJobs{}, nil
	}
	return c.countCancellable(c.ctx, &f)
}
