package dispatch

import (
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

// The epochs with which a session is opened and closed. Each request in between has the next one.
const (
	OpenEpoch  int32 = 0
	CloseEpoch int32 = -1
)

// session is one member at this node. What it holds it loses with the session, which ends when the
// last of its connections does.
type session struct {
	member string
	holder ledger.Holder
	epoch  int32 // of the next request
	// connections have what stops the watch on each.
	connections map[context.Context]func() bool
	places      map[share.Partition]*place
	// order has the same places. Each fetch begins one further, so that none is always last. The
	// first begins anywhere: a job that kills each session must not always be the one fetched ahead,
	// for which another is blamed.
	order  []*place
	turn   int
	parked *progress.Watcher // of the fetch that waits, if one does
	sentAt time.Duration     // when it was last given records
	isOver bool

	heardAt   time.Duration // of its last request
	renewedAt time.Duration // when its progress here last renewed locks
	// busyUntil is until when the member counts as working on older records from another broker.
	busyUntil time.Duration
	// hasMoreHere and hasMoreElsewhere are the last Progress.HasMore that was sent and received.
	hasMoreHere, hasMoreElsewhere bool

	lingering clock.Timer // ends a session without connections
	lastAcked *place
}

// place is one partition of a session.
type place struct {
	session   *session
	partition share.Partition
	// isFetched is false once the member has forgotten the partition; it may still hold records.
	isFetched bool
	queue     *queue // nil until there is one
	refusal   error  // of the coordinator, which the member has not heard yet
	// hasAcked says that the member has finished a record of the partition.
	hasAcked bool
}

func (s *session) wake() {
	if s.parked != nil {
		s.parked.Wake()
	}
}

// enterLocked returns the session of a request, and counts the request.
func (g *group) enterLocked(r *Request) (s *session, err error) {
	s = g.mu.sessions[r.Member]
	switch {
	case r.Epoch == OpenEpoch && !r.IsFetch:
		return nil, fmt.Errorf("%w: only a fetch opens one", ErrSessionEpoch)
	case r.Epoch == OpenEpoch:
		if s, err = g.openLocked(s, r); err != nil {
			return nil, err
		}
	case s == nil:
		return nil, fmt.Errorf("%w of member %q; open one with epoch 0", ErrNoSession, r.Member)
	case r.Epoch != s.epoch && r.Epoch != CloseEpoch:
		return nil, fmt.Errorf("%w: %d, and member %q is at %d", ErrSessionEpoch, r.Epoch, r.Member,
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

// openLocked lets a member that opens a session on its old connection keep its records, as in
// Kafka. On another one it has given up the old connection, and all that it had there.
func (g *group) openLocked(old *session, r *Request) (*session, error) {
	if old != nil && old.connections[r.Connection] != nil {
		for _, p := range old.order {
			p.fetch(false)
		}
		old.epoch = OpenEpoch
		return old, nil
	}
	if old != nil {
		g.endLocked(old, false)
	}
	if most := int64(g.d.o.SessionsMax); g.d.sessions.Add(1) > most || g.d.life.Err() != nil {
		g.d.sessions.Add(-1)
		return nil, fmt.Errorf("%w: %d are open; raise --group-share-max-share-sessions",
			ErrSessionLimit, most)
	}
	g.mu.lastHolder = g.mu.lastHolder%math.MaxUint32 + 1
	turn := rand.New(rand.NewPCG(g.d.opened.Add(1), 0)).IntN(sessionPlacesMax)
	s := &session{
		member: r.Member, holder: g.mu.lastHolder, turn: turn,
		connections: map[context.Context]func() bool{}, places: map[share.Partition]*place{},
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

// endLocked ends a session. isOrderly says that the member has closed it.
func (g *group) endLocked(s *session, isOrderly bool) {
	if s.isOver {
		return
	}
	s.isOver = true
	s.wake()
	delete(g.mu.sessions, s.member)
	g.d.sessions.Add(-1)
	for _, stop := range s.connections {
		stop()
	}
	s.stopLingering()
	at, oldest, d := g.d.now(), s.oldest(), ledger.Departure{IsOrderly: isOrderly}
	d.WasBusyElsewhere = s.hasMoreElsewhere && at.Running < s.busyUntil
	for _, p := range s.order {
		if p.holds() {
			d.Records += p.queue.ledger.HeldBy(s.holder)
		}
	}
	for _, p := range s.order {
		if p.holds() && !g.d.isDraining.Load() {
			d.HasOldest, d.HasAcknowledged = p == oldest, p.hasAcked
			p.queue.ledger.Abandon(s.holder, at, d)
		}
		g.leaveLocked(p, at)
	}
	s.order = nil
}

// oldest returns the place of the record that the member has had longest, or nil. Among the
// partitions of one response, the member is probably still in the one that it acknowledged last.
func (s *session) oldest() (found *place) {
	var first time.Duration
	for _, p := range s.order {
		if !p.holds() {
			continue
		}
		sentAt, ok := p.queue.ledger.FirstSent(s.holder)
		if ok && (found == nil || sentAt < first || sentAt == first && p == s.lastAcked) {
			found, first = p, sentAt
		}
	}
	return found
}

// addLocked makes a session fetch the partitions of a request.
func (g *group) addLocked(s *session, r *Request) error {
	for i := range r.Partitions {
		key := r.Partitions[i].Partition
		p := s.places[key]
		if p == nil {
			if g.d.places.Add(1) > placesMax || len(s.order) >= sessionPlacesMax {
				g.d.places.Add(-1)
				return fmt.Errorf("%w: one may have %d partitions, and all together %d", ErrSessionLimit,
					sessionPlacesMax, placesMax)
			}
			p = &place{session: s, partition: key}
			s.places[key], s.order = p, append(s.order, p)
		}
		p.fetch(true)
	}
	return nil
}

// forgetLocked ends the fetching of some partitions, and drops those of which nothing is held.
func (g *group) forgetLocked(s *session, partitions []share.Partition, at ledger.Moment) {
	for _, key := range partitions {
		if p := s.places[key]; p != nil {
			p.fetch(false)
		}
	}
	s.order = slices.DeleteFunc(s.order, func(p *place) bool {
		if p.isFetched || p.holds() {
			return false
		}
		g.leaveLocked(p, at)
		return true
	})
}

// fetches says whether the session still does so from a queue: a later request may have ended that.
func (s *session) fetches(q *queue) bool {
	p := s.places[q.partition]
	return p != nil && p.isFetched && p.queue == q
}

// holds says that the member has records of the partition.
func (p *place) holds() bool {
	return p.queue != nil && p.queue.ledger != nil && p.queue.ledger.HeldBy(p.session.holder) > 0
}

func (p *place) fetch(on bool) {
	if q := p.queue; q != nil && on && !p.isFetched {
		q.sharers++
	} else if q != nil && !on && p.isFetched {
		q.sharers--
		q.wake() // The others' shares have grown.
	}
	p.isFetched = on
}

// leaveLocked takes a place out of its session, but for its order.
func (g *group) leaveLocked(p *place, at ledger.Moment) {
	p.fetch(false)
	delete(p.session.places, p.partition)
	g.d.places.Add(-1)
	if q := p.queue; q != nil {
		p.queue = nil
		delete(q.places, p)
		q.wake()
		g.tendLocked(q, at)
	}
}
