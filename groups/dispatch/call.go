package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// storeWaitMax is how long an answer waits for the coordinator: longer than an election takes,
	// and less than the five seconds that franz-go waits beyond a fetch's own time.
	storeWaitMax = 4 * time.Second
	// groupIDBytesMax is what a coordinator can store.
	groupIDBytesMax = 32767
)

// Request is a ShareFetch or a ShareAcknowledge.
type Request struct {
	Group, Member string
	Epoch         int32 // of the session
	// Connection is the same for all requests of one, and ends with it.
	Connection context.Context
	// IsFetch says that Partitions are added to the session, and Forgotten taken out of it.
	IsFetch    bool
	MayRenew   bool
	Partitions []Named // each once
	Forgotten  []share.Partition
}

// Named is a partition of a request.
type Named struct {
	Partition share.Partition
	Acks      []ledger.Ack
}

func (r *Request) check() error {
	hasAcks := slices.ContainsFunc(r.Partitions, func(n Named) bool { return len(n.Acks) > 0 })
	switch {
	case r.Group == "" || len(r.Group) > groupIDBytesMax:
		return fmt.Errorf("%w: the group id has %d bytes; want 1 to %d", ErrInvalidRequest,
			len(r.Group), groupIDBytesMax)
	case r.Member == "" || len(r.Member) > share.MemberIDBytesMax:
		return fmt.Errorf("%w: the member id has %d bytes; want 1 to %d", ErrInvalidRequest,
			len(r.Member), share.MemberIDBytesMax)
	case r.IsFetch && r.Epoch == OpenEpoch && hasAcks:
		return fmt.Errorf("%w: one that opens a session acknowledges nothing", ErrInvalidRequest)
	}
	return nil
}

// Outcome is what a call has come to in one partition.
type Outcome struct {
	Partition share.Partition
	// AckErr is nil if the acknowledgements are durable, or there were none; Err is of the fetch.
	AckErr, Err error
	// Acquired are the records that the member holds now. Their batches lie from From to To in the
	// buffer that Take has returned, perhaps with others.
	Acquired []ledger.Range
	From, To int

	// acked and taken are what has to be durable before either is answered.
	acked, taken receipt
}

// receipt is a change of a queue that is waited for.
type receipt struct {
	queue  *queue // nil: there is none
	serial uint64
}

func (r receipt) isOpen() bool {
	return r.queue != nil && r.queue.durable < r.serial && r.queue.dropped == nil
}

// Call is one request in work. One goroutine uses it at a time. After Poll or Take, Finish has to
// be called.
type Call struct {
	// Lock is for how long the member has what it gets.
	Lock time.Duration

	g                  *group
	session            *session
	outcomes           []Outcome
	index              map[share.Partition]int // of outcomes
	isFetch, isClosing bool
	// isUrgent says that there is something to tell, so that records are not waited for.
	isUrgent bool
	watcher  *progress.Watcher
	watched  map[Log]struct{}
	// isCommitted says which end of the partitions the watcher is for.
	isCommitted bool
}

// Begin enters the session and takes the acknowledgements. It does not wait. An error refuses the
// whole request.
func (d *Dispatcher) Begin(r *Request) (*Call, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	c := &Call{
		Lock: d.o.Host.Settings(r.Group).Lock, index: map[share.Partition]int{}, isFetch: r.IsFetch,
		isClosing: r.Epoch == CloseEpoch,
	}
	if c.g = d.lock(r.Group); c.g == nil {
		return nil, fmt.Errorf("%w: the server stops", ErrNoSession)
	}
	g, at := c.g, d.now()
	defer g.unlock()
	var err error
	if c.session, err = g.enterLocked(r); err != nil {
		return nil, err
	}
	if c.session.heardAt = at.Running; r.IsFetch && !c.isClosing {
		if err := g.addLocked(c.session, r); err != nil {
			return nil, err
		}
	}
	for i := range r.Partitions {
		o, acks := c.outcome(r.Partitions[i].Partition), r.Partitions[i].Acks
		if len(acks) > 0 {
			c.isUrgent = true
			if o.AckErr = ledger.CheckAcks(acks, r.MayRenew); o.AckErr == nil {
				o.acked, o.AckErr = c.acknowledgeLocked(o.Partition, acks, at)
			}
		}
	}
	if c.isClosing {
		g.endLocked(c.session, true)
	} else {
		g.forgetLocked(c.session, r.Forgotten, at)
	}
	return c, nil
}

