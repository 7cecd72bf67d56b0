package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// settlePositionsMax bounds the deliveries of one settlement, to whole delivery batches.
const settlePositionsMax = 65_536

// SettledTo returns a partition-log offset: every delivery below it has a settlement below the
// staging log's high watermark, so retention may take it.
func (s *Schedule) SettledTo() Offset { return Offset(s.settledTo.Load()) }

// Settle returns a settlement batch for the deliveries in the partition log from SettledTo up to
// upTo, and the offset up to which it speaks of all of them. That may be less than upTo, for a
// batch is bounded: call it again once SettledTo has got there. The batch is nil when there is
// nothing to settle; SettledTo has then moved to upTo already. Else append the batch to the staging
// log: SettledTo moves when a step finds it below the high watermark. upTo must not be above the
// partition log's high watermark. Settle waits for the step that is being made.
func (s *Schedule) Settle(upTo Offset) (settled batch.Batch, settledTo Offset, err error) {
	s.settling.Lock()
	defer s.settling.Unlock()
	from := s.SettledTo()
	if upTo <= from {
		return nil, from, nil
	}
	// A delivery that has not landed is still in the index: its settlement must not be taken in
	// before it is out, or an index that survives between the two would deliver it again.
	if ready, err := s.landUpTo(upTo); !ready || err != nil {
		return nil, from, err
	}
	if upTo = min(upTo, Offset(s.landedTo.Load())); upTo <= from {
		return nil, from, nil
	}
	var delivered []entry.Key
	settledTo = upTo
	err = eachMarked(s.partitionLog, from, upTo, func(b batch.Batch) error {
		if len(delivered) > 0 && len(delivered)+b.Count() > settlePositionsMax {
			settledTo = b.BaseOffset()
			return errEnough
		}
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			delivered = append(delivered, entry.Key{Due: d.Due, Position: d.Position})
			return nil
		})
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, from, err
	}
	if len(delivered) == 0 || mutant.On(mutant.NoSettlements) {
		raise(&s.settledTo, settledTo)
		return nil, settledTo, nil
	}
	s.stats.settled.Add(int64(len(delivered)))
	now := clock.ToMs(s.o.Clock.Now())
	return staging.NewSettlement(settledTo, delivered).Build(now), settledTo, nil
}

// landUpTo takes the deliveries below upTo, which the high watermark has passed, out of the index,
// and appends the commands that follow from them. They stand before the settlement then: a crash
// that leaves a settled delivery to retention leaves what came of it, too. ready is false if that
// is not possible now.
func (s *Schedule) landUpTo(upTo Offset) (ready bool, err error) {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return false, s.step.failed
	}
	if s.step.role != leads {
		return false, ErrNotLeader
	}
	if Offset(s.landedTo.Load()) < upTo {
		raise(&s.visibleHW, upTo)
		if _, err := s.follow(); err != nil {
			return false, s.failLocked(err)
		}
		// What came into memory or left it may change what the loop waits for.
		s.nudge()
	}
	for len(s.step.awaiting.due) > 0 {
		if worked, err := s.sendCommands(); !worked || err != nil {
			if err != nil {
				err = s.failLocked(err)
			}
			return false, err
		}
	}
	return true, nil
}
