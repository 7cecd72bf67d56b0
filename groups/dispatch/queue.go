package dispatch

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// doubtAfter is after how long without a word from the coordinator a queue asks whether its tenure
// lasts. One that has nothing to store would not hear of a reset otherwise.
const doubtAfter = 5 * time.Second

// queue is one partition of one group, from the claim of its state to the end of that tenure. But
// for its first fields it belongs to the group's lock.
type queue struct {
	partition share.Partition
	log       Log
	// turn is held by who reads for a member, so that not several read the same records for one.
	turn lockorder.Mutex[lockorder.ShareTurn]
	// first is where the group begins if it is new here, once that is found. It is the writer's.
	first batch.Offset

	places  map[*place]struct{}
	sharers int // of them, those that are fetched

	// former is the epoch whose end the claim is to name, and claimPause how long it waited last.
	former     batch.LeaderEpoch
	claimPause time.Duration

	// ledger is nil until the claim is granted.
	ledger        *ledger.Ledger
	settings      Settings
	tenure, round share.Token
	hasTotals     bool  // the coordinator keeps them
	bytes         int64 // of the ledger, as the dispatcher has counted them
	// recordBytes and batchBytes are what a record and a batch took at the last read; 0 before it.
	recordBytes, batchBytes int

	// serial is that of the last change that was taken from the ledger, and durable that of the last
	// one that is. After one of unknown fate the next is whole.
	serial, durable  uint64
	isWhole          bool
	isDoubted        bool
	heardAt          time.Duration // from the coordinator
	isPending        bool
	isAsking         bool // it is in the exchange that is under way
	isBurying        bool
	hasFailedBurying bool // for so long that it is left until a member or a visit comes
	isVisited        bool // it is to be claimed even without members

	reportAt, fullLogAt time.Duration // from when on the next such log line may be written

	timer   clock.Timer
	armedAt time.Duration // for which the timer is armed, or 0
	// dropped is why the queue is no more. All its locks are gone then.
	dropped error
}

// wake has the fetches look again that wait for the queue.
func (q *queue) wake() {
	for p := range q.places {
		if p.isFetched {
			p.session.wake()
		}
	}
}

// ticket returns the serial with which all will be durable that has happened so far.
func (q *queue) ticket() uint64 {
	if q.ledger.IsDirty() {
		return q.serial + 1
	}
	return q.serial
}

// attachLocked gives a place the queue of its partition, which is opened if there is none.
func (g *group) attachLocked(p *place, at ledger.Moment) error {
	if err := p.refusal; err != nil {
		p.refusal = nil
		return err
	}
	q, err := g.queueLocked(p.partition, at)
	if err != nil {
		return err
	}
	if p.queue == nil {
		p.queue, q.places[p], q.isDoubted = q, struct{}{}, true
		q.sharers++
	}
	g.confirmLocked(q, at)
	return nil
}

// Visit does the work of a partition that needs no member: it writes the dead letters, drops the
// records that retention has deleted, and frees those that a former leader had handed out. It does
// not wait, and is cheap to repeat.
func (d *Dispatcher) Visit(group string, p share.Partition) error {
	g := d.lock(group)
	if g == nil {
		return ErrFenced
	}
	defer g.unlock()
	at := d.now()
	q, err := g.queueLocked(p, at)
	if err != nil {
		return err
	}
	q.isVisited, q.hasFailedBurying = !mutant.On(mutant.ShareVisitIgnored), false
	g.confirmLocked(q, at)
	g.tendLocked(q, at)
	return nil
}

// queueLocked returns the refreshed queue of a partition, or a new one.
func (g *group) queueLocked(p share.Partition, at ledger.Moment) (*queue, error) {
	if q := g.mu.queues[p]; q != nil && g.refreshLocked(q, at) == nil {
		return q, nil
	}
	log, err := g.d.o.Host.Open(p)
	if err != nil {
		return nil, err
	}
	g.mu.queues[p] = &queue{
		partition: p, log: log, first: batch.NoOffset, former: batch.NoLeaderEpoch,
		places: map[*place]struct{}{}, isDoubted: true,
	}
	return g.mu.queues[p], nil
}

