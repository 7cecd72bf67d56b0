package budget

import (
	"runtime"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Turns keeps long pieces of work out of the Go scheduler's queues, where each of them would delay
// every request and commit. Only a few run at once, and the rest wait in the order of arrival. A
// piece may also block on the disk or a replica, so one that takes long lets the next begin.
type Turns struct {
	admitted, running chan struct{} // semaphores
	patience          time.Duration
}

// NewTurns returns Turns that run usual pieces at once, and up to most if pieces take longer than
// patience.
func NewTurns(usual, most int, patience time.Duration) *Turns {
	return &Turns{make(chan struct{}, most), make(chan struct{}, usual), patience}
}

// Do runs work in its turn, unless stop is closed first.
func (t *Turns) Do(stop <-chan struct{}, work func()) { t.DoAfter(stop, func() {}, work) }

// DoAfter is like Do, but begins the turn with await, however long that takes. It is for a wait
// that all later pieces would have too.
func (t *Turns) DoAfter(stop <-chan struct{}, await, work func()) {
	select {
	case t.admitted <- struct{}{}:
		defer func() { <-t.admitted }()
	case <-stop:
		return
	}
	select {
	case t.running <- struct{}{}:
	case <-stop:
		return
	}
	await()
	next := func() { <-t.running }
	overrun := clock.Real().AfterFunc(t.patience, next) // Work does not depend on the node's clock.
	defer func() {
		if overrun.Stop() {
			next()
		}
	}()
	runtime.Gosched() // A goroutine that a channel wakes would run before all that are runnable.
	work()
}
