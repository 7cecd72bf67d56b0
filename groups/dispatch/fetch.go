package dispatch

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file finds, reads and locks the records for a ShareFetch. A queue is the state of one
// partition for one share group, and its ledger is the in-memory table of unfinished records. The
// ledger is nil until the stored state has arrived from the group coordinator. A ledger.Moment is
// one reading of the clock, and its field Running is monotonic time.

// readsMax limits the log reads per partition and response. Many reads may be needed, because each
// redelivered record can be in a different batch.
const readsMax = 256

// tagsSlack is how many more new records than a fetch can take are decoded for their keys, in case
// some of them are blocked.
const tagsSlack = 1024

// readSlack adds 1/readSlack of a batch to the size of a read, in case the batches are larger than
// those of the previous read.
const readSlack = 16

// A batch of at least largeBatchBytes is not read for just a few of its records if the member has
// received records within largeBatchWait. The member is then about to acknowledge those records,
// which frees enough locks to make the read worthwhile.
const largeBatchBytes, largeBatchWait = 64 << 10, 20 * time.Millisecond

// prefetchWaitMin and prefetchWaitMax bound PollResult.Timeout.
const prefetchWaitMin, prefetchWaitMax = time.Millisecond, 500 * time.Millisecond

// pausedWait is PollResult.Timeout in a paused group. Nothing wakes a fetch when the pause ends.
const pausedWait = 500 * time.Millisecond

// Limits holds the record and byte limits of a fetch.
type Limits struct {
	Records int
	// IsExact makes Records a strict limit. Otherwise the fetch may exceed it to complete a batch.
	IsExact bool
	// MinBytes is the amount of data that the fetch waits for. MaxBytes limits the total size of the
	// batches, except that the first batch is always returned.
	MinBytes, MaxBytes int

	polls int // LeaseRequest.Polls
}

func (c *Call) demand(l Limits) ledger.Demand {
	return ledger.Demand{
		Owner: c.session.owner, Records: l.Records, IsExact: l.IsExact || c.isExact,
		NoNew: c.g.d.atMemoryLimit(), Polls: l.polls, IsIndependent: c.isIndependent(l),
	}
}

// isIndependent reports whether each record of the response succeeds or fails by itself. Only the
// workers of the chronos command open a session with a lease, and they run each job separately.
func (c *Call) isIndependent(l Limits) bool {
	if c.session.isBrief {
		return l.polls >= l.Records
	}
	return c.session.owner.IsLease()
}

// available returns the records that the member could acquire from q below end. It sets the fields
// of demand that depend on the queue: the number of members that share its record locks, and the
// number of free locks that justifies a read (see largeBatchBytes). The caller holds group.mu.
func (c *Call) available(
	q *queue, demand *ledger.Demand, end batch.Offset, at ledger.Moment,
) ledger.Availability {
	if c.g.isSuspended(q) {
		return ledger.Availability{}
	}
	demand.Sharers, demand.MinCredit = q.sharers, 0
	hasRecentRecords := demand.HasSome || at.Running-c.session.sentAt < largeBatchWait
	if hasRecentRecords && !demand.IsExact && q.batchBytes >= largeBatchBytes {
		demand.MinCredit = q.batchBytes / q.recordBytes
	}
	if q.isScanning && q.ledger.TakesTurns() {
		end = min(end, q.ledger.Next()) // scanLoop reads the later records, and wakes the fetch.
	}
	if q.remote.isActive {
		return q.availableLocally(*demand, end)
	}
	return q.ledger.Available(demand, end)
}

// isSuspended reports whether q must deliver nothing. The caller holds group.mu.
func (g *group) isSuspended(q *queue) bool {
	return q.settings.IsPaused || g.d.isQuiesced(q.partition)
}

// PollResult tells the caller of Poll whether to acquire records, wait or respond.
type PollResult struct {
	// HasSome means that Acquire would find at least one record (unlike ledger.Demand.HasSome, which
	// is about records already acquired). HasEnough means that the caller should not wait for more.
	HasSome, HasEnough bool
	// IsUrgent means that the caller must respond now, with whatever records are available.
	IsUrgent bool
	// Timeout, if not 0, limits how long the call may wait. It is set when the member still holds
	// records, which means that this fetch is a prefetch. The client sends its acknowledgements only
	// after the response, and the fetch may need exactly those acknowledgements to free locks. The
	// timeout is therefore short, and grows with the time since the last delivery. It is also set
	// while the group is paused, while another topic has priority, early in a download, while
	// brokers contend for the member (reservation.go), and after Progress.HasBacklog.
	Timeout time.Duration
	// Woken is signaled when another Poll may find more records.
	Woken <-chan struct{}

	isLoading bool // the state of a partition or a download is about to arrive
	// verdicts, if not nil, is closed at the first verdicts on a new reservation.
	verdicts <-chan struct{}
}

