package replication

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
)

// arriving counts the records of staged batches that the schedule has not followed yet, and so does
// not count itself. It belongs to the partition's mutex.
type arriving struct {
	batches []arrived // from first on, oldest first
	first   int
	records int64 // in all of them
}

// arrived is one staged batch.
type arrived struct {
	end     batch.Offset // in the staging log
	records int64
}

// arrivingMax bounds the batches that are told apart: beyond it the last one stands for more, as
// when a full disk keeps the schedule from following.
const arrivingMax = 4096

// add takes a staged batch.
func (a *arriving) add(end batch.Offset, records int64) {
	a.records += records
	if n := len(a.batches); n-a.first >= arrivingMax {
		a.batches[n-1].end = end
		a.batches[n-1].records += records
		return
	}
	if a.first > 0 && len(a.batches) == cap(a.batches) {
		a.batches = a.batches[:copy(a.batches, a.batches[a.first:])]
		a.first = 0
	}
	a.batches = append(a.batches, arrived{end, records})
}

// followed forgets what lies below an offset that the schedule has followed to, and returns how
// many records are left.
func (a *arriving) followed(to batch.Offset) int64 {
	for a.first < len(a.batches) && a.batches[a.first].end <= to {
		a.records -= a.batches[a.first].records
		a.first++
	}
	if a.first == len(a.batches) {
		a.batches, a.first = a.batches[:0], 0
	}
	return a.records
}

// admitLocked refuses a batch that would make more records wait than the topic lets. A record that
// takes the place of one that waits makes no more. Those that are due at once wait only while the
// deliveries are paused.
//
// It returns how many there are that will wait, or errAskNames if it has to know first how many of
// the ids are taken: to look up thousands of them would hold up everybody else.
func (p *Partition) admitLocked(info *timer.StageInfo, how *produced) (waits int64, err error) {
	s := p.stage.Load().schedule
	waiting, to := s.Waiting()
	waiting += p.mu.arriving.followed(to) + p.mu.window.held.waiting()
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
func (p *Partition) refuse(err error, info *timer.StageInfo, how *produced) error {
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
			return p.scheduleError(err)
		}
		how.replaces += int64(len(replaced))
	}
	return nil
}

// refusals counts the batches of scheduled records that were not taken.
type refusals struct{ invalid, limit atomic.Int64 }

func (r *refusals) count(err error) {
	if errors.Is(err, ErrTooManyPending) {
		r.limit.Add(1)
	} else {
		r.invalid.Add(1)
	}
}
