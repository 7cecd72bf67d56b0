package clock

import "time"

// Clock provides the time and creates timers. All methods are safe for concurrent use.
type Clock interface {
	// Now returns the wall time, which is the basis of due times and timestamps. It may move backward
	// when the system clock is set.
	Now() time.Time
	// NowFor returns the current time for expiring data with retention keep: the data has expired if
	// its timestamp < NowFor(keep) - keep. The result discounts sudden forward changes of the clock
	// (see Step), during which no real time passed. All time-based deletion must use it.
	NowFor(keep time.Duration) UnixMs
	// Read returns Now and the monotonic running time of the process, which timers use. Deadlines that
	// do not outlive the process use the running time, so that setting the clock does not move them.
	Read() (now time.Time, running time.Duration)
	// Elapsed returns monotonic time since an arbitrary origin. It includes suspension of the machine
	// if the system reports it. Setting the clock does not affect it.
	Elapsed() time.Duration
	// NewTimer returns a timer that sends the time on its channel once d has elapsed.
	NewTimer(d time.Duration) Timer
	// AfterFunc calls f once d has elapsed: on a goroutine of its own with Real, inside Advance
	// with Manual. The returned timer's channel is nil.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer fires once after its duration. It uses monotonic time, so setting the clock does not affect
// it.
type Timer interface {
	// C returns the channel on which the timer sends. It holds at most one value.
	C() <-chan time.Time
	// Reset rearms the timer for d from now. It discards a value that has not been received.
	Reset(d time.Duration)
	// Stop disarms the timer and discards a value that has not been received. It reports whether the
	// timer was armed. It does not wait for a running AfterFunc.
	Stop() bool
}