func (r *PollResult) limitWait(d time.Duration) { r.Timeout = min(cmp.Or(r.Timeout, d), d) }

// Poll checks all partitions of the session for available records. It does not read the logs. If it
// has to ask for a reservation, it waits for the first verdicts, for at most verdictsWaitMax. A
// fetch that must respond at once could otherwise never get a final attempt.
func (c *Call) Poll(l Limits) PollResult {
	found := c.poll(l)
	if found.verdicts != nil {
		c.g.d.awaitWake(c.g.d.ctx, found.verdicts, verdictsWaitMax)
		found = c.poll(l)
	}
	c.hasPolled = true
	return found
}

func (c *Call) poll(l Limits) (found PollResult) {
	g, s := c.g, c.session
	g.mu.Lock()
	defer g.unlock()
	if c.watcher == nil {
		c.watcher, c.watched = progress.NewWatcher(), map[Log]struct{}{}
		c.isCommitted = g.d.o.Host.Settings(g.id).ReadsCommitted
		if c.isCommitted {
			c.watcher = progress.NewCommittedWatcher()
		}
		s.wake()
		s.parked, s.awaitsNextFetch = c.watcher, false
	}
	// Respond at once if the session has ended or a later request has superseded this one.
	c.isUrgent = c.isUrgent || s.isEnded || s.parked != c.watcher
	if s.isEnded {
		return PollResult{IsUrgent: true}
	}
	c.policy = g.d.o.Host.Policy(g.id)
	isThrottled, all, hasFinal := c.policy.IsActive(), candidates{}, false
	demand, at, bytes, records := c.demand(l), g.d.now(), 0, 0
	for _, p := range s.order {
		if p.holds() {
			found.limitWait(min(max((at.Running-s.sentAt)/2, prefetchWaitMin), prefetchWaitMax))
			all.held += p.queue.ledger.AcquiredBy(s.owner)
		}
		q := c.loadedQueueLocked(p, at)
		if q == nil {
			found.isLoading = found.isLoading || p.isFetched
			continue
		}
		found.isLoading = found.isLoading || q.isScanning && q.ledger.TakesTurns()
		if left := q.remote.readyUntil - at.Running; q.remote.isActive && left > 0 {
			found.isLoading = true
			found.limitWait(left)
		}
		if q.settings.IsPaused {
			found.limitWait(pausedWait)
		}
		end := q.log.End(q.settings.ReadsCommitted)
		// Respond at once if the isolation level has changed, because the watcher uses the old level.
		c.isUrgent = c.isUrgent || q.settings.ReadsCommitted != c.isCommitted
		available := c.available(q, &demand, end, at)
		bytes, records = bytes+available.Records*q.recordBytes, records+available.Records
		if available.Records > 0 {
			found.HasSome, hasFinal = true, hasFinal || available.IsFinal
			found.HasEnough = found.HasEnough || available.AtLimit || q.recordBytes == 0
		}
		if isThrottled && g.hasReadyLocked(q, &demand, at) {
			all.add(q, available.Records)
		}
		if (!found.HasEnough || isThrottled) && !c.isUrgent {
			c.watch(q.log, max(end, available.Next), available.CanAcquireNew)
		}
	}
	found.HasEnough = found.HasEnough || found.HasSome && (bytes >= l.MinBytes || records >= l.Records)
	s.isHeldBack = false
	if isThrottled {
		c.throttleLocked(&found, &all, l.Records, at)
	}
	c.reserveLocked(&found, hasFinal, at)
	if at.Running < s.hurriesUntil {
		found.limitWait(hurriedWait)
	}
	found.IsUrgent, found.Woken = c.isUrgent, c.watcher.C()
	return found
}

// loadedQueueLocked returns the queue from which the call may fetch p, or nil if there is none yet.
// It adds an error to the call's outcomes.
func (c *Call) loadedQueueLocked(p *sessionPartition, at ledger.Moment) *queue {
	if !p.isFetched {
		return nil
	}
	err := c.authorize(p.partition)
	if err == nil {
		err = c.g.attachLocked(p, at)
	}
	if err != nil {
		c.outcome(p.partition).Err, c.isUrgent = err, true
	}
	if err != nil || p.queue.ledger == nil {
		return nil
	}
	return p.queue
}

