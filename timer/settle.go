package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// settlePositionsMax limits the positions in one settlement. A delivery batch is never split.
const settlePositionsMax = 65_536

// SettledTo returns the partition-log offset below which every delivery is covered by a committed
// settlement. Retention may delete the log below it.
func (s *Schedule) SettledTo() Offset { return Offset(s.settledTo.Load()) }

// Settle builds a settlement, which is a staging-log batch that lists the positions delivered
// between SettledTo and upTo. upTo must not exceed the partition log's high watermark. Settle waits
// for the current step, and appends the archives of history through the Sink.
//
// The caller appends the batch to the staging log, and SettledTo advances once a step finds it
// below the high watermark. The batch size is limited, so the returned offset may be less than
// upTo. In that case, call Settle again when SettledTo has reached it. If there is nothing to
// settle, the batch is nil and SettledTo has already advanced to the returned offset.
// If quit is closed during the archives, the batch is nil and SettledTo stays.
func (s *Schedule) Settle(
	upTo Offset, quit <-chan struct{},
) (settled batch.Batch, settledTo Offset, err error) {
	s.settling.Lock()
	defer s.settling.Unlock()
	from := s.SettledTo()
	if upTo <= from {
		return nil, from, nil
	}
	// The entries of the deliveries must leave the index before the settlement is applied. Otherwise a
	// crash in between would leave an index that delivers them again.
	if ready, err := s.commitUpTo(upTo); !ready || err != nil {
		return nil, from, err
	}
	if upTo = min(upTo, Offset(s.committedTo.Load())); upTo <= from {
		return nil, from, nil
	}
	var delivered []entry.Key
	settledTo = upTo
	err = eachDeliveryBatch(s.partitionLog, from, upTo, func(b batch.Batch) error {
		if len(delivered) > 0 && len(delivered)+b.Count() > settlePositionsMax {
			settledTo = b.BaseOffset()
			return errStopScan
		}
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			delivered = append(delivered, entry.Key{Due: d.Due, Position: d.Position})
			return nil
		})
	})
	if err != nil && !errors.Is(err, errStopScan) {
		return nil, from, err
	}
	if len(delivered) == 0 {
		raise(&s.settledTo, settledTo)
		return nil, settledTo, nil
	}
	seal, err := s.archiveHistory(func(int) error {
		select {
		case <-quit:
		case <-s.stop:
		default:
			return nil
		}
		return errClosing
	})
	if errors.Is(err, errClosing) {
		return nil, from, nil
	} else if err != nil {
		return nil, from, err
	}
	s.stats.settled.Add(int64(len(delivered)))
	now := clock.ToMs(s.o.Clock.Now())
	settled = staging.NewSettlement(settledTo, delivered).Build(now)
	return staging.WithHistory(settled, seal), settledTo, nil
}

// commitUpTo applies the committed deliveries below upTo to the index, and appends the commands
// that result from them. These commands then precede the settlement, so they survive any crash that
// the settlement survives. ready is false if the commands cannot be appended now.
func (s *Schedule) commitUpTo(upTo Offset) (ready bool, err error) {
	if s.IsRecovering() {
		return false, nil
	}
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return false, s.step.failed
	}
	if s.step.role != roleLeader {
		return false, ErrNotLeader
	}
	if Offset(s.committedTo.Load()) < upTo {
		raise(&s.partitionHW, upTo)
		if _, err := s.tail(); err != nil {
			return false, s.failLocked(err)
		}
		s.publishPending()
		// The applied batches may change the loop's next wake time.
		s.wakeLoop()
	}
	for len(s.step.deferred.needCommand) > 0 {
		if worked, err := s.sendCommands(); !worked || err != nil {
			if err != nil {
				err = s.failLocked(err)
			}
			return false, err
		}
	}
	return true, nil
}
