package clock

import "time"

// Real returns the machine's clock.
func Real() Clock { return realClock{} }

type realClock struct{}

// processStart is the origin of running time, and of Elapsed if boot time is unavailable.
var processStart = time.Now()

func (realClock) Now() time.Time { return time.Now() }

func (realClock) NowFor(time.Duration) UnixMs { return ToMs(time.Now()) }

func (realClock) Read() (now time.Time, running time.Duration) {
	now = time.Now()
	return now, now.Sub(processStart) // Sub uses the monotonic reading.
}

func (realClock) NewTimer(d time.Duration) Timer { return realTimer{time.NewTimer(d)} }

func (realClock) AfterFunc(d time.Duration, f func()) Timer {
	return realTimer{time.AfterFunc(d, f)}
}

// realTimer relies on the timers of Go 1.23 and later, whose channel never holds a stale value
// after Stop or Reset.
type realTimer struct{ t *time.Timer }

func (t realTimer) C() <-chan time.Time { return t.t.C }

func (t realTimer) Reset(d time.Duration) { t.t.Reset(d) }

func (t realTimer) Stop() bool { return t.t.Stop() }
