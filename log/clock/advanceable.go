package clock

import (
	"sync/atomic"
	"time"
)

// Advanceable is a running clock whose wall time can be moved forward, for the tests of
// applications. Its elapsed time, running time and timers are those of the underlying clock. A
// Guard around it must be disabled. DESIGN.md says which decisions follow an advance.
type Advanceable struct {
	Clock
	offset atomic.Int64
}

// NewAdvanceable returns a clock that equals c until it is advanced.
func NewAdvanceable(c Clock) *Advanceable { return &Advanceable{Clock: c} }

// Advance moves the wall time forward by d, which must not be negative.
func (a *Advanceable) Advance(d time.Duration) { a.offset.Add(int64(d)) }

// Advanced returns the sum of all advances.
func (a *Advanceable) Advanced() time.Duration { return time.Duration(a.offset.Load()) }

// Now implements Clock.
func (a *Advanceable) Now() time.Time { return a.Clock.Now().Add(a.Advanced()) }

// NowFor implements Clock.
func (a *Advanceable) NowFor(time.Duration) UnixMs { return ToMs(a.Now()) }

// Read implements Clock.
func (a *Advanceable) Read() (now time.Time, running time.Duration) {
	now, running = a.Clock.Read()
	return now.Add(a.Advanced()), running
}

// Unadvanced returns the clock that clients share with the server. That is the underlying clock if
// c is an Advanceable or guards one, and otherwise c itself.
func Unadvanced(c Clock) Clock {
	inner := c
	if g, ok := c.(*Guard); ok {
		inner = g.clock
	}
	if a, ok := inner.(*Advanceable); ok {
		return a.Clock
	}
	return c
}
