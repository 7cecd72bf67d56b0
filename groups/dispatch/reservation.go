package dispatch

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file keeps a final attempt apart from the records of other brokers. A client buffers one
// response of each broker, and merges all that it has into one poll. A broker therefore reserves a
// member before it delivers a final attempt:
//
//  1. It draws a ticket, and asks all other brokers. They acquire nothing more for the member.
//  2. Each of them grants the reservation once the member has polled its last response, and no
//     earlier ticket of its own is waiting. The broker asks again until all have granted it.
//  3. It delivers final attempts, for at most reservedFor.
//  4. It ends the reservation once the member has polled the last of them.
//
// Tickets come from a logical clock, so one that is drawn after a grant is later than the granted
// one, and two brokers cannot grant each other. A fetch of other records that has to wait also
// draws a ticket, but asks nobody, so that a backlog of final attempts cannot starve it.
//
// A reservation waits for polls, not for acknowledgements, so long jobs do not prolong it.

// ReserveWaitMax is how long Host.Reserve waits for a broker.
const ReserveWaitMax = time.Second

const (
	// reservedFor is how long one reservation serves a backlog of final attempts.
	reservedFor = 200 * time.Millisecond
	// A reservation lapses at the other brokers after lapseAfter, unless its request is repeated.
	// A granted one is repeated repeatAfter after its verdicts, which can take ReserveWaitMax.
	repeatAfter, lapseAfter = time.Second, 3 * time.Second
	// verdictsWaitMax is how long a Poll waits for the first verdicts.
	verdictsWaitMax = 50 * time.Millisecond
	// askAgainMin and askAgainMax bound the pause after a refusal.
	askAgainMin, askAgainMax = time.Millisecond, 100 * time.Millisecond
	// ticketKeptFor is how long a ticket for other records keeps its place without a fetch.
	ticketKeptFor = time.Second
	// pollGrace is how long a response counts as unpolled in spite of a later fetch. The Java client
	// may send that fetch just before its application thread takes the response.
	pollGrace = 20 * time.Millisecond
	// A pause or a wait grows to this fraction of the time since a ticket was drawn.
	askAgainDivisor, contendedWaitDivisor = 8, 16
	// foreignTicketsMax limits the reservations of other brokers, over all groups. Further ones are
	// granted without effect.
	foreignTicketsMax = 100_000
)

// Ticket orders the brokers that want to deliver to one member.
type Ticket struct {
	Number uint64 `json:"number"`
	Broker uint64 `json:"broker"` // Dispatcher.id
}

func (t Ticket) isBefore(other Ticket) bool {
	return cmp.Or(cmp.Compare(t.Number, other.Number), cmp.Compare(t.Broker, other.Broker)) < 0
}

// Reservation asks another broker to deliver nothing to a member, or ends that request.
type Reservation struct {
	Member string `json:"member"`
	Ticket Ticket `json:"ticket"`
	IsOver bool   `json:"is_over,omitempty"`
}

// Verdict is the response to a Reservation.
type Verdict struct {
	IsGranted bool `json:"is_granted"`
	// LastTicket is the highest ticket number that the broker knows.
	LastTicket uint64 `json:"last_ticket"`
}

// ownTicket is this broker's place among those that want to deliver to a member. group.mu guards
// it.
type ownTicket struct {
	Ticket
	drawnAt, wantedAt time.Duration
	// changed is nil unless the ticket is for a reservation, and then wakes its reserveLoop.
	changed               task.Signal
	answered              chan struct{} // closed at the first verdicts
	wasRefused, isGranted bool
	isInUse               bool          // a fetch is between its Poll and its Finish
	until                 time.Duration // no Poll may use the reservation from then on
}

func (t *ownTicket) isReservation() bool { return t != nil && t.changed != nil }

func (t *ownTicket) signal() {
	if t.isReservation() {
		t.changed.Notify()
	}
}

// foreignTicket is a reservation that another broker has or asks for.
type foreignTicket struct {
	Ticket
	seenAt time.Duration // when it first arrived
	lapse  clock.Timer
}

func indexOfTicket(all []*foreignTicket, t Ticket) int {
	return slices.IndexFunc(all, func(f *foreignTicket) bool { return f.Ticket == t })
}

// observeTicket advances the logical clock to a number, adds step, and returns the result.
func (d *Dispatcher) observeTicket(number, step uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.lastTicket = max(d.mu.lastTicket, number) + step
	return d.mu.lastTicket
}

// mayBeUnpolled reports whether the client may still have the session's last records in its buffer.
func (s *session) mayBeUnpolled(at ledger.Moment) bool {
	isPolled := !s.awaitsNextFetch && at.Running >= s.sentAt+pollGrace
	return !isPolled && slices.ContainsFunc(s.order, (*sessionPartition).holds)
}

