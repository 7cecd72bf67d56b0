package explore

import (
	"context"
	"fmt"
	"strconv"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// surelyTries bounds how often a record is sent again: each time after a crash.
const surelyTries = 20

// putSurely sends a plain record until it is acknowledged, as a producer does that knows nothing of
// its earlier tries but the message id. It must be there once, at the offset that was answered.
func (p *planner) putSurely() {
	i, topic := int32(p.rng.IntN(partitionCount)), p.topic
	p.values++
	r := &agenda.Record{
		Value: fmt.Sprint("sure", p.values), Key: strconv.Itoa(p.rng.IntN(8)), CreatedMs: p.now(),
		MessageID: fmt.Sprint("sure", p.values),
	}
	p.plain[i][r.Value] = -1
	for range surelyTries {
		ack, lived := p.sendMessage(i, r)
		if p.topic != topic || lived && ack == nil {
			return // the topic is gone, or the disk is full
		}
		if lived && !isDone(ack) { // what was due before it has to come first
			p.runUntilIdle()
			p.clock.Advance(2 * clockJump / surelyTries)
			continue
		}
		if !lived {
			continue
		}
		result, err := ack.Result()
		p.judge(err)
		at := p.plain[i][r.Value]
		if at < 0 || result.BaseOffset >= 0 && int64(result.BaseOffset) != at {
			p.fail(fmt.Errorf("%s was acknowledged at offset %d, it is at %d", r.Value, result.BaseOffset, at))
		}
		p.books[i].Remember(r.MessageID)
		p.sent[i] = append(p.sent[i], r.MessageID)
		p.totals[sureRecords]++
		return
	}
	p.fail(fmt.Errorf("%s is never acknowledged", r.Value))
}

// putAgain sends another record with a message id that was acknowledged, in any partition.
// It must never be seen.
func (p *planner) putAgain() {
	i, from := int32(p.rng.IntN(partitionCount)), p.rng.IntN(partitionCount)
	if len(p.sent[from]) == 0 {
		return
	}
	p.values++
	p.sendMessage(i, &agenda.Record{
		Value: fmt.Sprint("again", p.values), Key: "again", CreatedMs: p.now(),
		MessageID: p.sent[from][p.rng.IntN(len(p.sent[from]))],
	})
	p.totals[droppedRecords]++
}

// sendMessage appends a record alone and commits. There is no ack if the disk was full.
func (p *planner) sendMessage(i int32, r *agenda.Record) (ack *progress.Ack, lived bool) {
	w := &writer{id: -1, origin: partition.NewOrigin()}
	raw := p.encode(w, []*agenda.Record{r})
	lived = p.act(fmt.Sprintf("message %s %s", r.Value, r.MessageID), func() (err error) {
		ack, err = p.partition(i).Append(context.Background(), raw, partition.AppendOptions{Origin: w.origin})
		if p.isFull(err) {
			return nil
		}
		return err
	})
	return ack, lived && p.commit()
}
