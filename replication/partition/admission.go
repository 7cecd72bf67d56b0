package partition

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// admitLocked refuses a batch that would make more records wait than the topic lets. A record that
// takes the place of one that waits makes no more. Those that are due at once wait only while the
// deliveries are paused.
//
// It returns how many there are that will wait, or errAskNames if it has to know first how many of
// the ids are taken: to look up thousands of them would hold up everybody else.
func (p *Partition) admitLocked(info *staging.Info, how *produced) (waits int64, err error) {
	s := p.stage.Load().schedule
	waiting, to := s.Waiting()
	waiting += p.mu.arriving.Followed(to) + p.mu.window.TxnStaged.Waiting()
	more := info.Waits()
	if !s.IsPaused() {
		more -= int64(info.DueNow)
	}
	waits = more
	most := how.cfg.ScheduleMaxPending
	if more <= 0 || more <= most && waiting <= most-more {
		return waits, nil
	}
	if len(info.Names) > 0 && !how.asked {
		return 0, errAskNames
	}
	more -= how.replaces
	if more <= 0 || more <= most && waiting <= most-more {
		return waits, nil
	}
	return 0, fmt.Errorf("%w: %d records wait in partition %s, and the batch brings %d more;"+
		" %s is %d: send it later, or raise the limit", ErrTooManyPending, waiting, p.Name(), more,
		metadata.ConfigScheduleMaxPending, most)
}

// errAskNames asks for askReplaced, without the lock.
var errAskNames = errors.New("how many records a batch replaces is not known yet")

// refuse counts a refusal, unless it only asks for more.
func (p *Partition) refuse(err error, info *staging.Info, how *produced) error {
	if errors.Is(err, errAskNames) {
		how.asks = info.Names
		return err
	}
	p.node.refused.count(err)
	return err
}

// askReplaced finds out how many records wait under the ids that a batch takes, if err asks for
// that. Then the batch is to be judged again; any other error is returned.
func (p *Partition) askReplaced(err error, how *produced) error {
	if !errors.Is(err, errAskNames) {
		return err
	}
	how.replaces, how.asked = 0, true
	for id := range how.asks {
		replaced, err := p.stage.Load().schedule.WaitingUnder(id)
		if err != nil {
			return p.ScheduleError(err)
		}
		how.replaces += int64(len(replaced))
	}
	return nil
}

// refusals counts the batches of scheduled records that were not taken.
type refusals struct{ invalid, limit atomic.Int64 }

// count takes a refusal. The error of a new limit must be named here, or it counts as invalid.
func (r *refusals) count(err error) {
	if errors.Is(err, ErrTooManyPending) {
		r.limit.Add(1)
	} else {
		r.invalid.Add(1)
	}
}
