package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file manages share sessions. A queue is the state of one partition for one share group, and
// its ledger is the in-memory table of unfinished records. A new queue claims its partition: it
// asks the group coordinator for the stored state and a fencing token.

// These session epochs open and close a share session. Each request in between increments the
// epoch.
const (
	OpenEpoch  int32 = 0
	CloseEpoch int32 = -1
)

// session is a share session: the state of one member at this broker. It remembers the partitions
// that the member fetches, so that requests list only changes, and it owns the member's acquisition
// locks.
//
// A session ends when the member closes it or its last connection closes (see endUnlessBusyLocked
// for an exception). Its records then become available to other members. group.mu guards all
// fields.
type session struct {
	member    string
	principal string
	owner     ledger.Owner
	epoch     int32 // expected in the next request
	// connections maps each connection to the function that unregisters its disconnect callback.
	connections map[context.Context]func() bool
	partitions  map[share.Partition]*sessionPartition
	// order lists the values of partitions. Each fetch starts one element later, at index rotation, so
	// that no partition starves.
	//
	// The first fetch starts at a random index. When a worker crashes, the failure is counted against
	// the record that it has held longest. With a fixed start, the record that causes the crashes
	// could always arrive in a later fetch, and another record would be blamed each time.
	order    []*sessionPartition
	rotation int
	parked   *progress.Watcher // wakes the waiting fetch; nil if there is none
	sentAt   time.Duration     // time of the last delivery
	isEnded  bool
	// isBrief means that the session serves one call of Dispatcher.Lease, and has no connection.
	isBrief bool
	// outlastsConnection means that the member has been told LeaseStatus.IsStopping, and goes on with
	// its jobs if the connection breaks.
	outlastsConnection bool
	// hasLeft means that the coordinator did not know the member when it was last asked.
	hasLeft bool

	lastRequestAt time.Duration
	renewedAt     time.Duration // when an acknowledgement at this broker last renewed locks
	// Until busyUntil, the member is assumed to be processing older records from another broker.
	busyUntil time.Duration
	// hasMoreLocal is the last Progress.HasMore sent, and hasMoreRemote the last one received.
	hasMoreLocal, hasMoreRemote bool
	// hasFinalAttempt means that the last acquisition was limited to final attempts.
	hasFinalAttempt bool
	hurriesUntil    time.Duration // see Progress.HasBacklog
	// awaitsNextFetch means that no fetch has begun since the last acquisition. ticket is nil unless
	// the session takes part in a reservation.
	awaitsNextFetch bool
	ticket          *ownTicket

	// wants is how many records the last Poll, at wantedAt, could have acquired with enough permits.
	// isHeldBack means that it found records, but the group's limits or priorities allowed none.
	wants      int
	wantedAt   time.Duration
	isHeldBack bool
	slots      int // records that the member held or asked for at that Poll, under a concurrency limit

	lingering clock.Timer // ends a session without connections
	lastAcked *sessionPartition
}

// sessionPartition links a session to the queue of one partition.
type sessionPartition struct {
	session   *session
	partition share.Partition
	// isFetched is false once a request has listed the partition as forgotten. The member may still
	// hold records of it.
	isFetched bool
	queue     *queue // nil until attached, and after the queue is dropped
	claimErr  error  // error of a failed claim, not yet reported to the member
	// hasAcked means that the member has finished a record of the partition.
	hasAcked bool
	// withoutInherited is the fencing token of a queue in which the member has no inherited locks.
	withoutInherited share.Token
}

func (s *session) wake() {
	if s.parked != nil {
		s.parked.Wake()
	}
}

