package dispatch

import (
	"bytes"
	"cmp"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Exhausted is a job of a workflow queue that has failed for good.
type Exhausted struct {
	Key, Value []byte
	Reason     string
}

// stall reports the task's records to Options.Stall, and returns how many are done.
func (t *deadLetterTask) stall() (done int, _ error) {
	var all []Exhausted
	var buffer []byte
	d := t.g.d
	for left := t.dead; len(left) > 0; {
		before := len(left)
		err := d.AwaitRead(d.ctx, func() (err error) {
			buffer, _, err = t.q.log.Read(buffer[:0], left[0].Offset, 1, false) // one batch
			return err
		})
		if err != nil && left[0].Offset >= t.q.log.Start() {
			return 0, err
		}
		for b := range Batches(buffer) {
			if err := EachRecord(b, func(offset batch.Offset, r batch.Record) {
				if len(left) > 0 && left[0].Offset == offset {
					reason, _ := t.reasons.of(d.ctx, offset, left[0].Count)
					reason = cmp.Or(reason, "its job has failed without a reason, as when a worker dies")
					all, left = append(all, Exhausted{bytes.Clone(r.Key), bytes.Clone(r.Value), reason}), left[1:]
				}
			}); err != nil {
				return 0, err
			}
		}
		if len(left) == before { // The record was deleted, so the sweep repairs its run.
			left = left[1:]
		}
	}
	if len(all) > 0 {
		if err := d.o.Stall(d.ctx, t.q.partition, all); err != nil {
			return 0, err
		}
	}
	return len(t.dead), nil
}
