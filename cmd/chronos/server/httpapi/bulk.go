package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// bulkConcurrency is the number of records that a bulk command changes concurrently, so that the
// changes share fsyncs.
const bulkConcurrency = 64

// bulkDurationMax is longer than any bulk move. Records that it moves further ahead are not
// delivered before it ends.
const bulkDurationMax = time.Hour

// BulkResponse is the result of a bulk cancel or move for one page of records.
type BulkResponse struct {
	Matched    int `json:"matched"`     // records in this page
	Done       int `json:"done"`        // records changed
	Unchanged  int `json:"unchanged"`   // already due at the target time
	NotPending int `json:"not_pending"` // delivered, cancelled or replaced meanwhile
	// Refused counts the records that keep their time, and Reason says why for one of them.
	Refused int    `json:"refused,omitempty"`
	Reason  string `json:"reason,omitempty"`

	DueMs      timer.UnixMs `json:"due_ms,omitempty"`
	NextCursor string       `json:"next_cursor,omitempty"` // continues with the same filter
	Preview    string       `json:"preview,omitempty"`     // ends a dry run

	// Jobs is absent if there are none, or if JobsUncounted says why their number is unknown.
	Jobs          *CancelledJobs `json:"jobs,omitempty"`
	JobsUncounted string         `json:"jobs_uncounted,omitempty"`
	Note          string         `json:"note,omitempty"` // why a move to now by ID has matched nothing

	Warnings []string `json:"warnings,omitempty"`
}

// cancelBody is the body of a bulk cancellation.
type cancelBody struct {
	filterBody
	Confirmation
}

// bulkBody is the body of a bulk command. Only a move may have the fields of dueBody.
type bulkBody struct {
	cancelBody
	dueBody
}

func cancelMany(c *call) (any, error) { return c.serveBulk(pending.Cancel) }

func moveMany(c *call) (any, error) { return c.serveBulk(pending.Move) }

func (c *call) serveBulk(op pending.Op) (any, error) {
	f, b, err := c.bindBulk()
	bulk := &bulkCommand{call: c, op: op, binding: b}
	if err == nil && op == pending.Move {
		bulk.due, err = c.bulkDue(&b)
	}
	switch {
	case err != nil:
		return nil, err
	case c.bulk.DryRun:
		return c.previewBulk(bulk, f)
	}
	if err := c.checkPreview(bulk, f); err != nil {
		return nil, err
	}
	return c.runBulk(bulk, f)
}

// bulkDue returns the target of a move. After a preview, that is the time that it has shown.
func (c *call) bulkDue(b *binding) (timer.UnixMs, error) {
	body := c.bulk
	// A relative duration would resolve to a later time for each page. Later pages would find the
	// moved records again, and paging would never end.
	if body.In != nil && body.Cursor != "" && b.Records == nil {
		return 0, invalidf(
			"in cannot be used with cursor; pass the due_ms of the first response as due")
	}
	due, err := body.due(c.Schedules.ClockState())
	switch {
	case err != nil || b.Records == nil:
		return due, err
	case due == b.Records.Due, body.In != nil && b.In != nil && *body.In == *b.In:
		return b.Records.Due, nil
	default:
		return 0, errOtherRequest("preview")
	}
}

// runBulk applies a command to one page of the records that match a filter.
func (c *call) runBulk(bulk *bulkCommand, f pending.Filter) (any, error) {
	op, due := bulk.op, bulk.due
	cursor, err := pending.ParseMoveCursor(f.Cursor)
	if err != nil {
		return nil, err
	}
	f.ForCommand, f.Cursor = true, cursor.List
	page, err := c.Schedules.ListPending(c.ctx, f)
	if err = cmp.Or(err, Offline(page.Offline).Refusal()); err != nil {
		return nil, err
	}
	records, next := page.Records, page.Next
	// A list by ID has each record once, whenever its next run is due.
	mayMeetNextRuns := op == pending.Move && f.IDPrefix == "" && due < c.now().Add(bulkDurationMax)
	after := pending.MoveCursor{List: next}
	if mayMeetNextRuns {
		switch tracked, err := cursor.After(records, next); {
		case err == nil:
			after = tracked
		case due <= c.now().Add(requestTimeout):
			return nil, err
		default: // No moved record is delivered yet, so the full cursor can start again.
		}
	}
	records = slices.DeleteFunc(records, func(r pending.Record) bool { return cursor.HasSeen(&r) })
	matched := len(records)
	records = slices.DeleteFunc(records, func(r pending.Record) bool { return f.Reach.HasRun(&r) })
	if len(records) < matched {
		bulk.counts.Refused, bulk.counts.Reason = matched-len(records), pending.ReasonHasRun
	}
	if op == pending.Move { // A page is admitted as a whole, so that a refused one can be repeated.
		if err := c.admitEarlierRuns(due, records...); err != nil {
			return nil, err
		}
	}
	jobs, err := bulk.runPage(&f, records, next == "")
	response := bulk.counts.BulkResponse
	response.Matched, response.DueMs = response.Matched+matched, due
	if c.deliversNow(op, due) {
		response.Warnings = usedRunWarnings(bulk.counts.changed...)
	}
	if jobs != nil && !jobs.IsEmpty() {
		response.Jobs = jobs
	}
	c.auditBulk(op, f.Topic, matched, &response, err)
	if err != nil {
		// The page is incomplete, so return the cursor that repeats it.
		p := *problemOf(err)
		if mayMeetNextRuns {
			cursor = cursor.With(bulk.counts.changed)
		}
		response.NextCursor = cursor.String()
		p.Progress = &response
		return nil, &p
	}
	isWhole := c.bulk.Cursor == "" && next == ""
	if op == pending.Move && f.ID != "" && isWhole && response.Done+response.Unchanged == 0 {
		if response.Refused > 0 {
			return nil, refusedMove(response.Reason)
		}
		response.Note, err = c.explainUnmoved(&f, c.deliversNow(op, due))
		if err != nil {
			return nil, err
		}
	}
	response.NextCursor = after.String()
	return response, nil
}

