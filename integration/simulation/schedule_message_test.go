package simulation

import (
	"context"
	"fmt"
	"strconv"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// sendTriesMax bounds the attempts to send one batch.
const sendTriesMax = 20

// putUntilAcked retries a plain record until it is acknowledged, relying only on its message ID.
// The record must be stored once, at the acknowledged offset.
func (p *planner) putUntilAcked() {
	i, topic := int32(p.rng.IntN(partitionCount)), p.topic
	p.values++
	r := &schedulemodel.Record{
		Value: fmt.Sprint("sure", p.values), Key: strconv.Itoa(p.rng.IntN(8)), CreatedMs: p.now(),
		MessageID: fmt.Sprint("sure", p.values),
	}
	p.plain[i][r.Value] = -1
	for range sendTriesMax {
		ack, survived := p.sendMessage(i, r)
		if p.topic != topic || survived && ack == nil {
			return // the topic is gone, or the disk is full
		}
		if survived && !isDone(ack) { // Earlier due-now records must be delivered first.
			p.runUntilIdle()
			p.clock.Advance(2 * clockJump / sendTriesMax)
			continue
		}
		if !survived {
			continue
		}
		result, err := ack.Result()
		p.noError(err)
		at := p.plain[i][r.Value]
		if at < 0 || result.BaseOffset >= 0 && int64(result.BaseOffset) != at {
			p.fail(fmt.Errorf("%s was acknowledged at offset %d, it is at %d", r.Value, result.BaseOffset, at))
		}
		p.models[i].Remember(r.MessageID)
		p.sent[i] = append(p.sent[i], r.MessageID)
		p.totals[retriedRecords]++
		return
	}
	p.fail(fmt.Errorf("%s is never acknowledged", r.Value))
}

// putDuplicate sends a record with an acknowledged message ID to any partition. Consumers must
// never see it.
func (p *planner) putDuplicate() {
	i, from := int32(p.rng.IntN(partitionCount)), p.rng.IntN(partitionCount)
	if len(p.sent[from]) == 0 {
		return
	}
	p.values++
	p.sendMessage(i, &schedulemodel.Record{
		Value: fmt.Sprint("again", p.values), Key: "again", CreatedMs: p.now(),
		MessageID: p.sent[from][p.rng.IntN(len(p.sent[from]))],
	})
	p.totals[droppedRecords]++
}

// sendMessage appends a record alone and commits. There is no ack if the disk was full.
func (p *planner) sendMessage(i int32, r *schedulemodel.Record) (ack *progress.Ack, survived bool) {
	w := &writer{id: -1, origin: partition.NewOrigin()}
	raw := p.encode(w, []*schedulemodel.Record{r})
	survived = p.act(fmt.Sprintf("message %s %s", r.Value, r.MessageID), func() (err error) {
		ack, err = p.partition(i).Append(context.Background(), raw, partition.AppendOptions{Origin: w.origin})
		if p.isFull(err) {
			return nil
		}
		return err
	})
	return ack, survived && p.commit()
}
