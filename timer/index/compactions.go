package index

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Compactions pause only in the first pausesEnd after the index was opened, because a long
// catch-up needs them. A paused one looks again after pausePoll.
const pausesEnd, pausePoll = 10 * time.Second, 10 * time.Millisecond

// compactions is a pebble.CompactionScheduler that runs one compaction at a time. It needs no
// goroutine: Pebble requests a compaction after each flush, and is offered the next when one
// finishes. Pebble's default scheduler polls ten times per second, and keeps doing so after a
// failed open.
//
// No compaction starts before the index is open. If the open failed, a running compaction would
// find its files closed and panic.
type compactions struct {
	began  time.Duration // running time
	pauses atomic.Int32

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		offered  sync.Cond // signaled when offering becomes false
		db       pebble.DBForCompaction
		running  int
		open     bool
		offering bool // offerOneLocked is calling Pebble without the lock
		denied   bool // TrySchedule denied a request since the last offer began
		closed   bool
	}
}

func newCompactions() *compactions {
	c := &compactions{}
	_, c.began = clock.Real().Read()
	c.mu.offered.L = &c.mu
	return c
}

// Register is called by Pebble while it opens.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.db = db
}

// Unregister is called by Pebble while it closes. No offer is made after it returns.
func (c *compactions) Unregister() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.closed = true
	for c.mu.offering {
		c.mu.offered.Wait()
	}
}

// enable allows compactions to start.
func (c *compactions) enable() {
	c.mu.Lock()
	c.mu.open = true
	c.mu.Unlock()
	c.offer()
}

// TrySchedule reports to Pebble whether it may start a compaction now.
func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mayStartLocked() {
		c.mu.denied = true
		return false, nil
	}
	c.mu.running++
	return true, c
}

func (c *compactions) mayStartLocked() bool {
	return c.mu.open && !c.mu.closed && c.mu.running == 0
}

// offer starts a waiting compaction, if there is one. Pebble does not repeat a denied request, so
// the offer is repeated if a request was denied during it. Otherwise that compaction would never
// run, and writes would eventually stall.
func (c *compactions) offer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.mu.offering {
		c.mu.offered.Wait()
	}
	for c.mayStartLocked() {
		accepted := c.offerOneLocked()
		if accepted || !c.mu.denied {
			return
		}
	}
}

// offerOneLocked asks Pebble to start a waiting compaction. It releases the lock during the call.
func (c *compactions) offerOneLocked() (accepted bool) {
	c.mu.offering, c.mu.denied = true, false
	c.mu.running++
	db := c.mu.db
	c.mu.Unlock()
	waiting, _ := db.GetWaitingCompaction()
	accepted = waiting && db.Schedule(c)
	c.mu.Lock()
	if !accepted {
		c.mu.running--
	}
	c.mu.offering = false
	c.mu.offered.Broadcast()
	return accepted
}

// UpdateGetAllowedWithoutPermission does nothing, because the concurrency is always one.
func (c *compactions) UpdateGetAllowedWithoutPermission() {}

// Started implements pebble.CompactionGrantHandle and does nothing.
func (c *compactions) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle and does nothing.
func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle. A compaction calls it regularly and
// without a lock, so it waits here during a pause.
func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {
	for c.pauses.Load() > 0 {
		if _, now := clock.Real().Read(); now-c.began >= pausesEnd {
			return
		}
		task.Sleep(clock.Real(), pausePoll, nil)
	}
}

// PauseCompactions implements Index.
func (ix *Pebble) PauseCompactions() (resume func()) {
	c := ix.database.compactions
	c.pauses.Add(1)
	return func() { c.pauses.Add(-1) }
}

// Done is called by Pebble when a compaction has finished.
func (c *compactions) Done() {
	c.mu.Lock()
	c.mu.running--
	c.mu.Unlock()
	c.offer()
}