func (c *call) auditBulk(op pending.Op, topic string, matched int, r *BulkResponse, err error) {
	fields := []zap.Field{
		zap.String("topic", topic), zap.Int("matched", matched), zap.Int("done", r.Done),
	}
	if r.Jobs != nil {
		fields = append(fields, zap.Int("dropped_jobs", r.Jobs.Dropped),
			zap.Int("running_jobs", r.Jobs.Running))
	}
	c.audit("records "+opNames[op], append(fields, zap.Error(err))...)
}

// bulkCommand applies one command to several records.
type bulkCommand struct {
	call    *call
	op      pending.Op
	due     timer.UnixMs
	binding binding
	// byID, if set, makes a cancellation reach everything with a record's ID, and not only the record.
	byID *pending.IDCancellation

	counts struct {
		lockorder.Mutex[lockorder.Leaf]
		BulkResponse
		changed []pending.Record
	}
}

// isAtTarget reports whether a move would be redundant because the record already has the target
// due time. An overdue record matches any target in the past. A move to the past sets the due time
// to the current time, so in a paused topic each page would otherwise find the records that the
// previous page moved.
func (m *bulkCommand) isAtTarget(r pending.Record) bool {
	now := m.call.now()
	return m.op == pending.Move && (r.Due == m.due || m.due <= now && r.Due <= now)
}

// runPage applies the command to a page of the records that f selects.
func (m *bulkCommand) runPage(
	f *pending.Filter, records []pending.Record, isLast bool,
) (jobs *CancelledJobs, _ error) {
	switch {
	case m.op == pending.Cancel && isLast && reachesJobs(f):
		return m.cancelWithJobs(f, records)
	case m.op == pending.Move && f.ID != "" && len(records) == 1:
		return jobs, m.moveByID(*f, records[0])
	}
	return jobs, m.run(records)
}

func (m *bulkCommand) run(records []pending.Record) error {
	group, ctx := errgroup.WithContext(m.call.ctx)
	group.SetLimit(bulkConcurrency)
	for _, r := range records {
		if m.isAtTarget(r) {
			m.counts.Lock()
			m.counts.Unchanged++
			m.counts.Unlock()
			continue
		}
		// group.Wait below waits for this goroutine.
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			result, err := m.execute(ctx, &r)
			if err != nil {
				return err
			}
			m.counts.Lock()
			defer m.counts.Unlock()
			switch {
			case result.Done:
				m.counts.Done++
				m.counts.changed = append(m.counts.changed, r)
			case result.IsRefused:
				m.counts.Refused++
				m.counts.Reason = result.Reason
			default:
				m.counts.NotPending++
			}
			return nil
		})
	}
	return group.Wait()
}

// moveByID moves the record that f has found, or the one that has replaced it meanwhile. It never
// goes on to a later run of the same record.
func (m *bulkCommand) moveByID(f pending.Filter, r pending.Record) error {
	for range lookupsMax {
		m.counts.NotPending = 0
		if err := m.run([]pending.Record{r}); err != nil || m.counts.NotPending == 0 {
			return err
		}
		page, err := m.call.Schedules.ListPending(m.call.ctx, f)
		i := slices.IndexFunc(page.Records, func(other pending.Record) bool {
			return other.Partition != r.Partition || other.Position.First() != r.Position.First()
		})
		if err != nil || i < 0 {
			return err
		}
		r = page.Records[i]
	}
	return problemf(kindUnavailable, "nothing was moved, because the record with the ID %q keeps "+
		"being replaced; retry the request", f.ID)
}

func (m *bulkCommand) execute(ctx context.Context, r *pending.Record) (pending.Result, error) {
	if m.byID != nil {
		isDone, err := m.call.Schedules.CancelID(ctx, pending.IDCancellation{
			Topic: r.Topic, Partition: r.Partition, ID: []byte(r.ID), IsLocal: m.byID.IsLocal,
			IsPending: true,
		})
		return pending.Result{Done: isDone}, err
	}
	return m.call.Schedules.Execute(ctx, pending.Command{
		Op: m.op, Topic: r.Topic, Partition: r.Partition, Position: r.Position, Due: m.due,
		Listed: r.Due,
	})
}
