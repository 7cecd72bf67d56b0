package clock

import (
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

// Guard is the clock by which a node decides: the time of day, unless that has gone ahead without
// time having passed, or was found far from the newest recorded time at a start. Then it is the
// time that would be by the time that has passed, until the two agree again or somebody accepts the
// clock as it is. DESIGN.md has the rules.
//
// Now costs little more than to read the clock: a lock is taken only where the time of day and the
// running time have come apart since the last look.
type Guard struct {
	clock Clock
	o     GuardOptions
	view  atomic.Pointer[view] // nil: the time of day is always followed

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		trust
	}
}

// GuardOptions are what a Guard needs beside a clock.
type GuardOptions struct {
	Limits
	// Boot names the start of the machine from which on the clock's Elapsed counts; empty: nobody
	// knows it.
	Boot string
	// Last is what the guard before has known; nil: there was none.
	Last *Record
	// OnChange is called by whoever has found a change, perhaps with locks held: it must neither wait
	// nor ask the guard.
	OnChange func(c Change, jump time.Duration)
}

// view is what everybody goes by between two looks.
type view struct {
	apart  time.Duration // time of day minus running time, at the last look
	server time.Duration // the server's time minus the running time
	made   int           // steps so far
	history
}

// careless is what a guard goes by that always follows the time of day.
var careless = view{history: history{since: notOff}}

// apartSlack is how far the time of day and the running time come apart before there is a look, and
// how far the clock is set before there is a Change. It is the unit of all that is counted: a delay
// is put off by the steps of the clock, and would be early by whatever nobody has seen or written
// down.
const apartSlack = time.Millisecond

// Change is what a look at the clock has changed.
type Change uint8

// The changes.
const (
	Unchanged Change = iota
	Jumped           // the clock is not trusted from now on
	Agreed           // it is again
	SetBack          // it was set back by more than the bound; it is followed
	Returned         // after that it has come ahead again
	Adjusted         // it was set by less than the bound, which matters if it goes wrong later
)

// NewGuard returns a guard that goes on where the last one has stopped. Without that it trusts the
// clock as it is now. A Jump of zero trusts it always.
func NewGuard(c Clock, o GuardOptions) *Guard {
	if o.OnChange == nil {
		o.OnChange = func(Change, time.Duration) {}
	}
	g := &Guard{clock: c, o: o}
	if o.Jump <= 0 {
		return g
	}
	g.mu.limits = o.Limits
	at := g.read()
	if o.Last == nil {
		g.mu.begin(at.apart, at.elapsed)
	} else {
		g.mu.resume(*o.Last, o.Boot, at.apart, at.elapsed)
	}
	g.look(nil)
	return g
}

// reading is one of all clocks.
type reading struct {
	elapsed time.Duration
	apart   time.Duration // time of day minus elapsed time
	running time.Duration // time of day minus running time
}

func (g *Guard) read() reading {
	// In this order, being interrupted in between makes it less, and not more for ever.
	now, running := g.clock.Read()
	elapsed := g.clock.Elapsed()
	day := time.Duration(now.UnixNano())
	return reading{elapsed: elapsed, apart: day - elapsed, running: day - running}
}

// look reads the clock, judges it, does something about that, and publishes what comes of it.
func (g *Guard) look(then func(t *trust, at reading)) *view {
	g.mu.Lock()
	at, t := g.read(), &g.mu.trust
	change := t.look(at.apart, at.elapsed)
	jump := t.jump(at.apart)
	if then != nil {
		then(t, at)
	}
	v := &view{
		apart: at.running, server: t.followed + at.running - at.apart, made: t.made, history: t.history,
	}
	g.view.Store(v)
	g.mu.Unlock()
	if change != Unchanged {
		g.o.OnChange(change, jump)
	}
	return v
}

// glance reads the clock, and looks closer if there is something to see.
func (g *Guard) glance() (now time.Time, running time.Duration, v *view) {
	now, running = g.clock.Read()
	if v = g.view.Load(); v == nil {
		return now, running, &careless
	}
	apart := time.Duration(now.UnixNano()) - running - v.apart
	if apart <= -apartSlack || apart >= apartSlack {
		v = g.look(nil)
	}
	if v.doubt != NoDoubt {
		now = time.Unix(0, int64(v.server+running))
	}
	return now, running, v
}

// Now implements Clock.
func (g *Guard) Now() time.Time {
	now, _ := g.Read()
	return now
}

// Read implements Clock. The time has a reading of the timers' clock only where it is that of day.
func (g *Guard) Read() (now time.Time, running time.Duration) {
	now, running, _ = g.glance()
	return now, running
}

// NowFor implements Clock. While the clock is doubted it stands still, so that nothing is
// forgotten.
func (g *Guard) NowFor(keep time.Duration) UnixMs {
	now, _, v := g.glance()
	return v.nowFor(keep, ToMs(now))
}