// mayAcquireLocked reports whether the reservations allow an acquisition for s. It also tells
// demand whether they allow a final attempt.
func (g *group) mayAcquireLocked(s *session, demand *ledger.Demand) bool {
	own := s.ticket
	demand.NoFinal = g.needsReservations(s) && (own == nil || !own.isGranted)
	if own.isReservation() {
		return own.isGranted
	}
	return !slices.ContainsFunc(g.mu.foreignTickets[s.member], func(f *foreignTicket) bool {
		return own == nil || f.isBefore(own.Ticket)
	})
}

// needsReservations reports whether a poll of s can have the records of several brokers.
func (g *group) needsReservations(s *session) bool { return g.d.o.IsClustered && !s.isBrief }

// reserveLocked draws or gives up the session's ticket according to what a Poll has found, and
// corrects found.
func (c *Call) reserveLocked(found *PollResult, hasFinal bool, at ledger.Moment) {
	g, s := c.g, c.session
	foreign := g.mu.foreignTickets[s.member]
	hasFinal = hasFinal && found.HasSome && g.needsReservations(s)
	if own := s.ticket; own.isReservation() {
		own.isInUse = false
		if !hasFinal {
			own.until = 0
			own.signal()
		}
		s.endReservationIfDone(at)
	}
	switch {
	case s.ticket.isReservation():
	case hasFinal:
		g.drawTicketLocked(s, at)
		found.verdicts = g.startReservationLocked(s)
	case found.HasSome && len(foreign) > 0:
		g.drawTicketLocked(s, at)
	default:
		s.ticket = nil
	}
	if s.ticket != nil {
		found.HasSome = found.HasSome && g.useTicketLocked(s, at)
		found.HasEnough = found.HasSome // Other brokers may be waiting.
	}
	c.limitContendedWaitLocked(found, at)
}

// limitContendedWaitLocked shortens a fetch while brokers contend for its member. A client that
// asks its brokers in turn must move on to the broker that waits for its fetch.
func (c *Call) limitContendedWaitLocked(found *PollResult, at ledger.Moment) {
	own, foreign := c.session.ticket, c.g.mu.foreignTickets[c.session.member]
	var since time.Duration
	switch {
	case len(foreign) > 0:
		since = foreign[0].seenAt
	case own != nil && own.wasRefused && !own.isGranted:
		since = own.drawnAt
	default:
		return
	}
	if !c.hasPolled {
		c.waitsBriefly = true
		wait := (at.Running - since) / contendedWaitDivisor
		found.limitWait(min(max(wait, prefetchWaitMin), prefetchWaitMax))
	}
	c.isUrgent = c.isUrgent || !c.waitsBriefly
}

// drawTicketLocked gives s a ticket, unless it has one.
func (g *group) drawTicketLocked(s *session, at ledger.Moment) {
	if s.ticket == nil {
		s.ticket = &ownTicket{Ticket: Ticket{g.d.observeTicket(0, 1), g.d.id}, drawnAt: at.Running}
	}
	s.ticket.wantedAt = at.Running
}

// startReservationLocked starts to ask the other brokers with the session's ticket. It returns a
// channel that is closed at their first verdicts.
func (g *group) startReservationLocked(s *session) <-chan struct{} {
	own := s.ticket
	own.changed, own.answered, own.until = task.NewSignal(), make(chan struct{}), math.MaxInt64
	g.d.tasks.Go(func() { g.reserveLoop(s, own) })
	return own.answered
}

// endReservationIfDone ends the session's reservation if it may neither be used any more, nor has
// a record to protect.
func (s *session) endReservationIfDone(at ledger.Moment) {
	own := s.ticket
	if at.Running < own.until || own.isGranted && (own.isInUse || s.mayBeUnpolled(at)) {
		return
	}
	s.ticket = nil
	own.signal()
	s.wake()
}

// useTicketLocked reports whether the session's ticket lets a fetch acquire records now.
func (g *group) useTicketLocked(s *session, at ledger.Moment) bool {
	own, mayAcquire := s.ticket, g.mayAcquireLocked(s, &ledger.Demand{})
	if !own.isReservation() {
		return mayAcquire
	}
	own.isInUse = mayAcquire && at.Running < own.until
	if own.isInUse {
		own.until = min(own.until, at.Running+reservedFor)
	}
	return own.isInUse
}

// noteAcquisition records that a fetch has acquired records, which uses up a ticket for other
// records than final attempts.
func (s *session) noteAcquisition() {
	s.awaitsNextFetch = true
	if !s.ticket.isReservation() {
		s.ticket = nil
	}
}

// noteFinish records that a call has finished, whose acknowledgements or rollbacks may end a
// reservation.
func (s *session) noteFinish() {
	if own := s.ticket; own != nil && own.isGranted {
		own.isInUse = false
		own.signal()
	}
}

