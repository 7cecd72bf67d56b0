package partition

import (
	"cmp"
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A pause or an open transaction holds the records that are due at once. In the topic of an ordered
// queue, this file keeps plain records behind them, and also later due records if the clock goes
// back. See "Ordered topics" in replication/DESIGN.md.

// orderCheck is what a batch with plain records has learned about the due records before it.
type orderCheck struct {
	// dueEnd is Partition.mu.dueEnd as of the first attempt, if hasBegun is set. Later due
	// records are concurrent with the batch, and waiting for them could starve it.
	dueEnd   batch.Offset
	hasBegun bool
	// holdsPlain makes the batch stage its plain records as due at once.
	holdsPlain bool
}

// errHoldsPlain tells the caller to stage the batch again, with its plain records.
var errHoldsPlain = errors.New("the plain records must wait with a due record of their batch")

// SetOrderedTopics tells all partitions which topics have a queue that orders its jobs by key. It
// may be called at any time. isOrdered runs with Partition.mu held, and must not block.
func (n *Node) SetOrderedTopics(isOrdered func(topic string) bool) { n.isOrdered.Store(&isOrdered) }

func (p *Partition) isOrdered() bool {
	isOrdered := p.node.isOrdered.Load()
	return isOrdered != nil && (*isOrdered)(p.topic)
}

// keepOrderLocked lets the plain records of a new batch wait for the due records that the partition
// has accepted before them. If ok is false, the batch cannot be appended now, and a says why.
func (p *Partition) keepOrderLocked(b batch.Batch, st *appendState) (a attempt, ok bool) {
	o := &st.order
	if o.holdsPlain {
		st.kind = progress.Staging
		return attempt{}, true
	}
	if !o.hasBegun {
		o.dueEnd, o.hasBegun = p.mu.dueEnd, true
	}
	s := p.Schedule()
	// A delivery would take the job headers from a redriven record, and give it to every group.
	if s == nil || st.scheduled == b.Count() || st.options.IsCopy {
		return attempt{}, true
	}
	isHeld := s.HoldsDueNow() || b.IsTransactional() && p.mu.producerState.TxnStaged.HasDue(b)
	switch {
	case !isHeld && o.dueEnd <= p.mu.nowDone, !p.isOrdered():
		return attempt{}, true
	case !isHeld: // The deliveries are on their way, or the schedule is about to hold them.
		return p.blockedLocked(), false
	}
	return attempt{next: stepHoldPlain}, false
}

// holdPlain sends the whole batch to the staging log from its next attempt on. The caller must not
// hold mu.
func (p *Partition) holdPlain(b batch.Batch, st *appendState) error {
	st.order.holdsPlain, st.kind, st.txnStaged = true, progress.Staging, b.IsTransactional()
	st.mixed, st.inlineDueNow = false, false
	return p.reportStaging(b, st)
}

// timeInOrderLocked returns the append time of a due-now record. Those are delivered by that
// time, so in an ordered topic it does not fall below that of an undelivered one. A clock that is
// too far behind for that would stop the topic.
// A recovering schedule may not know the undelivered records yet.
func (p *Partition) timeInOrderLocked(now clock.UnixMs) clock.UnixMs {
	s := p.Schedule()
	last := cmp.Or(p.mu.dueAt, s.LastDueNowAt())
	if last <= now || last > now+timer.SetBackMax {
		return now
	}
	isUndelivered := p.mu.dueEnd > p.mu.nowDone || s.HoldsDueNow()
	if !isUndelivered || !p.isOrdered() {
		return now
	}
	return last
}

// orderCommit applies timeInOrderLocked to a transaction's batch. It returns false if a recovering
// schedule may have yet to read the earlier due records. The caller must not hold mu.
func (p *Partition) orderCommit(c *staging.Commit) (isKnown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isOrdered() {
		return true
	}
	isKnown = !p.IsRecovering()
	c.DueFrom, c.DueFromMax = p.timeInOrderLocked(c.Now), c.Now+timer.SetBackMax
	return isKnown
}
