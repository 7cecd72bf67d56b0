package kafkaproto

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// reliefPause is the least time between two looks for a peer that holds up a lane.
const reliefPause = 100 * time.Millisecond

// lane is bounded memory for one kind of use. Who needs more of it than there is stands in line,
// and two things keep the line moving, so that nobody waits for ever or behind a peer that stalls:
//   - One at a time passes: it takes what it needs beside the bound. So the first in line goes on
//     although those who hold the rest want more themselves.
//   - The peers that are furthest behind the least rate are cut off, if memory is held for them:
//     one for each who waits.
type lane struct {
	bytes int64 // the bound, but for the one that passes
	clock clock.Clock
	// relieve cuts off the peers that hold the lane up, at most so many. It never blocks.
	relieve func(l *lane, most int)

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		held     int64 // at most bytes
		passed   int64 // by the one that passes
		passes   int   // so far; the last one is under way if passing
		passing  bool
		line     []*waiter // in the order of asking; at most one for each connection
		relieved time.Time // when relieve was called last
	}
}

// charge is what is taken of a lane for one purpose. Its fields belong to the lane's lock while
// somebody waits with it, and to its owner otherwise.
type charge struct {
	lane  *lane // nil before the first byte is taken
	bytes int64
	pass  int // which one of the lane it has, or had; 0 for none
}

// waiter is one that stands in line.
type waiter struct {
	charge *charge
	need   int64
	served chan struct{} // closed when it has what it needs
}

// try takes so many more bytes if that is possible now, without standing in line, and leaves so
// many of the lane to others.
func (l *lane) try(c *charge, n, leave int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.line) == 0 && l.takeLocked(c, n, l.bytes-leave)
}

func (l *lane) takeLocked(c *charge, n, bound int64) bool {
	switch {
	case l.passesLocked(c):
		l.mu.passed += n
	case l.mu.held+n <= bound:
		l.mu.held += n
	default:
		return false
	}
	c.lane = l
	c.bytes += n
	return true
}

// passesLocked reports whether a charge is the one beside the bound.
func (l *lane) passesLocked(c *charge) bool { return l.mu.passing && c.pass == l.mu.passes }

// passLocked lets one go on beside the bound, with what it has.
func (l *lane) passLocked(c *charge, n int64) bool {
	if l.mu.passing {
		return false
	}
	l.mu.passing = true
	l.mu.passes++
	c.pass = l.mu.passes
	l.mu.held -= c.bytes
	l.mu.passed = c.bytes
	return l.takeLocked(c, n, 0)
}

// take waits for so many more bytes.
func (l *lane) take(ctx context.Context, c *charge, n int64) error {
	l.mu.Lock()
	if len(l.mu.line) == 0 && (l.takeLocked(c, n, l.bytes) || l.passLocked(c, n)) {
		l.mu.Unlock()
		return nil
	}
	w := &waiter{charge: c, need: n, served: make(chan struct{})}
	l.mu.line = append(l.mu.line, w)
	l.mu.Unlock()
	t := l.clock.NewTimer(reliefPause)
	defer t.Stop()
	for {
		l.askRelief()
		select {
		case <-w.served:
			return nil
		case <-ctx.Done():
			l.leave(w)
			return fmt.Errorf("wait for memory: %w", ctx.Err())
		case <-t.C():
			t.Reset(reliefPause)
		}
	}
}

// askRelief has those cut off who hold the lane up, at most once in a pause for all that wait.
func (l *lane) askRelief() {
	now := l.clock.Now()
	l.mu.Lock()
	due := now.Sub(l.mu.relieved) >= reliefPause
	if due {
		l.mu.relieved = now
	}
	waiting := len(l.mu.line)
	l.mu.Unlock()
	if due {
		l.relieve(l, max(waiting, 1))
	}
}

// leave takes one out of the line, and back what it was given meanwhile.
func (l *lane) leave(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.mu.line, w); i >= 0 {
		l.mu.line = slices.Delete(l.mu.line, i, i+1)
		l.serveLocked() // It may have been in the way.
		return
	}
	l.giveLocked(w.charge, w.need)
}

// give takes bytes back, and serves who waits for them.
func (l *lane) give(c *charge, n int64) {
	if n == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.giveLocked(c, n)
}

func (l *lane) giveLocked(c *charge, n int64) {
	c.bytes -= n
	if l.passesLocked(c) {
		l.mu.passed -= n
	} else {
		l.mu.held -= n
	}
	if l.mu.passing && l.mu.held+l.mu.passed <= l.bytes {
		// It fits beside the others now, so the next one may pass.
		l.mu.held += l.mu.passed
		l.mu.passing, l.mu.passed = false, 0
	}
	l.serveLocked()
}

// serveLocked gives those in line what they need, in order, as far as it goes.
func (l *lane) serveLocked() {
	n := 0
	for _, w := range l.mu.line {
		if !l.takeLocked(w.charge, w.need, l.bytes) && !l.passLocked(w.charge, w.need) {
			break
		}
		close(w.served)
		n++
	}
	l.mu.line = slices.Delete(l.mu.line, 0, n)
}

// release gives everything back; again is harmless.
func (c *charge) release() {
	if c.lane != nil {
		c.lane.give(c, c.bytes)
	}
}

// inUse is how much is taken now.
func (l *lane) inUse() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.held + l.mu.passed
}
