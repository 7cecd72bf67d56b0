package explore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// turnsMax bounds how often the node works for one batch: a gate and two parts take a few turns.
	turnsMax = 100
	// turnTime passes at each turn of the second half. Together that is more than a clock may be set
	// back without anybody taking it for wrong: what was due at once waits for that time to come again.
	turnTime = 2 * time.Second
)

// appendBeside gives a batch to a node that works meanwhile. It may have to wait for an earlier one of
// its producer, and of a batch with plain and scheduled records the second part waits for the first.
// A test without goroutines cannot wait: it asks, and lets the node work before it asks again. worked is
// called each time after that.
func (p *planner) appendBeside(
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
	return nil, fmt.Errorf("partition %s does not take a batch although the node has worked %d times",
		part.Name(), turnsMax)
}

// keepWhole leaves no plain record beside one that is due before the batch is taken: the first is
// appended only when the other was delivered, and a producer without an id cannot ask again for it.
func (p *planner) keepWhole(records []*agenda.Record) {
	taken := p.now() + (turnsMax * turnTime).Milliseconds()
	dueNow := func(r *agenda.Record) bool {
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
