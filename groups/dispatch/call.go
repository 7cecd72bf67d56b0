package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file begins and finishes a share request. A queue is the state of one partition for one
// share group, and its ledger is the in-memory table of unfinished records. A change is an update
// of the ledger's durable copy, which the group coordinator stores.

const (
	// storeWaitMax is how long a response waits for the coordinator to store its changes. It is longer
	// than a leader election, and shorter than the five seconds that franz-go allows beyond a fetch's
	// maximum wait.
	storeWaitMax = 4 * time.Second
	// groupIDBytesMax is the longest group ID that a coordinator can store.
	groupIDBytesMax = 32767
)

// Request is a ShareFetch or a ShareAcknowledge.
type Request struct {
	Group, Member string
	Epoch         int32 // share session epoch
	// Principal owns the session that the request opens. No other principal can use that session.
	Principal string
	// Authorize returns an error if the client may not read a partition. It is called again whenever
	// the request looks for records, and must not block. nil allows all partitions.
	Authorize func(share.Partition) error
	// Connection identifies the client connection, and is cancelled when the connection closes.
	Connection context.Context
	// Lease, if not 0, owns the locks of the session that the request opens. The member keeps them
	// through a change of leader by opening a session with the same lease there, which a
	// ShareAcknowledge can do too.
	Lease ledger.Owner
	// IsFetch is true for a ShareFetch, which adds Partitions to the session and removes Forgotten.
	IsFetch bool
	// MayRenew allows acknowledgements that renew a lock.
	MayRenew   bool
	Partitions []RequestPartition // without duplicates
	Forgotten  []share.Partition
}

// RequestPartition is one partition of a request, with its acknowledgements.
type RequestPartition struct {
	Partition share.Partition
	Acks      []ledger.Ack
}

func (r *Request) check() error {
	hasAcks := slices.ContainsFunc(r.Partitions, func(n RequestPartition) bool {
		return len(n.Acks) > 0
	})
	switch {
	case r.Group == "" || len(r.Group) > groupIDBytesMax:
		return fmt.Errorf("%w: the group ID has %d bytes; want 1 to %d", ErrInvalidRequest,
			len(r.Group), groupIDBytesMax)
	case r.Member == "" || len(r.Member) > share.MemberIDBytesMax:
		return fmt.Errorf("%w: the member ID has %d bytes; want 1 to %d", ErrInvalidRequest,
			len(r.Member), share.MemberIDBytesMax)
	case r.Lease != 0 && !r.Lease.IsLease():
		return fmt.Errorf("%w: %d is not the ID of a lease", ErrInvalidRequest, r.Lease)
	case r.IsFetch && r.Epoch == OpenEpoch && hasAcks:
		return fmt.Errorf("%w: a fetch that opens a session must not contain acknowledgements",
			ErrInvalidRequest)
	}
	return nil
}

// Outcome is the result of a call for one partition.
type Outcome struct {
	Partition share.Partition
	// AckErr is nil if the acknowledgements are durable or there were none. Err is the fetch error.
	AckErr, Err error
	// Acquired lists the records that the call locked for the member. Their batches are at [From:To]
	// in the buffer that Acquire returned, and may contain other records too.
	Acquired []ledger.Range
	From, To int

	// acked and acquired identify the changes that must be durable before the response may confirm the
	// acknowledgements and deliver the records, respectively.
	acked, acquired changeRef
	// firstSerial is the first change that may contain acquisitions of the call.
	firstSerial uint64
	// leadership, if not nil, must be confirmed before the response may deliver the records.
	leadership Confirmation
}

// changeRef identifies a change of a queue, so that a caller can wait until it is durable.
type changeRef struct {
	queue  *queue // nil if there is no change
	serial uint64
}

func (r changeRef) isPending() bool {
	return r.queue != nil && r.queue.durableSerial < r.serial && r.queue.dropErr == nil
}

// Call is a ShareFetch or ShareAcknowledge request in progress. Dispatcher.Begin creates it. For a
// fetch, the caller calls Poll until records are available, and then Acquire. These steps change
// only the state in memory; Finish waits until the changes are durable and returns the results.
//
// Finish must be called after any Poll or Acquire. A Call is not safe for concurrent use.
type Call struct {
	// Lock is the acquisition lock timeout of the delivered records.
	Lock time.Duration

	timeLimit          time.Duration // Settings.TimeLimit
	isQueue            bool          // Settings.IsQueue
	hasSuspect         bool          // Leased.IsSuspect, after Acquire
	g                  *group
	session            *session
	authorize          func(share.Partition) error
	outcomes           []Outcome
	index              map[share.Partition]int // index into outcomes
	isFetch, isClosing bool
	isRenewal          bool
	isExact            bool // Settings.IsExact
	isOnePerPoll       bool // Leased.IsOnePerPoll, after Acquire
	// isUrgent means that the call must respond without waiting for records, for example because it
	// has an error or the result of an acknowledgement to report.
	isUrgent bool
	// waitsBriefly means that a reservation has limited the wait, which only the first Poll can do.
	hasPolled, waitsBriefly bool
	watcher                 *progress.Watcher
	watched                 map[Log]struct{}
	// isCommitted is true if watcher follows the last stable offset instead of the high watermark.
	isCommitted bool

	// The last Poll has set policy. If that is active, the call may acquire allowance records in
	// total, and shares of them in each topic.
	policy    flow.Policy
	allowance int
	shares    map[flow.TopicID]int
	hasAsked  bool // the call has caused a report of its demand
}

