package dispatch

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file reports the events that a memory limit has cost, in the log and in lookups.

const (
	// lossLogInterval is the shortest time between two warnings for a partition.
	lossLogInterval = time.Minute
	// lossPartitionsMax limits the partitions whose losses are remembered. At the limit, the broker
	// forgets them all.
	lossPartitionsMax = 10_000
)

// loss is some lost events of a partition.
type loss struct {
	partition share.Partition
	source
	ledger.Loss
}

// losses has the sum of each partition's losses. journal.mu guards it.
type losses map[share.Partition]partitionLosses

type partitionLosses struct {
	ledger.Loss
	logFrom time.Duration
}

// lose logs a loss, and remembers it for lookups.
func (d *Dispatcher) lose(l loss) {
	j, now := &d.journal, d.now().Running
	j.mu.Lock()
	sum, isKnown := j.losses[l.partition]
	if j.losses == nil || !isKnown && len(j.losses) >= lossPartitionsMax {
		j.losses = losses{}
	}
	logs := !isKnown || now >= sum.logFrom
	sum.Add(l.Loss)
	if logs {
		sum.logFrom = now + lossLogInterval
	}
	j.losses[l.partition] = sum
	j.mu.Unlock()
	if logs {
		d.o.Logger.Warn("the history of some jobs is incomplete, because their failures and outcomes "+
			"arrived faster than they could be stored; the jobs themselves are not affected",
			zap.String("group", l.group), zap.String("topic", l.topic),
			zap.Int32("partition", l.partition.Index), zap.Int64("events", sum.Events),
			zap.Int64("first_offset", int64(sum.First)), zap.Int64("last_offset", int64(sum.Last)))
	}
}

// mayHaveLost reports whether an offset is among those whose events this broker has lost.
func (j *journal) mayHaveLost(p share.Partition, offset batch.Offset) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	l := j.losses[p]
	return l.Events > 0 && l.First <= offset && offset <= l.Last
}
