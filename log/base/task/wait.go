package task

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Signal wakes the goroutine that receives from it. Notifications that it has not received yet are
// merged into one.
type Signal chan struct{}

// NewSignal returns a signal without a notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c is closed. Nothing may be sent on c. A nil channel is never closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Sleep waits for d. It returns false if quit is closed first.
func Sleep(c clock.Clock, d time.Duration, quit <-chan struct{}) bool {
	t := c.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-quit:
		return false
	}
}