// Begin finds or opens the request's session and applies the acknowledgements in memory. It does
// not block. An error applies to the whole request.
func (d *Dispatcher) Begin(r *Request) (*Call, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	c := d.newCall(r)
	c.g = d.lock(r.Group)
	if c.g == nil {
		return nil, fmt.Errorf("%w: the server is shutting down", ErrNoSession)
	}
	g, at := c.g, d.now()
	defer g.unlock()
	var err error
	c.session, err = g.sessionForLocked(r)
	if err != nil {
		return nil, err
	}
	c.session.lastRequestAt = at.Running
	if r.IsFetch && !c.isClosing {
		if err := g.addLocked(c.session, r); err != nil {
			return nil, err
		}
	}
	for i := range r.Partitions {
		o, acks := c.outcome(r.Partitions[i].Partition), r.Partitions[i].Acks
		if err := c.authorize(o.Partition); err != nil {
			c.deny(o, err, len(acks) > 0)
		} else if len(acks) > 0 {
			c.isUrgent = true
			o.AckErr = ledger.CheckAcks(acks, r.MayRenew)
			if o.AckErr == nil {
				o.acked, o.AckErr = c.acknowledgeLocked(o.Partition, acks, at)
			}
		}
		if o.AckErr != nil {
			c.session.partitions[o.Partition].stopKeeping(acks...)
		}
	}
	if c.isClosing {
		g.endLocked(c.session, true)
	} else {
		g.forgetLocked(c.session, r.Forgotten, at)
	}
	return c, nil
}

func (d *Dispatcher) newCall(r *Request) *Call {
	settings := d.o.Host.Settings(r.Group)
	c := &Call{
		Lock: settings.Lock, index: map[share.Partition]int{}, isFetch: r.IsFetch,
		isClosing: r.Epoch == CloseEpoch, authorize: r.Authorize, isExact: settings.IsExact,
		isRenewal: r.MayRenew, timeLimit: settings.TimeLimit, isQueue: settings.IsQueue,
	}
	if c.authorize == nil {
		c.authorize = func(share.Partition) error { return nil }
	}
	return c
}

// deny reports that the client may not read a partition of its request. The partition stays in the
// session, so that fetching resumes if the client is granted access.
func (c *Call) deny(o *Outcome, err error, hasAcks bool) {
	c.isUrgent = true
	if c.isFetch && !c.isClosing {
		o.Err = err
	}
	if hasAcks || !c.isFetch {
		o.AckErr = err
	}
}

// outcome returns the Outcome of p, creating it if needed. The pointer is valid until the next call
// of outcome.
func (c *Call) outcome(p share.Partition) *Outcome {
	i, ok := c.index[p]
	if !ok {
		i = len(c.outcomes)
		c.index[p], c.outcomes = i, append(c.outcomes, Outcome{Partition: p})
	}
	return &c.outcomes[i]
}

func (c *Call) acknowledgeLocked(
	p share.Partition, acks []ledger.Ack, at ledger.Moment,
) (changeRef, error) {
	g := c.g
	if err := c.adoptLocked(p, at); err != nil {
		return changeRef{}, err
	}
	q := g.mu.queues[p]
	if q == nil || g.refreshLocked(q, at) != nil || q.ledger == nil {
		_, err := g.d.o.Host.Open(p)
		return changeRef{}, cmp.Or(err,
			fmt.Errorf("%w: this broker has no acquired records in the partition", ledger.ErrNotHeld))
	}
	// heldFor stays negative if the acknowledgements neither finish nor renew a record.
	s, heldFor, hasFinished := c.session, time.Duration(-1), false
	if err := q.ledger.Acknowledge(s.owner, acks, c.isClosing, at, func(d time.Duration, n int) {
		if heldFor = max(heldFor, d); n > 0 {
			g.d.ackLatency.add(d, n)
			hasFinished = true
		}
	}); err != nil {
		q.wake() // The acknowledgements of other records may have been applied.
		g.reconcileLocked(q, at)
		return changeRef{}, fmt.Errorf("share group %q: %w", g.id, err)
	}
	if own := s.partitions[p]; own != nil && heldFor >= 0 {
		own.hasAcked, s.lastAcked = own.hasAcked || hasFinished, own
		g.progressLocked(s, heldFor, c.Lock, at)
	}
	r := changeRef{q, q.targetSerial()}
	q.wake()
	if !c.isFetch {
		// A fetch leaves the write to Finish, so that its acknowledgements and acquisitions share one
		// write.
		g.reconcileLocked(q, at)
	}
	return r, nil
}

