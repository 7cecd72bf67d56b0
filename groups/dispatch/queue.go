package dispatch

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// tokenCheckAfter is the time without a request to the coordinator after which a queue checks that
// its fencing token is still valid. A queue with no changes to store would otherwise never learn of
// an offset reset.
const tokenCheckAfter = 5 * time.Second

// queue is the state of one partition for one share group: Kafka's share-partition.
//
// A new queue first claims the partition from the group coordinator, which returns the stored state
// and a fencing token. From that state the queue builds its ledger, the in-memory table of
// unfinished records. Requests change the ledger, and the group's writer goroutine sends the
// changes to the coordinator. The queue is dropped when the leader epoch ends, when the coordinator
// rejects the token, or when it has neither sessions nor work. A dropped queue is never reused.
//
// group.mu guards sessions and all fields after it.
type queue struct {
	partition share.Partition
	log       Log
	// readMu is held while a fetch reads the log and acquires records. Without it, several fetches
	// would read the same records although only one can acquire them.
	readMu lockorder.Mutex[lockorder.ShareFetch]
	// initialOffset caches Log.InitialOffset, or is NoOffset. Only the writer goroutine uses it.
	initialOffset batch.Offset
	// baseline is Replay.Baseline. It is set with the ledger, and never changes after that.
	baseline entry.Position
	// unreadableUntil is a monotonic time shortly after the last failed read; see unreadableFor.
	unreadableUntil atomic.Int64

	sessions map[*sessionPartition]struct{}
	sharers  int // number of sessions that currently fetch the partition
	// worker is the principal of the session that was attached last. Dead letters count toward its
	// quota.
	worker string

	// prevEpoch is the leader epoch whose end offset the coordinator has asked for. claimBackoff is
	// the latest delay between attempts to claim the partition.
	prevEpoch    batch.LeaderEpoch
	claimBackoff time.Duration

	// ledger is nil until the claim is granted.
	ledger            *ledger.Ledger
	settings          Settings
	token, stateEpoch share.Token
	bytes             int64 // ledger memory included in Dispatcher.bytes
	namesBytes        int64 // and in Dispatcher.namesBytes
	// recordBytes and batchBytes are the average sizes in the last read, or 0 before the first read.
	recordBytes, batchBytes int
	remote                  remoteWait

	// serial is the serial number of the last change collected from the ledger. durableSerial is that
	// of the last change that the coordinator has stored.
	serial, durableSerial uint64
	// Before writeFrom, the ledger's changes cause no write, unless a response waits for them.
	writeFrom time.Duration
	// starts counts the acquisitions that the coordinator has not checked against the group's limits.
	// refusedSerial is the last change whose acquisitions it has refused.
	starts        int
	refusedSerial uint64
	// requests counts the changes and token checks sent, and confirmed is its value at the last one
	// that was granted.
	requests, confirmed uint64
	// needsSnapshot makes the next change carry the full state, because the outcome of the previous
	// change is unknown.
	needsSnapshot bool
	// needsCheck means that the coordinator must be asked whether the fencing token is valid.
	needsCheck      bool
	checkedAt       time.Duration // time of the last request to the coordinator
	isPending       bool
	isInFlight      bool // part of the exchange in progress
	isDeadLettering bool
	// deadLettersStalled means that writes of dead letters still fail at the maximum backoff. They are
	// then retried only while a session uses the queue, or after a Visit.
	deadLettersStalled bool
	isVisited          bool // claim the partition even without sessions
	isScanning         bool
	isBehind           bool // the last read ahead has not reached the end of the log
	mayIndexNames      bool // the ledgers use less than namesBytesMax
	// The queue stays without sessions while commands are running, and until keptUntil.
	commands  int
	keptUntil time.Duration

	reportAt, fullLogAt time.Duration // earliest times of the next warnings

	timer   clock.Timer
	armedAt time.Duration // when the timer fires, or 0
	// dropErr is the reason why the queue was dropped, or nil. Dropping ends all acquisition locks.
	dropErr error
}

// wake makes the fetches that wait for this queue poll again.
func (q *queue) wake() {
	for p := range q.sessions {
		if p.isFetched {
			p.session.wake()
		}
	}
}