// Trusts says whether what is due by Now may be delivered: the clock is believed, and what a step
// of it would have brought forward was put off.
func (g *Guard) Trusts() bool { return g.TrustsAfter(0) }

// TrustsAfter is Trusts for a caller that has put off its own records for a mark of Unsettled. It
// need not wait for the others.
func (g *Guard) TrustsAfter(mark int) bool {
	_, _, v := g.glance()
	return v.doubt == NoDoubt && (v.settled == len(v.steps) || mark != 0 && mark == v.made)
}

// Elapsed implements Clock.
func (g *Guard) Elapsed() time.Duration { return g.clock.Elapsed() }

// NewTimer implements Clock.
func (g *Guard) NewTimer(d time.Duration) Timer { return g.clock.NewTimer(d) }

// AfterFunc implements Clock.
func (g *Guard) AfterFunc(d time.Duration, f func()) Timer { return g.clock.AfterFunc(d, f) }

// Accept trusts the clock as it is now, and returns by how much it had jumped; if negative, it was
// behind the newest recorded time. A clock that is trusted already stays as it is: so accepting
// twice is accepting once, and accepting a clock that was set back does not make a jump of its
// coming again to where it was.
func (g *Guard) Accept() (jump time.Duration) {
	if g.view.Load() != nil {
		g.look(func(t *trust, at reading) { jump = t.accept(at.apart, at.elapsed) })
	}
	return jump
}

// State is what a guard thinks of its clock.
type State struct {
	Day    time.Time // the time of day as it is
	Server time.Time // the time by which the node goes
	// Offset is how far the time of day is ahead of what it would be by the time that has passed,
	// going by where it was trusted last; negative after it was set back.
	Offset time.Duration
	Jump   time.Duration // the same while it is not believed; else 0
	Doubt  Doubt
}

// State looks at the clock.
func (g *Guard) State() (s State) {
	if g.view.Load() == nil {
		now := g.clock.Now()
		return State{Day: now, Server: now}
	}
	g.look(func(t *trust, at reading) {
		s = State{
			Day:    time.Unix(0, int64(at.apart+at.elapsed)),
			Server: time.Unix(0, int64(t.followed+at.elapsed)),
			Offset: at.apart - t.trusted, Jump: t.jump(at.apart), Doubt: t.doubt,
		}
	})
	return s
}

// Record returns what the guard of the next start has to know; ok is false if it has no opinion.
func (g *Guard) Record() (r Record, ok bool) {
	if g.view.Load() == nil {
		return r, false
	}
	g.look(func(t *trust, at reading) {
		r = Record{
			Boot: g.o.Boot, Elapsed: at.elapsed, Followed: t.followed, Trusted: t.trusted,
			Began: t.began, Jump: t.jump(at.apart), Doubt: t.doubt, Believed: t.believed,
			Since: t.since, Line: t.line, OffAt: t.offAt,
			Steps: t.steps, Settled: max(0, len(t.steps)-(t.made-t.everywhere)),
		}
	})
	return r, true
}

// Stamp returns Now with the number of the Line that it is on: what is counted from it comes too
// early or too late once the clock has stepped. It is 0 while the clock is believed.
func (g *Guard) Stamp() (now UnixMs, line uint8) {
	at, _, v := g.glance()
	if v.since != notOff {
		line = v.line.Number
	}
	return ToMs(at), line
}

// IsOff says whether the clock is in doubt or set back, or has stepped and that is not settled yet.
func (g *Guard) IsOff() bool {
	v := g.view.Load()
	return v != nil && (v.since != notOff || v.settled != len(v.steps))
}

// Late returns by how much what was counted from a stamp of a line comes too early, because the
// clock has stepped ahead since, and by how much it may have been put off so far; nothing: it is in
// time.
func (g *Guard) Late(line uint8, stamp UnixMs) (all time.Duration, before []time.Duration) {
	v := g.view.Load()
	if v == nil {
		return 0, nil
	}
	return v.late(line, stamp)
}

// Unsettled returns a mark of the steps so far if there are some of which nobody has put off yet
// what they would bring forward; 0 if there are none. Trusts is false until Settle has got it.
func (g *Guard) Unsettled() (mark int) {
	if v := g.view.Load(); v == nil || v.settled == len(v.steps) {
		return 0
	}
	g.look(func(t *trust, _ reading) { mark = t.made })
	return mark
}

// Settle takes note that everything was put off that the steps up to a mark would have brought
// forward. everywhere is false if some partitions were out of service: then the next start does it
// again, with them.
func (g *Guard) Settle(mark int, everywhere bool) {
	g.look(func(t *trust, _ reading) {
		t.settled = max(t.settled, len(t.steps)-(t.made-mark))
		if everywhere {
			t.everywhere = max(t.everywhere, mark)
		}
	})
}
