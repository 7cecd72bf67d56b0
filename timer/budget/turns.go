package budget

import (
	"runtime"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Turns keeps long pieces of work out of the Go scheduler's queues, where each of them would delay
// every request and commit. Only a few run at once, and the rest wait in the order of arrival. A
// piece may also block on the disk or a replica, so more are admitted if the wait gets long.
type Turns struct {
	admitted, running chan struct{} // semaphores
	patience          time.Duration
}

// NewTurns returns Turns that run usual pieces at once, and up to most once a piece has waited for
// patience.
func NewTurns(usual, most int, patience time.Duration) *Turns {
	return &Turns{make(chan struct{}, most), make(chan struct{}, usual), patience}
}

// Do runs work in its turn, unless stop is closed first.
func (t *Turns) Do(stop <-chan struct{}, work func()) {
	select {
	case t.admitted <- struct{}{}:
		defer func() { <-t.admitted }()
	case <-stop:
		return
	}
	// The wait is for other goroutines, which do not depend on the node's clock.
	waited := clock.Real().NewTimer(t.patience)
	defer waited.Stop()
	select {
	case t.running <- struct{}{}:
		defer func() { <-t.running }()
	case <-waited.C():
	case <-stop:
		return
	}
	runtime.Gosched() // A goroutine that a channel wakes would run before all that are runnable.
	work()
}
