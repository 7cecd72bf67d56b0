package txn

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// check aborts the transactions that have timed out, and expires unused transactional IDs.
func (c *Coordinator) check(s *shard, fx *effects) {
	var expired []*transaction
	bytes := 0 // total size of the expired IDs
	for t := range s.All() {
		switch {
		case t.storing:
		case t.isOverdue(fx):
			c.count.timeouts.Add(1)
			c.log.Info("aborting transaction after its timeout",
				zap.String("transactional id", t.id), zap.Duration("timeout", t.timeout))
			t.store(fx, t.timedOut(fx.NowMs()), func(_ *effects, err error) {
				if err != nil {
					c.log.Warn("cannot abort the timed-out transaction; will retry",
						zap.String("transactional id", t.id), zap.Error(err))
				}
			})
		case len(expired) < expireMax && bytes+len(t.id) <= recordBytesMax &&
			t.isExpired(fx.NowFor(c.o.IDRetention), c.o.IDRetention):
			expired = append(expired, t)
			bytes += len(t.id)
		}
	}
	if len(expired) > 0 {
		c.expire(fx, expired)
	}
}

// isOverdue reports whether the transaction has timed out. The stored start time is wall-clock
// time, and the clock guard may distrust that clock for days. The transaction therefore also times
// out when the checks have seen it open for its timeout in monotonic time.
func (t *transaction) isOverdue(fx *effects) bool {
	if t.state != Ongoing {
		return false
	}
	if t.seen.startedAt != t.startedAt {
		t.seen.startedAt, t.seen.at = t.startedAt, fx.Now
	}
	return t.isTimedOut(fx.NowFor(t.timeout)) || fx.Now.Sub(t.seen.at) > t.timeout
}

// expire writes the tombstones of transactional IDs. Until the write completes, the IDs are Dead
// and their requests wait.
func (c *Coordinator) expire(fx *effects, expired []*transaction) {
	records := make([]coordinator.Record, len(expired))
	before := make([]State, len(expired))
	for i, t := range expired {
		records[i] = tombstoneOf(t.id, fx.NowMs())
		before[i], t.state, t.storing = t.state, Dead, true
	}
	fx.Store(coordinator.Write{Records: records, OnComplete: func(fx *effects, err error) {
		for i, t := range expired {
			t.state, t.storing = before[i], false
			if err == nil {
				t.metadata = uninitialized // removed, unless a waiting Init reuses the ID
			}
			t.advance(fx)
		}
		if err == nil {
			c.count.expired.Add(int64(len(expired)))
		}
	}})
}