// sessionForLocked finds or opens the session of a request, and checks and increments its epoch. It
// wakes a fetch that is still waiting in the session, because the request supersedes it.
func (g *group) sessionForLocked(r *Request) (s *session, err error) {
	s = g.mu.sessions[r.Member]
	switch {
	case r.Epoch == OpenEpoch && !r.IsFetch && r.Lease == 0: // A lease may have locks here already.
		return nil, fmt.Errorf("%w: only a fetch can open a session", ErrSessionEpoch)
	case s != nil && s.principal != r.Principal && r.Epoch == OpenEpoch:
		// Opening would end the other principal's session and release its records.
		return nil, fmt.Errorf("%w for member %q; use another member ID", ErrNoSession, r.Member)
	case r.Epoch == OpenEpoch:
		if s, err = g.openLocked(s, r); err != nil {
			return nil, err
		}
	case s == nil || s.principal != r.Principal:
		return nil, fmt.Errorf("%w for member %q; open a session with epoch 0", ErrNoSession, r.Member)
	case r.Epoch != s.epoch && r.Epoch != CloseEpoch:
		return nil, fmt.Errorf("%w: got %d, but member %q is at epoch %d", ErrSessionEpoch, r.Epoch,
			r.Member,
			s.epoch)
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	if s.connections[r.Connection] == nil {
		connection := r.Connection
		s.connections[connection] = context.AfterFunc(connection, func() { g.disconnect(s, connection) })
	}
	s.wake()
	s.parked = nil
	return s, nil
}

// openLocked opens a session. old is the member's existing session, or nil. A member that reopens
// its session on the same connection keeps its records, as in Kafka. A member that uses a new
// connection has abandoned the old session, which ends. So has a member with a lease, which reopens
// only after an error, and may have missed a delivery.
func (g *group) openLocked(old *session, r *Request) (*session, error) {
	if old != nil && old.connections[r.Connection] != nil && r.Lease == 0 && !old.owner.IsLease() {
		for _, p := range old.order {
			p.setFetched(false)
			p.stopKeeping(everyOffset) // The request that has failed may have had acknowledgements.
		}
		old.epoch = OpenEpoch
		return old, nil
	}
	if old != nil {
		g.endLocked(old, false)
	}
	if err := g.d.admit(r.Principal); err != nil {
		return nil, err
	}
	g.mu.lastOwner = g.mu.lastOwner%ledger.SessionOwnerMax + 1
	rotation := rand.New(rand.NewPCG(g.d.opened.Add(1), 0)).IntN(sessionPartitionsMax)
	s := &session{
		member: r.Member, principal: r.Principal, rotation: rotation,
		owner:       cmp.Or(r.Lease, g.mu.lastOwner),
		connections: map[context.Context]func() bool{},
		partitions:  map[share.Partition]*sessionPartition{},
	}
	g.mu.sessions[s.member] = s
	return s, nil
}

func (g *group) disconnect(s *session, connection context.Context) {
	g.mu.Lock()
	defer g.unlock()
	delete(s.connections, connection)
	g.endUnlessBusyLocked(s)
}

// endLocked ends a session and releases its records. isOrderly means that the member closed the
// session explicitly.
func (g *group) endLocked(s *session, isOrderly bool) {
	if s.isEnded {
		return
	}
	s.isEnded = true
	s.wake()
	s.ticket.signal()
	delete(g.mu.sessions, s.member)
	if s.isBrief {
		g.endBriefLocked(s)
		return
	}
	g.d.dismiss(s.principal)
	for _, stop := range s.connections {
		stop()
	}
	s.stopLingering()
	at, oldest, d := g.d.now(), s.oldest(), ledger.Departure{IsOrderly: isOrderly}
	d.IsClustered, d.HadBacklog = g.d.o.IsClustered, s.hasBacklog()
	d.WasBusyElsewhere = s.hasMoreRemote && at.Running < s.busyUntil
	for _, p := range s.order {
		if p.holds() {
			d.Records += p.queue.ledger.AcquiredBy(s.owner)
		}
	}
	for _, p := range s.order {
		if p.holds() && !g.d.isDraining.Load() && (isOrderly || !s.outlastsConnection) {
			d.HasOldest, d.HasAcknowledged = p == oldest, p.hasAcked
			p.queue.ledger.Spare(p.queue.log.Settings(g.id).SparesBelow)
			p.queue.ledger.Abandon(s.owner, at, d)
		}
		g.detachLocked(p, at)
	}
	s.order = nil
}

// oldest returns the partition of the record that the member has held longest, or nil. Among
// partitions delivered in the same response it prefers the one acknowledged last, because the
// member is probably still processing that partition.
func (s *session) oldest() (found *sessionPartition) {
	var first time.Duration
	for _, p := range s.order {
		if !p.holds() {
			continue
		}
		sentAt, ok := p.queue.ledger.FirstSent(s.owner)
		if ok && (found == nil || sentAt < first || sentAt == first && p == s.lastAcked) {
			found, first = p, sentAt
		}
	}
	return found
}

// addLocked adds the partitions of a request to the session.
func (g *group) addLocked(s *session, r *Request) error {
	for i := range r.Partitions {
		key := r.Partitions[i].Partition
		p := s.partitions[key]
		if p == nil {
			if g.d.partitions.Add(1) > totalPartitionsMax || len(s.order) >= sessionPartitionsMax {
				g.d.partitions.Add(-1)
				return fmt.Errorf("%w: the limit is %d partitions per session and %d in all sessions",
					ErrSessionLimit,
					sessionPartitionsMax, totalPartitionsMax)
			}
			p = &sessionPartition{session: s, partition: key}
			s.partitions[key], s.order = p, append(s.order, p)
		}
		p.setFetched(true)
	}
	return nil
}

// forgetLocked stops fetching the given partitions. It then removes every partition from the
// session that is not fetched and has no records acquired by the member.
func (g *group) forgetLocked(s *session, partitions []share.Partition, at ledger.Moment) {
	for _, key := range partitions {
		if p := s.partitions[key]; p != nil {
			p.setFetched(false)
		}
	}
	s.order = slices.DeleteFunc(s.order, func(p *sessionPartition) bool {
		if p.isFetched || p.holds() {
			return false
		}
		g.detachLocked(p, at)
		return true
	})
}

// fetches reports whether the session still fetches from q. A later request may have removed the
// partition.
func (s *session) fetches(q *queue) bool {
	p := s.partitions[q.partition]
	return p != nil && p.isFetched && p.queue == q
}

// hasBacklog reports whether the member has last got a final attempt, and more retries are ready.
func (s *session) hasBacklog() bool { return s.hasFinalAttempt && s.hasRetries() }

// hasRetries reports whether a retry is ready in one of the session's partitions.
func (s *session) hasRetries() bool {
	return slices.ContainsFunc(s.order, func(p *sessionPartition) bool {
		return p.queue != nil && p.queue.ledger != nil && p.queue.ledger.HasRetries()
	})
}

// holds reports whether the member holds records of the partition.
func (p *sessionPartition) holds() bool {
	return p.queue != nil && p.queue.ledger != nil && p.queue.ledger.AcquiredBy(p.session.owner) > 0
}

func (p *sessionPartition) setFetched(on bool) {
	if q := p.queue; q != nil && on && !p.isFetched {
		q.sharers++
	} else if q != nil && !on && p.isFetched {
		q.sharers--
		q.wake() // The other members may now hold more locks each.
	}
	p.isFetched = on
}

// detachLocked removes p from its session and its queue. The caller must remove it from
// session.order.
func (g *group) detachLocked(p *sessionPartition, at ledger.Moment) {
	p.setFetched(false)
	delete(p.session.partitions, p.partition)
	g.d.partitions.Add(-1)
	if q := p.queue; q != nil {
		p.queue = nil
		delete(q.sessions, p)
		q.wake()
		g.reconcileLocked(q, at)
	}
}
