package dispatch

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
)

// This file renews acquisition locks automatically. Clients fetch hundreds of records at once, from
// several brokers, and process them in order. When a member finishes or renews a record, the
// brokers therefore renew the locks of the records that it received at the same time or later.
// Older locks are not renewed, because a job that hangs must expire even if its worker continues
// with newer jobs.

const (
	// renewalsPerLock is how often per lock duration a member's progress renews its locks. A member
	// that acknowledges within that fraction of the lock duration causes no renewal work.
	renewalsPerLock = 16
	// orderSlack allows for responses that reach a member out of order by up to this time.
	orderSlack = time.Second
	// idleConnection is the time without requests after which a client may close a connection as idle.
	idleConnection = 10 * time.Second
	// For hurryFor after Progress.HasBacklog, the member's fetches wait for at most hurriedWait. The
	// report is repeated after hurryEvery.
	hurryFor, hurryEvery, hurriedWait = 2 * time.Second, time.Second / 2, 5 * time.Millisecond
)

// Progress tells other brokers that a member has just finished or renewed a record, which it had
// held for HeldFor.
type Progress struct {
	Member  string        `json:"member"`
	HeldFor time.Duration `json:"held_for"`
	// HasMore means that the member still holds records from the sending broker that were delivered no
	// later than that record.
	HasMore bool `json:"has_more"`
	// HasBacklog means that the member gets final attempts from the sending broker, one in each fetch,
	// and that more retries are ready. A client that asks its brokers in turn would otherwise wait at
	// every idle broker for each of them.
	HasBacklog bool `json:"has_backlog,omitempty"`
}

// progressLocked handles an acknowledgement received by this broker. It renews the member's locks
// and notifies the other brokers if a renewal or a report of a backlog is due, or if
// Progress.HasMore has become false.
func (g *group) progressLocked(s *session, heldFor, lock time.Duration, at ledger.Moment) {
	s.busyUntil = 0
	hasBacklog := s.hasBacklog()
	isBacklogDue := hasBacklog && at.Running-s.renewedAt >= hurryEvery
	isDue := isBacklogDue || min(heldFor, at.Running-s.renewedAt) >= lock/renewalsPerLock
	if !isDue && !s.hasMoreLocal {
		return
	}
	s.hasMoreLocal = s.holdsSince(at.Running - heldFor)
	if isDue || !s.hasMoreLocal {
		s.renewedAt = at.Running
		s.renew(heldFor, at)
		g.d.o.Host.BroadcastProgress(g.id, Progress{s.member, heldFor, s.hasMoreLocal, hasBacklog})
	}
}

// holdsSince reports whether the member holds a record that was delivered at or before since, a
// monotonic time.
func (s *session) holdsSince(since time.Duration) bool {
	p := s.oldest()
	if p == nil {
		return false
	}
	first, _ := p.queue.ledger.FirstSent(s.owner)
	return first <= since
}

// HandleProgress renews a member's locks after it has acknowledged a record at another broker.
func (d *Dispatcher) HandleProgress(group string, p Progress) {
	lock := d.o.Host.Settings(group).Lock
	g := d.lock(group)
	if g == nil {
		return
	}
	defer g.unlock()
	s, at := g.mu.sessions[p.Member], d.now()
	if s == nil {
		return
	}
	if p.HasBacklog {
		s.hurriesUntil = at.Running + hurryFor
	}
	hasRenewed := s.renew(min(max(p.HeldFor, 0), at.Running), at)
	if hasRenewed {
		// busyUntil ends before the renewed locks expire, because an expiry counts as a failed attempt.
		s.busyUntil, s.hasMoreRemote = at.Running+lock-lock/renewalsPerLock, p.HasMore
	}
}

// renew renews the locks of the records delivered within the last heldFor plus orderSlack. It
// reports whether there were any.
func (s *session) renew(heldFor time.Duration, at ledger.Moment) (hasRenewed bool) {
	for _, p := range s.order {
		if p.holds() && p.queue.ledger.RenewSince(s.owner, at.Running-heldFor-orderSlack, at) {
			hasRenewed = true
		}
	}
	return hasRenewed
}

// endUnlessBusyLocked ends a session that has no connections left. It makes an exception if the
// client may have closed an idle connection while it works. Such a session lasts as long as this
// broker renews its locks, or another broker keeps reporting progress.
func (g *group) endUnlessBusyLocked(s *session) {
	switch now := g.d.now().Running; {
	case s.isEnded || len(s.connections) > 0:
	case now-s.lastRequestAt < idleConnection:
		g.endLocked(s, false)
	case s.hasKeptLocks() && !s.hasLeft:
		g.lingerLocked(s, keepPauseMax)
	case now < s.busyUntil:
		g.lingerLocked(s, s.busyUntil-now)
	default:
		g.endLocked(s, false)
	}
}

func (g *group) lingerLocked(s *session, d time.Duration) {
	s.stopLingering()
	s.lingering = g.d.o.Clock.AfterFunc(d, func() {
		g.mu.Lock()
		defer g.unlock()
		g.endUnlessBusyLocked(s)
	})
}

func (s *session) stopLingering() {
	if s.lingering != nil {
		s.lingering.Stop()
	}
}
