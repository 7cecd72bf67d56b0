package httpapi

import (
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// bulkConcurrency is the number of records that a bulk command changes concurrently, so that the
// changes share fsyncs.
const bulkConcurrency = 64

// BulkResponse is the result of a bulk cancel or move for one page of records.
type BulkResponse struct {
	Matched    int `json:"matched"`     // records in this page
	Done       int `json:"done"`        // records changed
	Unchanged  int `json:"unchanged"`   // already due at the target time
	NotPending int `json:"not_pending"` // delivered, cancelled or replaced meanwhile

	DueMs      timer.UnixMs `json:"due_ms,omitempty"`
	NextCursor string       `json:"next_cursor,omitempty"` // continues with the same filter
}

// bulkBody is the body of a bulk command. Only a move may have the fields of dueBody.
type bulkBody struct {
	filterBody
	dueBody
}

func cancelMany(c *call) (any, error) { return c.runBulk(pending.Cancel, 0) }

func moveMany(c *call) (any, error) {
	body := c.bulk
	// A relative duration would resolve to a later time for each page. Later pages would find the
	// moved records again, and paging would never end.
	if body.In != nil && body.Cursor != "" {
		return nil, invalidf(
			"in cannot be used with cursor; pass the due_ms of the first response as due")
	}
	due, err := body.due(c.schedules.ClockState())
	if err != nil {
		return nil, err
	}
	return c.runBulk(pending.Move, due)
}

// runBulk applies a command to one page of the records that match c.bulk.
func (c *call) runBulk(op pending.Op, due timer.UnixMs) (any, error) {
	f, err := c.bulk.filter()
	if err != nil {
		return nil, err
	}
	f.ForCommand = true
	records, next, err := c.schedules.ListPending(c.ctx, f)
	if err != nil {
		return nil, err
	}
	bulk := bulkCommand{call: c, op: op, due: due}
	err = bulk.run(records)
	response := bulk.counts.BulkResponse
	response.Matched, response.DueMs = len(records), due
	c.audit("records "+opNames[op], zap.String("topic", f.Topic), zap.Int("matched", len(records)),
		zap.Int("done", response.Done), zap.Error(err))
	if err != nil {
		// The page is incomplete, so return the cursor that repeats it.
		p := *problemOf(err)
		response.NextCursor = f.Cursor
		p.Progress = &response
		return nil, &p
	}
	response.NextCursor = next
	return response, nil
}

// bulkCommand applies one command to several records.
type bulkCommand struct {
	call *call
	op   pending.Op
	due  timer.UnixMs

	counts struct {
		lockorder.Mutex[lockorder.Leaf]
		BulkResponse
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
			result, err := m.call.schedules.Execute(ctx, pending.Command{
				Op: m.op, Topic: r.Topic, Partition: r.Partition, Position: r.Position, Due: m.due,
			})
			if err != nil {
				return err
			}
			m.counts.Lock()
			defer m.counts.Unlock()
			if result.Done {
				m.counts.Done++
			} else {
				m.counts.NotPending++
			}
			return nil
		})
	}
	return group.Wait()
}
