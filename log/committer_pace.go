package log

import (
	"time"

	"github.com/chronosdb/chronosdb/timer/clock"
)

// pacer holds commits to their pace. It belongs to the goroutine that commits.
type pacer struct {
	pace
	c     *Committer
	clock clock.Clock // the machine's: a disk does not go by the owner's
	began time.Time
}

func (c *Committer) newPacer() *pacer {
	machine := clock.Real()
	return &pacer{c: c, clock: machine, began: machine.Now()}
}

func (p *pacer) now() time.Duration { return p.clock.Now().Sub(p.began) }

// commit is CommitOnce in its turn. It is false when the committer is closed meanwhile. An error has
// been told to OnFailure, and ends nothing here: Close is still waited for.
func (p *pacer) commit() bool {
	c := p.c
	if c.o.Journal == nil || c.o.Mode != Batch { // There, fewer commits are not fewer writes.
		_, _ = c.CommitOnce()
		return true
	}
	if !c.isDirty() {
		return true
	}
	if wait := p.admit(p.now()); wait > 0 && !c.sleepOn(p.clock, wait) {
		return false
	}
	began, before := p.now(), c.stats.flushedBytes.Load()
	_, _ = c.CommitOnce()
	p.observe(began, p.now(), c.stats.flushedBytes.Load()-before < c.o.DirectBytes)
	c.stats.bound.Store(int64(p.bound))
	return true
}

// isDirty says whether a commit would write: the one before may have taken what has woken the next.
func (c *Committer) isDirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.queue) > 0
}
