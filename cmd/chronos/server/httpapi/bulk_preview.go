package httpapi

import (
	"cmp"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// This file has the dry run of a bulk cancel or move, and the check of its token.

const (
	// countStepMax is the time after which a dry run returns a cursor.
	countStepMax = 300 * time.Millisecond
	// recountMax bounds the search for records that have come to match. The change passes over them
	// anyway, as far as its pending.Reach is exact.
	recountMax = 8 * time.Second
)

// bindBulk returns the filter of c.bulk, with the backend's cursor and the Reach of its token.
func (c *call) bindBulk() (f pending.Filter, b binding, err error) {
	selection := c.bulk.filterBody
	selection.Limit, selection.Cursor = nil, ""
	f, err = c.bulk.filter()
	if err == nil {
		b, err = c.bind(c.bulk.Confirmation, c.bulk.Cursor, selection)
	}
	if err == nil && b.isConfirmed && b.Records == nil {
		err = errOtherRequest("preview")
	}
	f.Cursor, f.Reach = b.cursor, b.Records
	return f, b, err
}

// count counts the records of a filter with a Reach, until the time is up.
func (c *call) count(f pending.Filter, limit time.Duration) (sum pending.Preview, _ error) {
	for end := clock.Real().Elapsed() + limit; ; {
		page, err := c.Schedules.PreviewPending(c.ctx, f)
		if err = cmp.Or(err, Offline(page.Offline).Refusal()); err != nil {
			return sum, err
		}
		sum.Add(page.Outlook)
		sum.Reach, sum.Next = page.Reach, page.Next
		if page.Next == "" || clock.Real().Elapsed() >= end {
			return sum, nil
		}
		f.Reach, f.Cursor = page.Reach, page.Next
	}
}

// previewBulk is one step of a dry run.
func (c *call) previewBulk(m *bulkCommand, f pending.Filter) (any, error) {
	f.Reach = cmp.Or(f.Reach, &pending.Reach{Due: m.due})
	found, err := c.count(f, countStepMax)
	if err != nil {
		return nil, err
	}
	response := BulkResponse{
		Matched: int(found.Matched), Refused: int(found.Refused), Reason: found.Reason, DueMs: m.due,
	}
	if found.MovesRuns && c.deliversNow(m.op, m.due) {
		response.Warnings = []string{usedRunWarning}
	}
	b := &m.binding
	b.Matched, b.Records, b.In = b.Matched+found.Matched, found.Reach, c.bulk.In
	// The jobs come last, so that they include all those before the partitions' ends.
	if m.op == pending.Cancel && found.Next == "" && reachesJobs(&f) {
		jobs, err := c.countCancellable(c.ctx, &f)
		if err != nil {
			return nil, err
		}
		b.Dropped, b.Running = jobs.Dropped, jobs.Running
		if !jobs.IsEmpty() {
			response.Jobs = jobs
		}
	}
	response.NextCursor, response.Preview = b.next(found.Next)
	return response, nil
}

// checkPreview refuses a confirmed command before its first page, if older records have come to
// match it. A command by ID also reaches whatever has the ID by now, so nothing may have got it.
func (c *call) checkPreview(m *bulkCommand, f pending.Filter) error {
	if !m.binding.isConfirmed || f.Cursor != "" || !f.HasDueRange() && f.ID == "" {
		return nil
	}
	b := &m.binding
	old, err := c.count(f, recountMax)
	if err != nil || old.Matched <= b.Matched && f.ID == "" {
		return err
	}
	f.Reach = &pending.Reach{Due: m.due}
	all, err := c.count(f, recountMax)
	switch {
	case err != nil:
		return err
	case all.Next != "":
		return stalef("more records match than at the preview")
	case old.Matched > b.Matched, all.Matched > old.Matched:
		return b.staleCount("record", all.Matched)
	case m.op != pending.Cancel || !reachesJobs(&f):
		return nil
	}
	jobs, err := c.countCancellable(c.ctx, &f)
	delivered := int(b.Matched - old.Matched) // Each may have become a job in every queue.
	if err == nil && delivered == 0 && jobs.Dropped+jobs.Running > b.Dropped+b.Running {
		return stalef("the ID has more jobs than at the preview")
	}
	return err
}
