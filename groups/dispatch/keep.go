package dispatch

import (
	"math"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file renews the locks of a job queue's Kafka workers, most of which cannot do that while a
// job runs. A connection alone does not show that a worker lives: it outlasts a frozen process, a
// lost machine, and a client that has left the group. Each renewal therefore needs the word of the
// coordinator, which gets the heartbeats. Nor does a closed connection show that a worker has died,
// because clients close idle ones. See endUnlessBusyLocked.

// A lock survives several failed exchanges. keepPauseMax bounds how long a shorter lock duration
// can go unnoticed.
const keepsPerLock, keepPauseMax = 6, 5 * time.Second

// keeper is a group's state of those renewals. group.mu guards it.
type keeper struct {
	timer   clock.Timer // nil unless it is pending
	holders []*session  // the sessions that the next exchange asks about
}

// keepsLocks reports whether the server renews the locks of a session. A lease renews its own.
func (s *Settings) keepsLocks(holder *session) bool {
	return s.IsQueue && s.CanRenew && !holder.owner.IsLease()
}

// armKeeperLocked is called while a session holds records.
func (g *group) armKeeperLocked(s *session, settings *Settings) {
	if g.mu.keeper.timer != nil || !settings.keepsLocks(s) {
		return
	}
	pause := min(settings.Lock/keepsPerLock, keepPauseMax)
	g.mu.keeper.timer = g.d.o.Clock.AfterFunc(pause, func() { g.findHolders(pause) })
}

// findHolders lists the sessions that have held a record for some time. Short jobs thus cost no
// exchange.
func (g *group) findHolders(heldFor time.Duration) {
	g.mu.Lock()
	defer g.unlock()
	g.mu.keeper = keeper{}
	now := g.d.now().Running
	for _, s := range g.mu.sessions {
		p := s.oldest()
		if p == nil || !p.queue.settings.keepsLocks(s) {
			continue
		}
		g.armKeeperLocked(s, &p.queue.settings)
		if s.holdsSince(now - heldFor) {
			g.mu.keeper.holders = append(g.mu.keeper.holders, s)
		}
	}
}

// keepLocked applies the coordinator's word on whether the worker of a session is a member.
func (g *group) keepLocked(s *session, isMember bool, at ledger.Moment) {
	s.hasLeft = !isMember
	if s.hasLeft {
		g.endUnlessBusyLocked(s)
		return
	}
	for _, p := range s.order {
		if p.holds() && g.refreshLocked(p.queue, at) == nil && p.queue.settings.keepsLocks(s) {
			p.queue.ledger.Keep(s.owner, at)
		}
	}
}

// stopKeeping lets the locks expire that a failed request has named. A client does not repeat its
// acknowledgements, so it has forgotten those records. p may be nil.
func (p *sessionPartition) stopKeeping(acks ...ledger.Ack) {
	for i := 0; p != nil && p.holds() && i < len(acks); i++ {
		p.queue.ledger.StopKeeping(p.session.owner, acks[i].First, acks[i].Last)
	}
}

// everyOffset names all records of a partition.
var everyOffset = ledger.Ack{Last: math.MaxInt64}

// Holder refers to the session of a call, for as long as its connection is open. The zero value
// has no session.
type Holder struct {
	g *group
	s *session
}

// Holder returns the call's session.
func (c *Call) Holder() Holder { return Holder{c.g, c.session} }

// HasKeptLocks reports whether the session holds records whose locks the server renews. Its
// connection is then not idle, however long it has been silent.
func (h Holder) HasKeptLocks() bool {
	if h.g == nil {
		return false
	}
	h.g.mu.Lock()
	defer h.g.unlock()
	return h.s.hasKeptLocks()
}

func (s *session) hasKeptLocks() bool {
	p := s.oldest()
	return p != nil && p.queue.settings.keepsLocks(s)
}
