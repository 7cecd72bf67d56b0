package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// This file delivers records to workers that have no share session. Each delivery gets a lease of
// its own, with which the worker later settles its records at whichever broker leads by then.

// adviceWait is how much longer a request waits if it has asked the coordinator for permits.
const adviceWait = 100 * time.Millisecond

// LeaseRequest asks for records of partitions that this broker leads.
type LeaseRequest struct {
	Group      string
	Partitions []share.Partition // without duplicates
	// Principal is charged for the dead letters. Authorize is as in Request.
	Principal string
	Authorize func(share.Partition) error
	// Records is a strict limit. Bytes limits the batches, except for the first.
	Records, Bytes int
	// Polls is the number of polls among which the caller divides the records. 0 counts as 1.
	Polls int
	// Wait is how long the request may wait for a record.
	Wait time.Duration
	// Peeks makes the request only wait until it could get a record, and lock nothing.
	Peeks bool
	// Stays is how long after the request the partitions count as fetched, so that their ready
	// records hold back the topics of lower priority at other leaders.
	Stays time.Duration
}

// Leased is the result of a LeaseRequest.
type Leased struct {
	Lease           ledger.Owner
	Lock, TimeLimit time.Duration
	// HasSome means that Outcomes have records, or that a request that peeks could have got some.
	HasSome  bool
	Outcomes []Outcome
	Batches  []byte
	// IsOnePerPoll means that no poll may get two of the records, which may be final attempts.
	IsOnePerPoll bool
	// IsSuspect means that there is one record, which may have crashed its workers.
	IsSuspect bool
}

// Lease waits for records, and locks them for a new lease. It returns early if a partition has an
// error. If ctx ends, nothing stays locked and no attempt is counted.
func (d *Dispatcher) Lease(ctx context.Context, r *LeaseRequest) (Leased, error) {
	c, err := d.beginBrief(r)
	if err != nil {
		return Leased{}, err
	}
	defer c.endBrief(r.Stays)
	l := Leased{Lease: c.session.owner, Lock: c.Lock, TimeLimit: c.timeLimit}
	limits := Limits{Records: r.Records, IsExact: true, MaxBytes: r.Bytes, polls: r.Polls}
	grow := func(p []byte, n int) []byte { return slices.Grow(p, n) }
	for end := d.now().Running + r.Wait; ctx.Err() == nil; {
		found := c.Poll(limits)
		if found.HasSome && !r.Peeks {
			l.Batches = c.Acquire(nil, grow, limits)
			l.IsOnePerPoll, l.IsSuspect = c.isOnePerPoll, c.hasSuspect
		}
		l.HasSome = len(l.Batches) > 0 || found.HasSome && r.Peeks
		left := end - d.now().Running
		if found.isLoading { // Otherwise a request that does not wait would never find a record.
			left += storeWaitMax
		} else if c.hasAsked {
			left += adviceWait
		}
		if l.HasSome || found.IsUrgent || c.isUrgent || left <= 0 && !found.HasSome ||
			left <= -storeWaitMax || d.ctx.Err() != nil {
			break
		}
		if !found.HasSome {
			d.awaitWake(ctx, found.Woken, min(left, cmp.Or(found.Timeout, left)))
		}
	}
	l.Outcomes, err = c.Finish(ctx)
	if !r.Peeks {
		l.HasSome = slices.ContainsFunc(l.Outcomes, func(o Outcome) bool { return len(o.Acquired) > 0 })
	}
	return l, err
}

func (d *Dispatcher) awaitWake(ctx context.Context, woken <-chan struct{}, wait time.Duration) {
	timer := d.o.Clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-woken:
	case <-timer.C():
	case <-ctx.Done():
	case <-d.ctx.Done():
	}
}

// beginBrief opens a session that no other request can find. The caller bounds their number.
func (d *Dispatcher) beginBrief(r *LeaseRequest) (*Call, error) {
	in := Request{Group: r.Group, Member: "lease"}
	if err := in.check(); err != nil {
		return nil, err
	}
	for _, p := range r.Partitions {
		in.Partitions = append(in.Partitions, RequestPartition{Partition: p})
	}
	c := d.newCall(&Request{Group: r.Group, IsFetch: true, Authorize: r.Authorize})
	c.g = d.lock(r.Group)
	if c.g == nil {
		return nil, ErrFenced
	}
	g := c.g
	defer g.unlock()
	c.session = &session{
		// No member ID has this length.
		member: fmt.Sprintf("%0*d", share.MemberIDBytesMax+1, d.opened.Add(1)), isBrief: true,
		owner: ledger.NewLease(rand.Uint32()), rotation: rand.IntN(sessionPartitionsMax),
		partitions: map[share.Partition]*sessionPartition{}, principal: r.Principal,
	}
	g.mu.sessions[c.session.member] = c.session
	if err := g.addLocked(c.session, &in); err != nil {
		g.endLocked(c.session, true)
		return nil, err
	}
	return c, nil
}

func (c *Call) endBrief(after time.Duration) {
	c.g.mu.Lock()
	defer c.g.unlock()
	if after > 0 {
		c.session.slots = 0
		c.g.d.o.Clock.AfterFunc(after, func() { c.endBrief(0) })
		return
	}
	c.g.endLocked(c.session, true)
}

// endBriefLocked ends a brief session. Its lease keeps the locks, and its queues stay for the next
// request.
func (g *group) endBriefLocked(s *session) {
	at := g.d.now()
	for _, p := range s.order {
		if p.queue != nil {
			p.queue.keptUntil = at.Running + keptFor
		}
		g.detachLocked(p, at)
	}
	s.order = nil
}

// adoptLocked prepares the acknowledgements of a session with a lease, whose locks may be from a
// previous leader. While the state is being loaded, it returns an error that makes clients retry.
func (c *Call) adoptLocked(p share.Partition, at ledger.Moment) error {
	s := c.session
	if !s.owner.IsLease() {
		return nil
	}
	if s.partitions[p] == nil {
		if err := c.g.addLocked(s, &Request{Partitions: []RequestPartition{{Partition: p}}}); err != nil {
			return err
		}
		s.partitions[p].setFetched(false)
	}
	own := s.partitions[p]
	if err := c.g.attachLocked(own, at); err != nil {
		return err
	}
	if own.queue.ledger == nil {
		own.queue.isVisited = true // The queue must finish its claim, even if the session drops it.
		own.queue.keptUntil = at.Running + keptFor
		return fmt.Errorf("%w yet, because it is loading the group's state", ErrFenced)
	}
	return nil
}