// reserveLoop obtains, keeps and ends one reservation.
func (g *group) reserveLoop(s *session, own *ownTicket) {
	d, request := g.d, Reservation{Member: s.member, Ticket: own.Ticket}
	var repeatAt time.Duration
	for d.ctx.Err() == nil {
		wait, isGranted, isOver := g.checkReservation(s, own)
		now := d.now().Running
		if isOver {
			break
		}
		if isGranted && now < repeatAt {
			d.awaitWake(d.ctx, own.changed, min(wait, repeatAt-now))
			continue
		}
		verdicts := d.o.Host.Reserve(d.ctx, g.id, request)
		// After the wait for a silent broker, an immediate repetition would delay the end again.
		repeatAt = d.now().Running + repeatAfter
		if !g.receiveVerdicts(s, own, verdicts) {
			pause := (now - own.drawnAt) / askAgainDivisor
			d.awaitWake(d.ctx, own.changed, min(max(pause, askAgainMin), askAgainMax))
		}
	}
	request.IsOver = true
	d.o.Host.Reserve(d.ctx, g.id, request)
}

// checkReservation ends a reservation if it is no longer needed. Otherwise it returns the time
// after which that may change without a signal.
func (g *group) checkReservation(
	s *session, own *ownTicket,
) (wait time.Duration, isGranted, isOver bool) {
	g.mu.Lock()
	defer g.unlock()
	at := g.d.now()
	if s.ticket == own {
		// Another member may have taken the final attempt, and this one may never fetch here again.
		if !s.hasRetries() {
			own.until = 0
		}
		s.endReservationIfDone(at)
	}
	if s.ticket != own || s.isEnded {
		return 0, false, true
	}
	wait = max(own.until, s.sentAt+pollGrace) - at.Running
	if wait <= 0 {
		wait = repeatAfter
	}
	return wait, own.isGranted, false
}

// receiveVerdicts reports whether the reservation is granted. A broker without a verdict is down,
// slow, and holds nothing up.
func (g *group) receiveVerdicts(s *session, own *ownTicket, verdicts []Verdict) bool {
	lock := g.d.o.Host.Settings(g.id).Lock
	g.mu.Lock()
	defer g.unlock()
	at := g.d.now()
	isRefused, isFirst := false, !own.isGranted && !own.wasRefused
	for _, v := range verdicts {
		g.d.observeTicket(v.LastTicket, 0)
		isRefused = isRefused || !v.IsGranted
	}
	switch {
	case own.isGranted:
	case !isRefused:
		own.isGranted, own.until = true, min(own.until, at.Running+lock)
		s.wake()
	case !own.wasRefused:
		own.wasRefused = true
		s.wake()
	}
	if isFirst {
		close(own.answered)
	}
	return own.isGranted
}

// HandleReservation serves another broker's Host.Reserve. It does not block.
func (d *Dispatcher) HandleReservation(group string, r Reservation) Verdict {
	v := Verdict{IsGranted: true, LastTicket: d.observeTicket(r.Ticket.Number, 0)}
	g := d.lock(group)
	if g == nil {
		return v
	}
	defer g.unlock()
	if r.IsOver {
		g.dropForeignLocked(r.Member, r.Ticket)
		return v
	}
	s, at := g.mu.sessions[r.Member], d.now()
	g.keepForeignLocked(r, at)
	if s == nil {
		return v
	}
	own := s.ticket
	if own != nil && !own.isReservation() && s.parked == nil &&
		at.Running >= own.wantedAt+ticketKeptFor {
		s.ticket, own = nil, nil
	}
	isAhead := own != nil && (own.isGranted || own.isBefore(r.Ticket))
	v.IsGranted = !isAhead && !s.mayBeUnpolled(at)
	return v
}

// keepForeignLocked records or renews another broker's reservation.
func (g *group) keepForeignLocked(r Reservation, at ledger.Moment) {
	all := g.mu.foreignTickets[r.Member]
	if i := indexOfTicket(all, r.Ticket); i >= 0 {
		all[i].lapse.Reset(lapseAfter)
		return
	}
	if g.d.foreignTickets.Load() >= foreignTicketsMax {
		return
	}
	g.d.foreignTickets.Add(1)
	lapse := g.d.o.Clock.AfterFunc(lapseAfter, func() {
		g.mu.Lock()
		defer g.unlock()
		g.dropForeignLocked(r.Member, r.Ticket)
	})
	g.mu.foreignTickets[r.Member] = append(all, &foreignTicket{r.Ticket, at.Running, lapse})
}

// dropForeignLocked forgets another broker's reservation, and wakes what has waited for it.
func (g *group) dropForeignLocked(member string, t Ticket) {
	all := g.mu.foreignTickets[member]
	i := indexOfTicket(all, t)
	if i < 0 {
		return
	}
	all[i].lapse.Stop()
	g.d.foreignTickets.Add(-1)
	g.mu.foreignTickets[member] = slices.Delete(all, i, i+1)
	if len(all) == 1 {
		delete(g.mu.foreignTickets, member)
	}
	if s := g.mu.sessions[member]; s != nil {
		s.wake()
		s.ticket.signal()
	}
}