// targetSerial returns the value that q.durableSerial must reach for all changes so far to be
// durable.
func (q *queue) targetSerial() uint64 {
	if q.ledger.IsDirty() {
		return q.serial + 1
	}
	return q.serial
}

// attachLocked links p to the queue of its partition, creating the queue if needed. If the last
// claim failed, it returns that error once instead.
func (g *group) attachLocked(p *sessionPartition, at ledger.Moment) error {
	if err := p.claimErr; err != nil {
		p.claimErr = nil
		return err
	}
	q, err := g.queueLocked(p.partition, at)
	if err != nil {
		return err
	}
	if p.queue == nil {
		p.queue, q.sessions[p] = q, struct{}{}
		q.worker = p.session.principal
		q.needsCheck = q.needsCheck || !p.session.isBrief
		if p.isFetched {
			q.sharers++
		}
	}
	g.checkTokenLocked(q, at)
	return nil
}

// Visit starts the maintenance of a partition, even if no member fetches it. The maintenance writes
// dead letters, drops the records that retention has deleted, and releases the records acquired
// under a previous leader. Visit does not block and is cheap to repeat.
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
	q.isVisited, q.deadLettersStalled = true, false
	g.checkTokenLocked(q, at)
	g.reconcileLocked(q, at)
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
		partition: p, log: log, initialOffset: batch.NoOffset, prevEpoch: batch.NoLeaderEpoch,
		sessions: map[*sessionPartition]struct{}{}, needsCheck: true,
	}
	return g.mu.queues[p], nil
}

// checkTokenLocked schedules the claim of a new queue, or a check of the fencing token if one is
// due.
func (g *group) checkTokenLocked(q *queue, at ledger.Moment) {
	q.needsCheck = q.needsCheck || at.Running-q.checkedAt >= tokenCheckAfter
	if q.needsCheck &&
		!q.isInFlight {
		g.scheduleWriteLocked(q)
	}
}

// refreshLocked applies the current settings, expired locks and backoffs, and the log start offset
// to a queue. It drops the queue if the leader epoch has ended. It returns an error if the queue is
// dropped.
func (g *group) refreshLocked(q *queue, at ledger.Moment) error {
	if q.dropErr != nil {
		return q.dropErr
	}
	if err := q.log.Check(); err != nil {
		g.dropLocked(q, err)
		return err
	}
	if q.ledger == nil {
		return nil
	}
	q.settings = q.log.Settings(g.id)
	hasShrunk := q.saveMemory(g.d.bytes.Load(), g.d.namesBytes.Load())
	q.ledger.Configure(q.settings.Rules)
	q.ledger.ObserveEnd(func() batch.Offset { return q.log.End(false) })
	hasFreed := q.ledger.Tick(at)
	if q.ledger.Trim(q.log.Start(), at) || hasFreed || hasShrunk || q.needsScanner() {
		q.wake()
		g.reconcileLocked(q, at)
	}
	return q.dropErr
}

// saveMemory keeps the queue's index from stopping all groups, given the bytes that all ledgers
// use, and how many of those are for schedule IDs. It reports whether it has freed memory.
func (q *queue) saveMemory(used, names int64) bool {
	// A healthy group reads far ahead in search of free keys, and would take all memory that it can.
	if used-names >= ledgerBytesMax/2 && q.ledger.HoldsKeys() {
		q.settings.WaitingMax = min(q.settings.WaitingMax, ledger.WaitingMaxSmall)
	}
	q.mayIndexNames = used < namesBytesMax
	return used >= ledgerBytesMax && (q.ledger.ForgetNames() || q.ledger.ForgetFinishedRuns())
}

