package dispatch

import (
	"math"
	"sync"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file reads ahead in a partition whose keys take turns, so that the ledger learns of a new
// key however long the backlog before it is. A fetch makes one read itself, which usually reaches
// the end of the log. If it does not, the queue's scanLoop goes on in the background.

// planAheadLocked returns the next read ahead of the ledger, or false if there is none to make.
func (g *group) planAheadLocked(q *queue) (r readPlan, ok bool) {
	records := q.ledger.ReadAhead()
	if records == 0 || g.isSuspended(q) || g.d.atMemoryLimit() {
		return r, false
	}
	r.from, r.inspection, r.isAhead = q.ledger.Next(), q.ledger.Inspection(), true
	r.readsCommitted, r.end = q.settings.ReadsCommitted, q.log.End(q.settings.ReadsCommitted)
	r.tagsEnd = r.from + batch.Offset(records)
	return r, r.from < r.end
}

// reachAheadLocked applies the result of a read that planAheadLocked has planned.
func (g *group) reachAheadLocked(q *queue, r readPlan, o ledger.Offer) {
	at := g.d.now()
	if g.refreshLocked(q, at) != nil || !q.ledger.TakesTurns() {
		return
	}
	q.ledger.Reach(o, r.tagsEnd-1, at)
	_, q.isBehind = g.planAheadLocked(q)
	q.wake()
}

// deal gives the keys of q their turns, after it has looked for new records.
func (a *acquisition) deal(q *queue) {
	g := a.c.g
	g.mu.Lock()
	defer g.unlock()
	if g.refreshLocked(q, g.d.now()) != nil || !q.ledger.TakesTurns() {
		return
	}
	if r, ok := g.planAheadLocked(q); ok && !q.isScanning {
		buffer := aheadBuffers.Get().(*[]byte)
		defer aheadBuffers.Put(buffer)
		g.unlock()
		r.isScan = true
		o, err := g.readOffer(q, r, buffer)
		if err == nil {
			g.endScan(q)
		}
		g.mu.Lock()
		if err == nil {
			g.reachAheadLocked(q, r, o)
		} else if asRemote(err) != nil {
			q.isBehind = true // scanLoop waits for the records.
		} else {
			a.fail(q, err)
		}
	}
	if q.dropErr != nil || g.isSuspended(q) {
		return
	}
	at, fits := g.d.now(), math.MaxInt
	if q.recordBytes > 0 {
		fits = (a.maxBytes-len(a.buffer))/q.recordBytes + 1
	}
	a.c.permitLocked(q, &a.demand, at)
	a.demand.Sharers, a.demand.MinCredit = q.sharers, 0
	if !q.ledger.Deal(&a.demand, fits, at) || q.needsScanner() {
		g.reconcileLocked(q, at)
	}
}

var aheadBuffers = sync.Pool{New: func() any { return new([]byte) }}
