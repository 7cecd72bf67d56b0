package log

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// machineTime is what a pace goes by: a disk knows nothing of the owner's clock.
func machineTime() time.Duration {
	_, running := clock.Real().Read()
	return running
}

// commitPaced is CommitOnce in its turn, for the goroutine that owns the pace. It is false when the
// committer is closed meanwhile. An error has been told to OnFailure, and ends nothing here: Close
// is still waited for.
func (c *Committer) commitPaced(p *pace) bool {
	if c.o.Journal == nil || c.o.Mode != Batch { // There, fewer commits are not fewer writes.
		_, _ = c.CommitOnce()
		return true
	}
	if !c.isDirty() {
		return true
	}
	if wait := p.admit(machineTime()); wait > 0 && !c.sleepOn(clock.Real(), wait) {
		return false
	}
	began, before := machineTime(), c.stats.flushedBytes.Load()
	_, _ = c.CommitOnce()
	p.observe(began, machineTime(), c.stats.flushedBytes.Load()-before < c.o.DirectBytes)
	c.stats.bound.Store(int64(p.bound))
	c.stats.boundUntil.Store(int64(p.until))
	return true
}

// commitBound is the bound of the pace, which also runs out while nothing is committed.
func (c *Committer) commitBound() int64 {
	if int64(machineTime()) >= c.stats.boundUntil.Load() {
		return 0
	}
	return c.stats.bound.Load()
}

// isDirty says whether a commit would write: the one before may have taken what has woken the next.
func (c *Committer) isDirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.queue) > 0
}
