package explore

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// clerk is a producer with an id that sends one batch to a partition, and again until it is answered.
// What a crash leaves open for others is certain for it.
type clerk struct {
	writer
}

// newClerk begins a clerk.
func (p *planner) newClerk() *clerk {
	id, err := p.nextProducerID()
	p.judge(err)
	return &clerk{writer: writer{id: id, origin: partition.NewOrigin()}}
}

// send returns how a batch was answered; ok is false if its topic is gone. before is called before
// each try.
func (p *planner) send(c *clerk, what string, to func() (*partition.Partition, error), raw batch.Batch,
	before func(),
) (offset int64, ok bool) {
	topic := p.topic
	for range surelyTries {
		var ack *progress.Ack
		full := false
		lived := p.act(what, func() error {
			part, err := to()
			if err != nil {
				return err
			}
			before()
			ack, err = part.Append(context.Background(), append(batch.Batch(nil), raw...),
				partition.AppendOptions{Origin: c.origin})
			full = p.isFull(err)
			if full {
				return nil
			}
			return err
		}) && p.commit()
		switch {
		case p.topic != topic:
			return 0, false
		case full:
			p.note("there is no space for it")
		case lived && !isDone(ack): // it is due already, and has to come first
			p.runUntilIdle()
			// After a crash it waits for what was due before it, by a clock that was set back since.
			p.clock.Advance(2 * clockJump / surelyTries)
		case lived:
			result, err := ack.Result()
			p.judge(err)
			c.seq = raw.LastSequence() + 1
			return int64(result.BaseOffset), true
		}
	}
	p.fail(fmt.Errorf("%s: it is never acknowledged", what))
	return 0, false
}

// putOnce sends a record that comes once, or the cancel of one. Its name is used in all partitions.
func (p *planner) putOnce() {
	p.values++
	o := &agenda.OneShot{
		Value: fmt.Sprint("once", p.values), Partition: int32(p.rng.IntN(partitionCount)),
		DelayMs: 1 + int64(p.rng.IntN([]int{500, 20_000, 3_000_000}[p.rng.IntN(3)])),
	}
	if p.rng.IntN(2) == 0 {
		o.Name = fmt.Sprint("name", p.rng.IntN(4))
		o.Cancels = p.rng.IntN(4) == 0
	}
	r := &agenda.Record{Value: o.Value, Key: o.Value, CreatedMs: p.rightMs(), ID: o.Name}
	switch {
	case o.Cancels:
		r.ID, r.Cancel = "", o.Name
	case p.rng.IntN(3) == 0:
		o.DueMs = p.rightMs() + o.DelayMs
		r.DueMs = o.DueMs
	default:
		r.HasDelay, r.DelayMs = true, o.DelayMs
	}
	c := p.clerks[o.Partition]
	raw := p.encode(&c.writer, []*agenda.Record{r})
	what := fmt.Sprintf("once %s to %d in %d due %d name %q cancels %v", o.Value, o.Partition, o.DelayMs,
		o.DueMs-startMs, o.Name, o.Cancels)
	_, ok := p.send(c, what, func() (*partition.Partition, error) { return p.m.Partition(p.topic, o.Partition) },
		raw, func() { p.once.Offer(o, p.moment()) })
	if !ok {
		return
	}
	ends := make([]int64, partitionCount)
	for i := range ends {
		ends[i] = p.books[i].End()
	}
	p.once.Acked(o, p.moment(), ends)
	p.totals[oneShots]++
}
