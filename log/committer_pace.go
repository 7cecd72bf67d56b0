package log

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file connects the committer to the pacer (pace.go), which spaces commits evenly on a disk
// that throttles its operations.

// machineTime returns the real monotonic time. The pacer measures the disk, so it must not use the
// configurable clock.
func machineTime() time.Duration {
	_, running := clock.Real().Read()
	return running
}

// commitPaced waits as long as the pacer requires and then calls CommitOnce. Only the commit
// goroutine calls it. It returns false if the committer is closed during the wait. It ignores
// commit errors: OnFailure receives a fatal error, and the goroutine runs until Close.
func (c *Committer) commitPaced(p *pacer) bool {
	if c.o.Journal == nil || c.o.Mode != Batch {
		// In these configurations, fewer commits would not mean fewer writes.
		_, _ = c.CommitOnce()
		return true
	}
	if !c.isDirty() {
		c.endDeferral()
		return true
	}
	if wait := p.admit(machineTime()); wait > 0 && !task.Sleep(clock.Real(), wait, c.stop) {
		return false
	}
	began, before := machineTime(), c.stats.flushedBytes.Load()
	_, _ = c.CommitOnce()
	p.observe(began, machineTime(), c.stats.flushedBytes.Load()-before < c.o.DirectBytes)
	c.stats.bound.Store(int64(p.bound))
	c.stats.boundUntil.Store(int64(p.until))
	return true
}

// commitBound returns the pacer's limit in commits per second, or 0 for no limit. The limit also
// expires while the committer is idle.
func (c *Committer) commitBound() int64 {
	if int64(machineTime()) >= c.stats.boundUntil.Load() {
		return 0
	}
	return c.stats.bound.Load()
}

// isDirty reports whether any event is queued. The previous commit may already have handled the
// event that caused a wake-up.
func (c *Committer) isDirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.queue) > 0
}

// endDeferral lets the next DirtySoon start another timer. The logs of the earlier calls may all be
// waiting for a shared write, so that no commit follows.
func (c *Committer) endDeferral() {
	c.mu.Lock()
	c.endDeferralLocked()
	isDirty := len(c.mu.queue) > 0
	c.mu.Unlock()
	if isDirty {
		c.Wake()
	}
}

func (c *Committer) endDeferralLocked() {
	if c.mu.deferral != nil {
		c.mu.deferral.Stop()
		c.mu.deferral = nil
		c.o.Sharing.wakeWriter() // The timer would have done that.
	}
}
