package kafkaproto

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// evictInterval is the minimum time between two scans for slow clients that hold a pool's memory.
const evictInterval = 100 * time.Millisecond

// memoryPool is a weighted semaphore that limits the memory used for one purpose. When the pool is
// exhausted, callers wait in a FIFO queue. Two rules ensure that the queue makes progress:
//   - One reservation at a time may overdraw the pool: its bytes do not count against the limit.
//     The first waiter thus proceeds even if all current holders are waiting for more memory.
//   - Slow clients that hold memory of the pool are evicted, one per waiter, starting with the
//     client that lags furthest behind the minimum transfer rate.
type memoryPool struct {
	bytes int64 // the limit, not counting the overdraft
	clock clock.Clock
	// evictSlow closes up to limit slow connections that hold memory of l. It never blocks.
	evictSlow func(l *memoryPool, limit int)

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		held         int64 // bytes reserved within the limit
		overdraft    int64 // bytes of the overdrawing reservation
		overdraftSeq int   // numbers the overdrafts; the latest is active if overdrawn
		overdrawn    bool
		waiters      []*waiter // FIFO; at most one per connection
		lastEvict    time.Time // time of the last call to evictSlow
	}
}

// reservation is the memory that one holder has acquired from a memoryPool. The pool's lock guards
// its fields while it is in the wait queue. At other times only its owner accesses them.
type reservation struct {
	pool         *memoryPool // nil until the first acquisition
	bytes        int64
	overdraftSeq int // number of its latest overdraft, or 0
}

// waiter is an entry in a pool's wait queue.
type waiter struct {
	reservation *reservation
	need        int64
	served      chan struct{} // closed when the bytes are granted
}

// tryAcquire adds n bytes to c without waiting. It fails if the pool has waiters, or if fewer than
// headroom bytes would remain free.
func (l *memoryPool) tryAcquire(c *reservation, n, headroom int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.waiters) == 0 && l.acquireLocked(c, n, l.bytes-headroom)
}

func (l *memoryPool) acquireLocked(c *reservation, n, bound int64) bool {
	switch {
	case l.isOverdraftLocked(c):
		l.mu.overdraft += n
	case l.mu.held+n <= bound:
		l.mu.held += n
	default:
		return false
	}
	c.pool = l
	c.bytes += n
	return true
}

// isOverdraftLocked reports whether c is the reservation that currently overdraws the pool.
func (l *memoryPool) isOverdraftLocked(c *reservation) bool {
	return l.mu.overdrawn && c.overdraftSeq == l.mu.overdraftSeq
}

// overdrawLocked moves c outside the limit and adds n bytes to it. It fails if the pool is already
// overdrawn.
func (l *memoryPool) overdrawLocked(c *reservation, n int64) bool {
	if l.mu.overdrawn {
		return false
	}
	l.mu.overdrawn = true
	l.mu.overdraftSeq++
	c.overdraftSeq = l.mu.overdraftSeq
	l.mu.held -= c.bytes
	l.mu.overdraft = c.bytes
	return l.acquireLocked(c, n, 0)
}

// acquire adds n bytes to c, and waits for them if necessary.
func (l *memoryPool) acquire(ctx context.Context, c *reservation, n int64) error {
	l.mu.Lock()
	if len(l.mu.waiters) == 0 && (l.acquireLocked(c, n, l.bytes) || l.overdrawLocked(c, n)) {
		l.mu.Unlock()
		return nil
	}
	w := &waiter{reservation: c, need: n, served: make(chan struct{})}
	l.mu.waiters = append(l.mu.waiters, w)
	l.mu.Unlock()
	t := l.clock.NewTimer(evictInterval)
	defer t.Stop()
	for {
		l.maybeEvict()
		select {
		case <-w.served:
			return nil
		case <-ctx.Done():
			l.cancelWait(w)
			return fmt.Errorf("wait for memory: %w", ctx.Err())
		case <-t.C():
			t.Reset(evictInterval)
		}
	}
}

// maybeEvict evicts slow clients on behalf of all waiters, at most once per evictInterval.
func (l *memoryPool) maybeEvict() {
	now := l.clock.Now()
	l.mu.Lock()
	due := now.Sub(l.mu.lastEvict) >= evictInterval
	if due {
		l.mu.lastEvict = now
	}
	waiting := len(l.mu.waiters)
	l.mu.Unlock()
	if due {
		l.evictSlow(l, max(waiting, 1))
	}
}

// cancelWait removes w from the queue. If w has been served in the meantime, it releases the
// granted bytes.
func (l *memoryPool) cancelWait(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.mu.waiters, w); i >= 0 {
		l.mu.waiters = slices.Delete(l.mu.waiters, i, i+1)
		l.serveLocked() // w may have been blocking smaller requests.
		return
	}
	l.releaseLocked(w.reservation, w.need)
}

// release returns n bytes of c to the pool and serves waiters.
func (l *memoryPool) release(c *reservation, n int64) {
	if n == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseLocked(c, n)
}

func (l *memoryPool) releaseLocked(c *reservation, n int64) {
	c.bytes -= n
	if l.isOverdraftLocked(c) {
		l.mu.overdraft -= n
	} else {
		l.mu.held -= n
	}
	if l.mu.overdrawn && l.mu.held+l.mu.overdraft <= l.bytes {
		// The overdraft fits within the limit, so another reservation may overdraw.
		l.mu.held += l.mu.overdraft
		l.mu.overdrawn, l.mu.overdraft = false, 0
	}
	l.serveLocked()
}

// serveLocked grants memory to the waiters in order, until one cannot be served.
func (l *memoryPool) serveLocked() {
	n := 0
	for _, w := range l.mu.waiters {
		if !l.acquireLocked(w.reservation, w.need, l.bytes) && !l.overdrawLocked(w.reservation, w.need) {
			break
		}
		close(w.served)
		n++
	}
	l.mu.waiters = slices.Delete(l.mu.waiters, 0, n)
}

// release returns all bytes of c to its pool. It is idempotent.
func (c *reservation) release() {
	if c.pool != nil {
		c.pool.release(c, c.bytes)
	}
}

// inUse returns the reserved bytes, including the overdraft.
func (l *memoryPool) inUse() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.held + l.mu.overdraft
}