// watch wakes the call when the leader epoch ends. If canAcquireNew is set, it also wakes the call
// when the readable end of the log exceeds the given offset.
func (c *Call) watch(log Log, above batch.Offset, canAcquireNew bool) {
	if !canAcquireNew {
		above = math.MaxInt64
	}
	c.watched[log] = struct{}{}
	log.Watch(c.watcher, above)
}

// Grow returns a buffer with the content of p and room for n more bytes.
type Grow func(p []byte, n int) []byte

// Acquire reads records into an empty buffer, locks them for the member and returns the buffer. If
// the buffer is still empty, other members acquired the records first and the caller may poll
// again.
func (c *Call) Acquire(buffer []byte, grow Grow, l Limits) []byte {
	c.g.mu.Lock()
	s := c.session
	s.rotation = (s.rotation + 1) % max(len(s.order), 1)
	partitions := slices.Concat(s.order[s.rotation:], s.order[:s.rotation])
	queues := make([]*queue, 0, len(partitions))
	for _, p := range partitions {
		if p.isFetched && p.queue != nil && p.queue.ledger != nil {
			queues = append(queues, p.queue)
		}
	}
	c.g.unlock()
	a := acquisition{c: c, demand: c.demand(l), buffer: buffer, grow: grow, maxBytes: l.MaxBytes}
	for _, q := range queues {
		if a.demand.Records > 0 && (len(a.buffer) < a.maxBytes || len(a.buffer) == 0) &&
			c.authorize(q.partition) == nil {
			a.acquireFrom(q)
		}
	}
	c.isOnePerPoll = a.demand.IsOnePerPoll || a.demand.IsIndependent
	c.hasSuspect = a.demand.HasSuspect
	return a.buffer
}

// acquisition holds the state of one call of Acquire.
type acquisition struct {
	c        *Call
	demand   ledger.Demand
	buffer   []byte
	grow     Grow
	maxBytes int
}

// acquireFrom acquires records from one queue. Each iteration plans a read under group.mu, reads
// the log without that mutex, and then locks the records that are still available.
func (a *acquisition) acquireFrom(q *queue) {
	q.readMu.Lock()
	defer q.readMu.Unlock()
	start := len(a.buffer)
	var acquired []ledger.Range
	var change changeRef
	var firstSerial uint64
	hasNames := false
	a.deal(q)
	for range readsMax {
		r, ok := a.plan(q)
		if !ok {
			break
		}
		before := len(a.buffer)
		offer, err := a.read(q, r)
		if err != nil && r.from < q.log.Start() {
			continue // Retention deleted the records after the read was planned.
		}
		if remote := asRemote(err); remote != nil {
			a.c.g.deferRemote(q, remote)
			continue
		}
		if err != nil && len(acquired) == 0 { // Otherwise the next fetch reports the error.
			a.fail(q, err)
		}
		if err != nil || len(a.buffer) > a.maxBytes && before > 0 {
			a.buffer = a.buffer[:before]
			break
		}
		got, serial := a.lock(q, offer, len(a.buffer)-before)
		a.buffer = keepAcquired(a.buffer, before, got)
		if len(got) > 0 {
			acquired, change = append(acquired, got...), changeRef{q, serial}
			firstSerial = cmp.Or(firstSerial, serial)
			hasNames = hasNames || slices.ContainsFunc(offer.Runs,
				func(r ledger.Run) bool { return !r.IsAnonymous })
			a.demand.From = batchEnd(a.buffer[before:])
		}
	}
	a.demand.From = 0
	if len(acquired) > 0 {
		o := a.c.outcome(q.partition)
		o.Acquired, o.From, o.To, o.acquired, o.Err = acquired, start, len(a.buffer), change, nil
		o.firstSerial = firstSerial
		if hasNames {
			o.leadership = q.log.Confirm()
		}
		q.log.Acquired(a.c.g.id, acquired[len(acquired)-1].Last)
	}
}

// fail reports a failed read to the member.
func (a *acquisition) fail(q *queue, err error) {
	a.c.outcome(q.partition).Err, a.c.isUrgent = err, true
	q.unreadableUntil.Store(int64(a.c.g.d.now().Running + unreadableFor))
}