// outcome returns that of a partition, until it is called again.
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
) (receipt, error) {
	g := c.g
	q := g.mu.queues[p]
	if q == nil || g.refreshLocked(q, at) != nil || q.ledger == nil {
		_, err := g.d.o.Host.Open(p)
		return receipt{}, cmp.Or(err,
			fmt.Errorf("%w: this node has handed out none of the partition lately", ledger.ErrNotHeld))
	}
	s, heldFor := c.session, time.Duration(-1)
	if err := q.ledger.Acknowledge(s.holder, acks, c.isClosing, at, func(d time.Duration, n int) {
		g.d.ackLatency.add(d, n)
		heldFor = max(heldFor, d)
	}); err != nil {
		g.tendLocked(q, at)
		return receipt{}, fmt.Errorf("share group %q: %w", g.id, err)
	}
	if own := s.places[p]; own != nil && heldFor >= 0 {
		own.hasAcked, s.lastAcked = true, own
		g.progressLocked(s, heldFor, c.Lock, at)
	}
	r := receipt{q, q.ticket()}
	q.wake()
	if !c.isFetch { // Else Finish has it written, together with what the call takes.
		g.tendLocked(q, at)
	}
	return r, nil
}

// Finish waits until all that the call has done is durable, and says what has come of it. Records
// that cannot be locked durably in time are taken back without a word: the member asks again. The
// error is that of ctx.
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
		for _, q := range []*queue{c.outcomes[i].acked.queue, c.outcomes[i].taken.queue} {
			if q != nil {
				g.tendLocked(q, at)
			}
		}
	}
	g.awaitLocked(ctx, func() bool {
		return !slices.ContainsFunc(c.outcomes, func(o Outcome) bool {
			return o.acked.isOpen() && !mutant.On(mutant.ShareAckBeforeDurable) ||
				o.taken.isOpen() && !mutant.On(mutant.ShareSentBeforeDurable)
		})
	})
	at = g.d.now()
	for i := range c.outcomes {
		c.concludeLocked(&c.outcomes[i], ctx.Err() == nil, at)
	}
	return c.outcomes, ctx.Err()
}

// awaitLocked lets the lock go until something is so, for storeWaitMax at most.
func (g *group) awaitLocked(ctx context.Context, isSo func() bool) {
	if isSo() {
		return
	}
	timer := g.d.o.Clock.NewTimer(storeWaitMax)
	defer timer.Stop()
	for isOver := false; !isOver && !isSo(); g.mu.Lock() {
		settled := g.mu.settled
		g.unlock()
		select {
		case <-settled:
		case <-timer.C():
			isOver = true
		case <-ctx.Done():
			isOver = true
		}
	}
}

func (c *Call) concludeLocked(o *Outcome, isHeard bool, at ledger.Moment) {
	if q := o.acked.queue; q != nil && q.durable < o.acked.serial &&
		!mutant.On(mutant.ShareAckBeforeDurable) {
		o.AckErr = cmp.Or(q.dropped, fmt.Errorf("%w: %v have passed", ErrNotStored, storeWaitMax))
	}
	q := o.taken.queue
	if q == nil {
		return
	}
	isDurable := q.durable >= o.taken.serial || mutant.On(mutant.ShareSentBeforeDurable)
	if c.g.refreshLocked(q, at) == nil && isDurable && isHeard && !c.session.isOver {
		q.ledger.Send(c.session.holder, o.Acquired, at)
		c.session.sentAt = at.Running
		q.log.Served(o.To-o.From, recordsIn(o.Acquired))
	} else {
		q.ledger.Unsend(c.session.holder, o.Acquired)
		q.wake()
		o.Acquired, o.To = nil, o.From
	}
	c.g.tendLocked(q, at)
}

func recordsIn(ranges []ledger.Range) (n int) {
	for _, r := range ranges {
		n += int(r.Last-r.First) + 1
	}
	return n
}
