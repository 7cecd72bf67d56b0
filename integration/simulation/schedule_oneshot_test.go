package simulation

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// retrier is an idempotent producer that retries each batch until it is acknowledged, so a crash
// never leaves the outcome unknown.
type retrier struct {
	writer
}

func (p *planner) newRetrier() *retrier {
	id, err := p.nextProducerID()
	p.noError(err)
	return &retrier{id: id, origin: partition.NewOrigin()}
}

// send retries a batch until it is acknowledged, and returns its base offset. ok is false if the
// topic was deleted. It calls before ahead of each attempt.
func (p *planner) send(c *retrier, what string, to func() (*partition.Partition, error), raw batch.Batch,
	before func(),
) (offset int64, ok bool) {
	topic := p.topic
	for range sendTriesMax {
		var ack *progress.Ack
		full, held := false, false
		survived := p.act(what, func() error {
			part, err := to()
			if err != nil {
				return err
			}
			before()
			ack, err = part.Append(context.Background(), append(batch.Batch(nil), raw...),
				partition.AppendOptions{Origin: c.origin})
			full, held = p.isFull(err), errors.Is(err, context.DeadlineExceeded)
			if full || held {
				return nil
			}
			return err
		}) && p.commit()
		switch {
		case p.topic != topic:
			return 0, false
		case full:
			p.logf("there is no space for it")
		case survived && (held || !isDone(ack)): // A due-now record must be delivered first.
			p.runUntilIdle()
			// After a crash the batch may wait for earlier due-now records, and the clock may have stepped
			// back since.
			p.clock.Advance(2 * clockJump / sendTriesMax)
		case survived:
			result, err := ack.Result()
			p.noError(err)
			c.seq = raw.LastSequence() + 1
			return int64(result.BaseOffset), true
		}
	}
	p.fail(fmt.Errorf("%s: it is never acknowledged", what))
	return 0, false
}

// putOnce sends a non-recurring record or its cancellation. Its schedule ID is shared by all
// partitions.
func (p *planner) putOnce() {
	p.values++
	o := &schedulemodel.OneShot{
		Value: fmt.Sprint("once", p.values), Partition: int32(p.rng.IntN(partitionCount)),
		DelayMs: 1 + int64(p.rng.IntN([]int{500, 20_000, 3_000_000}[p.rng.IntN(3)])),
	}
	if p.rng.IntN(2) == 0 {
		o.ScheduleID = fmt.Sprint("name", p.rng.IntN(4))
		o.Cancels = p.rng.IntN(4) == 0
	}
	r := &schedulemodel.Record{Value: o.Value, Key: o.Value, CreatedMs: p.trueMs(), ID: o.ScheduleID}
	switch {
	case o.Cancels:
		r.ID, r.Cancel = "", o.ScheduleID
	case p.rng.IntN(3) == 0:
		o.DueMs = p.trueMs() + o.DelayMs
		r.DueMs = o.DueMs
	default:
		r.HasDelay, r.DelayMs = true, o.DelayMs
	}
	c := p.retriers[o.Partition]
	raw := p.encode(&c.writer, []*schedulemodel.Record{r})
	what := fmt.Sprintf("once %s to %d in %d due %d name %q cancels %v", o.Value, o.Partition, o.DelayMs,
		o.DueMs-startMs, o.ScheduleID, o.Cancels)
	_, ok := p.send(c, what, func() (*partition.Partition, error) { return p.m.Partition(p.topic, o.Partition) },
		raw, func() { p.once.Offer(o, p.moment()) })
	if !ok {
		return
	}
	ends := make([]int64, partitionCount)
	for i := range ends {
		ends[i] = p.models[i].End()
	}
	p.once.Acked(o, p.moment(), ends)
	p.totals[oneShots]++
}