// readPlan describes one log read.
type readPlan struct {
	from, end          batch.Offset
	bytes, bufferBytes int
	readsCommitted     bool // the isolation level is read_committed
	inspection         ledger.Inspection
	// Keys and schedule IDs are needed from tagsFrom on, and up to tagsEnd unless that is 0.
	tagsFrom, tagsEnd batch.Offset
	// cutoffs, if set, is called for each record with a schedule ID. See withCutoffs.
	cutoffs    func(offset batch.Offset, id []byte) (entry.Cutoffs, error)
	replay     Replay
	isAhead    bool // see planAheadLocked
	isForNames bool // see planNamesLocked
	isScan     bool // see scanner
}

// plan returns the next read of q, or false if there is nothing more to read.
func (a *acquisition) plan(q *queue) (r readPlan, ok bool) {
	g := a.c.g
	g.mu.Lock()
	defer g.unlock()
	left, at := a.maxBytes-len(a.buffer), g.d.now()
	if g.refreshLocked(q, at) != nil || !a.c.session.fetches(q) ||
		!g.mayAcquireLocked(a.c.session, &a.demand) || len(a.buffer) > 0 && left < q.batchBytes {
		return r, false
	}
	r.readsCommitted, r.inspection = q.settings.ReadsCommitted, q.ledger.Inspection()
	r.end = q.log.End(r.readsCommitted)
	a.c.permitLocked(q, &a.demand, at)
	available := a.c.available(q, &a.demand, r.end, at)
	// The log reads as many bytes as requested, even if they end in a partial batch, so request whole
	// batches. A request for one byte reads exactly one batch.
	r.from, r.bytes = available.From, 1
	r.tagsFrom, r.tagsEnd = available.Next, available.Next+batch.Offset(available.Records+tagsSlack)
	if r.inspection.Lanes {
		r.tagsFrom, r.tagsEnd = math.MaxInt64, 0 // The ledger knows the keys of the dealt records.
	} else if r.inspection.Unique && q.ledger.NeedsScan() {
		r.tagsFrom = 0 // A retry may finish before the scan has found its schedule ID.
	}
	if batches := min(left, available.Contiguous*q.recordBytes) / max(q.batchBytes, 1); batches > 1 {
		r.bytes = min(left, batches*q.batchBytes+q.batchBytes/readSlack)
	}
	r.bufferBytes = max(r.bytes, q.batchBytes+q.batchBytes/readSlack)
	return r, available.Records > 0 && !available.NeedsDeal && r.from >= a.demand.From
}

// read appends batches to the buffer. It returns the offsets of their deliverable records, from
// which the ledger then picks the records to lock.
func (a *acquisition) read(q *queue, r readPlan) (o ledger.Offer, err error) {
	before := len(a.buffer)
	a.buffer = a.grow(a.buffer, r.bufferBytes)
	var aborted []Aborted
	a.buffer, aborted, err = q.log.ReadFor(a.c.g.id, a.buffer, r.from, r.bytes, r.readsCommitted)
	if err != nil {
		a.buffer = a.buffer[:before]
		return o, err
	}
	if o, err = offerOf(a.buffer[before:], q.withCutoffs(r), aborted, a.c.g.id); err != nil {
		a.buffer = a.buffer[:before]
	}
	return o, err
}

// lock acquires records of o for the member. It returns them with the serial number of the write to
// the group coordinator that will make the acquisition durable. bytes is the size of the read, from
// which lock updates the queue's size estimates.
func (a *acquisition) lock(
	q *queue, o ledger.Offer, bytes int,
) (got []ledger.Range, serial uint64) {
	g := a.c.g
	g.mu.Lock()
	defer g.unlock()
	if !a.c.session.fetches(q) || g.isSuspended(q) || !g.mayAcquireLocked(a.c.session, &a.demand) {
		return nil, 0
	}
	if !q.remote.isActive {
		q.remote.readyUntil = 0
	}
	records, batches := 0, 0
	for _, run := range o.Runs {
		records += int(run.Last-run.First) + 1
		if run.EndsBatch {
			batches++
		}
	}
	if records > 0 {
		q.recordBytes, q.batchBytes = bytes/records+1, bytes/batches
	}
	at := g.d.now()
	a.c.permitLocked(q, &a.demand, at)
	if got = q.ledger.Acquire(nil, &a.demand, o, at); len(got) > 0 {
		a.c.startedLocked(q, recordsIn(got), at)
		a.c.session.hasFinalAttempt = a.demand.IsOnePerPoll
		a.c.session.noteAcquisition()
	} else {
		// Even without an acquisition, the ledger may have skipped offsets, which must be stored.
		g.reconcileLocked(q, at)
	}
	return got, q.targetSerial()
}
