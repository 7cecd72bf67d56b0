package clock

import "time"

// Clock tells the time of day and makes timers. All methods may be called from any goroutine.
type Clock interface {
	// Now returns the time of day. It may step backwards when the machine's clock is set. Due times
	// and stamps are counted by it.
	Now() time.Time
	// NowFor returns the time by which something is judged that is kept for so long after its stamp,
	// as stamp < NowFor(keep) - keep: it leaves out by what the clock went ahead without time having
	// passed. Whatever is forgotten or deleted after a time asks it.
	NowFor(keep time.Duration) UnixMs
	// Read returns Now together with how long the process has run, as its timers count it: deadlines
	// that are over with the process go by that, so that setting the time of day does not move them.
	Read() (now time.Time, running time.Duration)
	// Elapsed returns how much time has passed since some moment, with the time that the machine
	// was suspended where the system can tell. Setting the time of day does not change it.
	Elapsed() time.Duration
	// NewTimer returns a timer that sends the time on its channel once d has elapsed.
	NewTimer(d time.Duration) Timer
	// AfterFunc calls f once d has elapsed: on a goroutine of its own with Real, inside Advance
	// with Manual. The returned timer's channel is nil.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer fires once after its duration, measured in elapsed time: setting the time of day does not
// move it.
type Timer interface {
	// C returns the channel on which the timer sends. It holds at most one value.
	C() <-chan time.Time
	// Reset arms the timer anew for d from now. A firing that was not received yet is taken back.
	Reset(d time.Duration)
	// Stop disarms the timer and takes back a firing that was not received yet. It reports whether
	// the timer was armed. It does not wait for a running AfterFunc.
	Stop() bool
}
