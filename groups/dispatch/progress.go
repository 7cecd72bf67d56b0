package dispatch

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// Clients fetch hundreds of records at once, from several brokers, and work through them in order.
// So when a member finishes a record, the locks start again of the records that it got at the same
// time or later. Older locks are not renewed: a job that hangs must expire, although its worker
// goes on with newer ones.

const (
	// renewalsPerLock is how often in one lock duration the progress of a member is acted on. A member
	// that acknowledges sooner than that after the delivery causes no work at all.
	renewalsPerLock = 16
	// orderSlack is by how much two responses may overtake each other on their way to a member.
	orderSlack = time.Second
	// idleConnection is after how long without a request a client may close a connection as idle.
	idleConnection = 10 * time.Second
)

// Progress says that a member has just finished a record that it had held for a time.
type Progress struct {
	Member  string        `json:"member"`
	HeldFor time.Duration `json:"held_for"`
	// HasMore says that the member still holds records of the sender that are at least as old.
	HasMore bool `json:"has_more"`
}

// progressLocked acts on an acknowledgement at this node.
func (g *group) progressLocked(s *session, heldFor, lock time.Duration, at ledger.Moment) {
	s.busyUntil = 0
	isDue := min(heldFor, at.Running-s.renewedAt) >= lock/renewalsPerLock
	if !isDue && !s.hasMoreHere || mutant.On(mutant.ShareProgressIgnored) {
		return
	}
	if s.hasMoreHere = s.holdsSince(at.Running - heldFor); isDue || !s.hasMoreHere {
		s.renewedAt = at.Running
		s.renew(heldFor, at)
		g.d.o.Host.Announce(g.id, Progress{s.member, heldFor, s.hasMoreHere})
	}
}

// holdsSince says whether the member has a record that it got at a running time or earlier.
func (s *session) holdsSince(since time.Duration) bool {
	p := s.oldest()
	if p == nil {
		return false
	}
	first, _ := p.queue.ledger.FirstSent(s.holder)
	return first <= since
}

// NoteProgress acts on an acknowledgement at another node.
func (d *Dispatcher) NoteProgress(group string, p Progress) {
	lock := d.o.Host.Settings(group).Lock
	g := d.lock(group)
	if g == nil {
		return
	}
	defer g.unlock()
	at := d.now()
	if s := g.mu.sessions[p.Member]; s != nil && s.renew(min(max(p.HeldFor, 0), at.Running), at) {
		// This ends before the renewed locks do, whose expiry would count as a failure.
		s.busyUntil, s.hasMoreElsewhere = at.Running+lock-lock/renewalsPerLock, p.HasMore
	}
}

// renew says whether it has renewed any lock.
func (s *session) renew(heldFor time.Duration, at ledger.Moment) (hasRenewed bool) {
	for _, p := range s.order {
		if p.holds() && p.queue.ledger.RenewSince(s.holder, at.Running-heldFor-orderSlack, at) {
			hasRenewed = true
		}
	}
	return hasRenewed
}

// endUnlessBusyLocked ends a session without connections, unless the client has probably closed
// them as idle while it works through the records of another broker. Such a session lasts as long
// as that work is announced.
func (g *group) endUnlessBusyLocked(s *session) {
	switch now := g.d.now().Running; {
	case s.isOver || len(s.connections) > 0:
	case now >= s.busyUntil || now-s.heardAt < idleConnection:
		g.endLocked(s, false)
	default:
		s.stopLingering()
		s.lingering = g.d.o.Clock.AfterFunc(s.busyUntil-now, func() {
			g.mu.Lock()
			defer g.unlock()
			g.endUnlessBusyLocked(s)
		})
	}
}

func (s *session) stopLingering() {
	if s.lingering != nil {
		s.lingering.Stop()
	}
}
