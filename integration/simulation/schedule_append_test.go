package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// turnsMax bounds the attempts to append one batch. Waiting at the gate and between the parts of a
	// split batch takes a few.
	turnsMax = 100
	// turnTime passes at each attempt in the second half. The total exceeds the largest backward step
	// that the clock guard tolerates, because due-now records wait until the clock has caught up.
	turnTime = 2 * time.Second
)

// appendStepping appends a batch that may have to wait for its producer's previous batch, or for
// its own staged part. The test has no goroutines and cannot block, so it steps the node between
// attempts. It calls worked after each step.
func (p *planner) appendStepping(
	part *partition.Partition, raw batch.Batch, origin *partition.Origin, worked func(),
) (*progress.Ack, error) {
	for turn := range turnsMax {
		if turn > turnsMax/2 {
			p.clock.Advance(turnTime)
		}
		ack, err := tryAppend(part, raw, origin)
		if !errors.Is(err, context.Canceled) {
			return ack, err
		}
		if err := p.m.CommitOnce(); err != nil {
			return nil, err
		}
		if _, err := p.m.DeliverOnce(); err != nil {
			return nil, err
		}
		worked()
	}
	return nil, fmt.Errorf("partition %s has not accepted a batch after %d steps",
		part.Name(), turnsMax)
}

// avoidBlockingSplit turns the plain records into scheduled ones if the batch has a due-now record.
// The plain part would wait for that delivery, and a producer without an ID cannot retry it.
func (p *planner) avoidBlockingSplit(records []*schedulemodel.Record) {
	taken := p.now() + (turnsMax * turnTime).Milliseconds()
	dueNow := func(r *schedulemodel.Record) bool {
		later := r.DueMs > taken || r.DelayMs > 0 || r.Cron != "" || r.DueMs == 0 && r.EveryMs > 0
		return !r.Plain && r.Cancel == "" && !later
	}
	if !slices.ContainsFunc(records, dueNow) {
		return
	}
	for _, r := range records {
		if r.Plain {
			r.Plain, r.HasDelay = false, true
		}
	}
}
