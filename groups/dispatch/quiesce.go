package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
)

// quiescePoll is how often Quiesce checks for outstanding acknowledgements.
const quiescePoll = 5 * time.Millisecond

// quiescence identifies one active call of Quiesce and the partitions that it has paused.
type quiescence struct {
	pick       func(share.Partition) bool
	isShutdown bool
}

// Quiesce prepares a leadership transfer, which ends all locks but those of leases. It pauses
// delivery from the partitions that pick selects until resume is called. It returns when no session
// holds their records and all acknowledgements and events are stored, or when ctx ends. pick must
// not block.
func (d *Dispatcher) Quiesce(ctx context.Context, pick func(share.Partition) bool) (resume func()) {
	return d.quiesce(ctx, &quiescence{pick: pick})
}

// QuiesceForShutdown is like Quiesce for all partitions, and for good. Meanwhile, the members with
// a lease learn that they keep their locks when their connections close.
func (d *Dispatcher) QuiesceForShutdown(ctx context.Context) {
	d.quiesce(ctx, &quiescence{pick: func(share.Partition) bool { return true }, isShutdown: true})
}

func (d *Dispatcher) quiesce(ctx context.Context, own *quiescence) (resume func()) {
	d.editQuiesced(func(all []*quiescence) []*quiescence { return append(all, own) })
	for isBusy := true; isBusy; isBusy = isBusy && ctx.Err() == nil && d.sleep(quiescePoll) {
		isBusy = false
		d.eachQueue(own.pick, func(q *queue) { isBusy = isBusy || q.log.Check() == nil && q.isBusy() })
		isBusy = isBusy || d.journal.isWriting(own.pick)
	}
	return func() {
		d.editQuiesced(func(all []*quiescence) []*quiescence {
			return slices.DeleteFunc(all, func(one *quiescence) bool { return one == own })
		})
		d.eachQueue(own.pick, (*queue).wake)
	}
}

// isBusy reports whether a leadership transfer should wait for q. It also waits for a session with
// a lease, whose worker must learn of a shutdown before its connection closes.
func (q *queue) isBusy() bool {
	for p := range q.sessions {
		if p.holds() {
			return true
		}
	}
	return !q.ledger.CanHandOver() || q.durableSerial < q.targetSerial()
}

func (d *Dispatcher) isStopping() bool {
	return slices.ContainsFunc(*d.quiesced.Load(), func(q *quiescence) bool { return q.isShutdown })
}

func (d *Dispatcher) editQuiesced(edit func([]*quiescence) []*quiescence) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.quiesced.Store(new(edit(slices.Clone(*d.quiesced.Load()))))
}

func (d *Dispatcher) isQuiesced(p share.Partition) bool {
	return slices.ContainsFunc(*d.quiesced.Load(), func(one *quiescence) bool { return one.pick(p) })
}

// eachQueue calls f, under the group's lock, for each picked queue that has a ledger.
func (d *Dispatcher) eachQueue(pick func(share.Partition) bool, f func(*queue)) {
	for _, g := range d.groups() {
		g.mu.Lock()
		for p, q := range g.mu.queues {
			if q.ledger != nil && pick(p) {
				f(q)
			}
		}
		g.mu.Unlock()
	}
}
