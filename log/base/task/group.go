package task

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Group owns goroutines that stop together. It is safe for concurrent use.
type Group struct {
	ctx      context.Context
	cancel   context.CancelFunc
	starting lockorder.Mutex[lockorder.TaskGroup] // orders each Go before or after the cancellation
	running  sync.WaitGroup
}

// NewGroup returns a group without goroutines.
func NewGroup() *Group {
	ctx, cancel := context.WithCancel(context.Background())
	return &Group{ctx: ctx, cancel: cancel}
}

// Context returns a context that Cancel and Stop cancel.
func (g *Group) Context() context.Context { return g.ctx }

// Done returns a channel that Cancel and Stop close.
func (g *Group) Done() <-chan struct{} { return g.ctx.Done() }

// Go runs f on a goroutine, or returns false if Done is closed. f must return soon after that.
// The caller may hold any lock.
func (g *Group) Go(f func()) bool {
	g.starting.Lock()
	defer g.starting.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.running.Go(f)
	return true
}

// Cancel closes Done, without waiting for the goroutines.
func (g *Group) Cancel() {
	g.starting.Lock()
	defer g.starting.Unlock()
	g.cancel()
}

// Stop cancels the group and waits for all goroutines. It may be called more than once.
func (g *Group) Stop() {
	g.Cancel()
	g.running.Wait()
}

// UntilWoken is a pause of a Loop that only its signal ends.
const UntilWoken time.Duration = math.MaxInt64

// Loop starts a goroutine that pauses and calls step, in turns, until Stop. step returns the next
// pause. A notification of wake, which may be nil, ends a pause early.
func (g *Group) Loop(c clock.Clock, first time.Duration, wake Signal, step func() time.Duration) {
	g.Go(func() {
		for d := first; g.pause(c, d, wake); {
			d = step()
		}
	})
}

// pause returns false if Done is closed.
func (g *Group) pause(c clock.Clock, d time.Duration, wake Signal) bool {
	var elapsed <-chan time.Time
	if d != UntilWoken {
		t := c.NewTimer(d)
		defer t.Stop()
		elapsed = t.C()
	}
	select {
	case <-elapsed:
	case <-wake:
	case <-g.Done():
	}
	return g.ctx.Err() == nil
}