// confirmLocked has a queue claimed, or its claim confirmed if that is in doubt.
func (g *group) confirmLocked(q *queue, at ledger.Moment) {
	if q.isDoubted = q.isDoubted || at.Running-q.heardAt >= doubtAfter; q.isDoubted && !q.isAsking {
		g.pendLocked(q)
	}
}

// refreshLocked brings a queue up to the moment, or drops it if its leader epoch is over.
func (g *group) refreshLocked(q *queue, at ledger.Moment) error {
	if q.dropped != nil {
		return q.dropped
	}
	if err := q.log.Check(); err != nil {
		g.dropLocked(q, err)
		return err
	}
	if q.ledger == nil {
		return nil
	}
	q.settings = q.log.Settings(g.id)
	q.ledger.Configure(q.settings.Rules)
	if hasFreed := q.ledger.Tick(at); q.ledger.Trim(q.log.Start(), at) || hasFreed {
		q.wake()
		g.tendLocked(q, at)
	}
	return q.dropped
}

// tendLocked does what follows from a change of a queue.
func (g *group) tendLocked(q *queue, at ledger.Moment) {
	if q.dropped != nil {
		return
	}
	if l := q.ledger; l != nil {
		g.counts.add(l.TakeCounts())
		g.d.bytes.Add(l.Bytes() - q.bytes)
		q.bytes = l.Bytes()
		g.reportLocked(q, at)
		if l.IsDirty() {
			g.pendLocked(q)
		}
		if l.HasDead() && !q.isBurying && (len(q.places) > 0 || !q.hasFailedBurying) {
			q.isBurying = g.d.spawn(func() { g.bury(q) })
		}
		g.armLocked(q, at)
	}
	// Without members nothing happens in it, and the coordinator has all that there is to know.
	hasWork := q.isVisited
	if q.ledger != nil {
		hasWork = q.durable < q.ticket() || q.isBurying
	}
	if len(q.places) == 0 && !hasWork {
		g.dropLocked(q, ErrFenced)
	}
}

func (g *group) pendLocked(q *queue) {
	if !q.isPending {
		q.isPending, g.mu.pending = true, append(g.mu.pending, q)
	}
}

// armLocked has the queue looked at when its next lock or backoff ends.
func (g *group) armLocked(q *queue, at ledger.Moment) {
	if wait, ok := q.ledger.NextTick(at); ok {
		g.setTimerLocked(q, at, min(max(wait, 1), time.Hour))
	}
}

// setTimerLocked has a queue looked at after a time, or claimed then if it has no ledger. A timer
// that fires earlier is left as it is.
func (g *group) setTimerLocked(q *queue, at ledger.Moment, wait time.Duration) {
	if q.armedAt != 0 && q.armedAt <= at.Running+wait {
		return
	}
	if q.armedAt = at.Running + wait; q.timer != nil {
		q.timer.Reset(wait)
		return
	}
	q.timer = g.d.o.Clock.AfterFunc(wait, func() {
		g.mu.Lock()
		defer g.unlock()
		at := g.d.now()
		q.armedAt = 0
		// A queue that is dropped has woken its members.
		if g.refreshLocked(q, at) == nil && q.ledger == nil && !q.isAsking {
			g.pendLocked(q)
		}
		g.tendLocked(q, at)
	})
}

// dropLocked ends a queue. Its places get another one with their next fetch, if there can be one.
func (g *group) dropLocked(q *queue, reason error) {
	if q.dropped != nil {
		return
	}
	q.dropped = reason
	q.wake()
	for p := range q.places {
		p.queue = nil
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	g.flushReportLocked(q)
	g.d.bytes.Add(-q.bytes)
	delete(g.mu.queues, q.partition)
	g.settleLocked()
}

func (g *group) settleLocked() {
	close(g.mu.settled)
	g.mu.settled = make(chan struct{})
}