// reconcileLocked starts the work that follows from a change of the queue. It updates the metrics,
// schedules the write to the coordinator, starts the background goroutines and sets the timer. It
// drops the queue if it is no longer needed.
func (g *group) reconcileLocked(q *queue, at ledger.Moment) {
	if q.dropErr != nil {
		return
	}
	if l := q.ledger; l != nil {
		g.counts.add(l.TakeCounts())
		for _, e := range l.TakeExpired() {
			g.d.settled.add(q.stateEpoch, &Settlement{Lease: e.Lease, Offset: e.Offset, Type: expiry})
		}
		g.d.bytes.Add(l.Bytes() - q.bytes)
		g.d.namesBytes.Add(l.NamesBytes() - q.namesBytes)
		q.bytes, q.namesBytes = l.Bytes(), l.NamesBytes()
		g.reportLocked(q, at)
		if l.IsDirty() && at.Running < q.writeFrom {
			g.setTimerLocked(q, at, q.writeFrom-at.Running)
		} else if l.IsDirty() {
			g.scheduleWriteLocked(q)
		}
		if l.HasDead() && !q.isDeadLettering && (len(q.sessions) > 0 || !q.deadLettersStalled) {
			q.isDeadLettering = g.d.tasks.Go(func() { g.deadLetterLoop(q) })
		}
		if q.needsScanner() {
			q.isScanning = g.d.tasks.Go(func() { g.scanLoop(q) })
		}
		g.armLocked(q, at)
	}
	// A queue without sessions can be dropped once the coordinator has stored all its changes. It
	// waits for leases and the locks of departed members, which a new queue would start again, and
	// for the rate limits of keys and a search for duplicates, which it would forget.
	hasWork := q.isVisited
	if q.ledger != nil {
		hasWork = q.durableSerial < q.targetSerial() || q.isDeadLettering ||
			q.ledger.HasRecentStarts() || q.isScanning && q.settings.IsUnique ||
			q.ledger.AcquiredBy(ledger.Departed)+q.ledger.Leased() > 0
	}
	switch {
	case len(q.sessions) > 0 || hasWork || q.commands > 0:
	case q.ledger != nil && at.Running < q.keptUntil:
		g.setTimerLocked(q, at, q.keptUntil-at.Running)
	default:
		g.dropLocked(q, ErrFenced)
	}
}

// needsScanner reports whether scanLoop has to be started.
func (q *queue) needsScanner() bool {
	if q.isScanning || len(q.sessions)+q.commands == 0 {
		return false
	}
	_, needsNames := q.planNamesLocked()
	return q.ledger.NeedsScan() || q.isBehind || needsNames
}

// scheduleWriteLocked adds q to the queues that the writer goroutine sends to the coordinator.
func (g *group) scheduleWriteLocked(q *queue) {
	if !q.isPending {
		q.isPending, g.mu.pending = true, append(g.mu.pending, q)
	}
}

// armLocked sets the queue's timer for the next lock expiry or end of a retry backoff.
func (g *group) armLocked(q *queue, at ledger.Moment) {
	if wait, ok := q.ledger.NextTick(at); ok {
		g.setTimerLocked(q, at, min(max(wait, 1), time.Hour))
	}
}

// setTimerLocked refreshes the queue after wait, or retries its claim then if it has no ledger. A
// timer that is already set to fire earlier stays unchanged.
func (g *group) setTimerLocked(q *queue, at ledger.Moment, wait time.Duration) {
	if q.armedAt != 0 && q.armedAt <= at.Running+wait {
		return
	}
	q.armedAt = at.Running + wait
	if q.timer != nil {
		q.timer.Reset(wait)
		return
	}
	q.timer = g.d.o.Clock.AfterFunc(wait, func() {
		g.mu.Lock()
		defer g.unlock()
		at := g.d.now()
		q.armedAt = 0
		// An error needs no handling here: dropping the queue has woken its fetches.
		if g.refreshLocked(q, at) == nil && q.ledger == nil && !q.isInFlight {
			g.scheduleWriteLocked(q)
		}
		g.reconcileLocked(q, at)
	})
}

// dropLocked removes a queue from the group. Its sessions try to open a new queue on their next
// fetch.
func (g *group) dropLocked(q *queue, reason error) {
	if q.dropErr != nil {
		return
	}
	q.dropErr = reason
	q.wake()
	for p := range q.sessions {
		p.queue = nil
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	g.flushReportLocked(q)
	g.d.bytes.Add(-q.bytes)
	g.d.namesBytes.Add(-q.namesBytes)
	delete(g.mu.queues, q.partition)
	g.notifyWaitersLocked()
}

func (g *group) notifyWaitersLocked() {
	close(g.mu.writeDone)
	g.mu.writeDone = make(chan struct{})
}