// Finish waits until the call's changes are durable and returns the result for each partition.
// Acquisitions that are not stored in time, or that exceed the group's limits, are rolled back
// without an error, and the member simply fetches again. The returned error is ctx.Err().
func (c *Call) Finish(ctx context.Context) ([]Outcome, error) {
	for log := range c.watched {
		log.Unwatch(c.watcher)
	}
	g := c.g
	g.mu.Lock()
	defer g.unlock()
	if c.session.parked == c.watcher {
		c.session.parked = nil
	}
	at := g.d.now()
	for i := range c.outcomes {
		for _, q := range []*queue{c.outcomes[i].acked.queue, c.outcomes[i].acquired.queue} {
			if q != nil {
				q.writeFrom = 0
				g.reconcileLocked(q, at)
			}
		}
	}
	g.awaitLocked(ctx, func() bool {
		return !slices.ContainsFunc(c.outcomes, func(o Outcome) bool {
			return o.acked.isPending() || o.acquired.isPending()
		})
	})
	c.awaitLeadershipLocked(ctx, at.Running+storeWaitMax)
	at = g.d.now()
	for i := range c.outcomes {
		c.finishOutcomeLocked(&c.outcomes[i], ctx.Err() == nil, at)
	}
	c.session.noteFinish()
	return c.outcomes, ctx.Err()
}

// awaitLeadershipLocked waits for the outcomes' confirmations until a monotonic time. It releases
// group.mu meanwhile.
func (c *Call) awaitLeadershipLocked(ctx context.Context, until time.Duration) {
	for i := range c.outcomes {
		if l := c.outcomes[i].leadership; l != nil && !task.IsClosed(l.Done()) {
			c.g.unlock()
			c.g.d.awaitWake(ctx, l.Done(), max(until-c.g.d.now().Running, 0))
			c.g.mu.Lock()
		}
	}
}

// awaitLocked waits until cond returns true, ctx ends or storeWaitMax has passed. It releases g.mu
// while it waits, and holds g.mu when it calls cond.
func (g *group) awaitLocked(ctx context.Context, cond func() bool) {
	if cond() {
		return
	}
	timer := g.d.o.Clock.NewTimer(storeWaitMax)
	defer timer.Stop()
	for timedOut := false; !timedOut && !cond(); g.mu.Lock() {
		writeDone := g.mu.writeDone
		g.unlock()
		select {
		case <-writeDone:
		case <-timer.C():
			timedOut = true
		case <-ctx.Done():
			timedOut = true
		}
	}
}

// finishOutcomeLocked completes the result for one partition. It starts the lock timeouts of the
// acquired records if the response can deliver them, and otherwise rolls the acquisition back.
func (c *Call) finishOutcomeLocked(o *Outcome, canRespond bool, at ledger.Moment) {
	if q := o.acked.queue; q != nil && q.durableSerial < o.acked.serial {
		o.AckErr = cmp.Or(q.dropErr, fmt.Errorf("%w after %v", ErrNotStored, storeWaitMax))
		if q.dropErr != nil && c.session.owner.IsLease() && !c.isRenewal {
			// The member sends an acknowledgement to the next leader, and must know that it may be stored.
			o.AckErr = fmt.Errorf("%w, because the leader has changed", ErrNotStored)
		}
	}
	q := o.acquired.queue
	if q == nil {
		return
	}
	isDurable := q.durableSerial >= o.acquired.serial
	isAdmitted := q.refusedSerial < o.firstSerial &&
		(o.leadership == nil || task.IsClosed(o.leadership.Done()) && o.leadership.IsConfirmed())
	if c.g.refreshLocked(q, at) == nil && isDurable && isAdmitted && canRespond && !c.session.isEnded {
		q.ledger.Send(c.session.owner, o.Acquired, at)
		c.session.sentAt = at.Running
		c.g.armKeeperLocked(c.session, &q.settings)
		q.log.Served(o.To-o.From, recordsIn(o.Acquired))
	} else {
		q.ledger.Rollback(c.session.owner, o.Acquired)
		q.wake()
		o.Acquired, o.To = nil, o.From
	}
	c.g.reconcileLocked(q, at)
}

func recordsIn(ranges []ledger.Range) (n int) {
	for _, r := range ranges {
		n += int(r.Last-r.First) + 1
	}
	return n
}
