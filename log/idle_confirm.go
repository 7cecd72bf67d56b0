package log

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
)

// idleTimer notices when commits through a journal have paused. It is armed once in a while, and
// not at every commit.
type idleTimer struct {
	timer     clock.Timer // nil without a journal
	fired     <-chan time.Time
	armed     bool
	committed bool // there was a commit since it was armed
}

func (c *Committer) newIdleTimer() *idleTimer {
	if c.o.Journal == nil {
		return &idleTimer{}
	}
	t := &idleTimer{timer: c.o.Clock.NewTimer(confirmAfter), armed: true}
	t.fired = t.timer.C()
	return t
}

func (t *idleTimer) stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
}

// noteCommit notes that a commit comes.
func (t *idleTimer) noteCommit() {
	t.committed = true
	if t.timer != nil && !t.armed {
		t.arm()
	}
}

func (t *idleTimer) arm() {
	t.timer.Reset(confirmAfter)
	t.armed, t.committed = true, false
}

// confirmIfIdle is called when the timer has fired. The newest record is confirmed if no commit
// came meanwhile: nobody waits for the disk then.
func (c *Committer) confirmIfIdle(t *idleTimer) {
	t.armed = false
	if t.committed {
		t.arm()
		return
	}
	// An error has been told to OnFailure. A journal that is full has asked for a file back: there is
	// room the next time, or the time after it, though nobody commits anything any more.
	if written, err := c.confirm(); err == nil && !written {
		t.arm()
	}
}

// Confirm lets the journal say that what was committed last was durable, as the next commit would:
// else the rot of its last record could not be told from a write that a crash has cut short, and
// with it went what was acknowledged. It is called when there is nothing to commit for a while, and
// does nothing if it was called since the last commit, nor when the journal is full.
func (c *Committer) Confirm() error {
	_, err := c.confirm()
	return err
}

// confirm is Confirm. It is false if the journal had no room and it should be tried again.
func (c *Committer) confirm() (bool, error) {
	if c.o.Journal == nil {
		return true, nil
	}
	c.commit.Lock()
	defer c.commit.Unlock()
	if err := c.failure(); err != nil {
		return false, err
	}
	if len(c.owed) > 0 {
		return false, nil
	}
	err := c.o.Journal.Confirm()
	if errors.Is(err, journal.ErrFull) || errors.Is(err, journal.ErrNoSpace) {
		return false, nil
	}
	if errors.Is(err, journal.ErrClosed) {
		return true, nil
	}
	if err != nil {
		c.fail(fmt.Errorf("confirm the newest commit: %w: %w", ErrFailed, err))
		for _, l := range c.logs() {
			_ = l.fail(err) // no commit will come of what they would take
		}
		return false, c.failure()
	}
	return true, nil
}
