package log

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
)

// This file confirms the last commit when commits pause, by writing an empty journal record after
// it. The commit journal is the write-ahead log that all logs of a node share.

// idleTimer detects a pause in journaled commits. It is re-armed at most once per confirmAfter, not
// at every commit.
type idleTimer struct {
	timer     clock.Timer // nil without a journal
	fired     <-chan time.Time
	armed     bool
	committed bool // a commit has run since the timer was armed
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

// recordCommit is called before each commit. It arms the timer if necessary.
func (t *idleTimer) recordCommit() {
	t.committed = true
	if t.timer != nil && !t.armed {
		t.arm()
	}
}

func (t *idleTimer) arm() {
	t.timer.Reset(confirmAfter)
	t.armed, t.committed = true, false
}

// confirmIfIdle handles the expiry of the timer. It confirms the newest journal record only if no
// commit has run in the meantime, so that the extra write delays no producer.
func (c *Committer) confirmIfIdle(t *idleTimer) {
	t.armed = false
	if t.committed {
		t.arm()
		return
	}
	// OnFailure has received any error. If the journal was full, it has already requested a
	// write-back, so a retry will find space even if no further commit arrives.
	if written, err := c.confirm(); err == nil && !written {
		t.arm()
	}
}

// Confirm writes an empty journal record, which proves that the previous commit was durable.
// Without a later journal record, recovery cannot distinguish corruption of the last one from a
// torn write, and would discard acknowledged data. The committer confirms by itself when it is
// idle. Confirm does nothing if the last commit is already confirmed or the journal is full.
func (c *Committer) Confirm() error {
	_, err := c.confirm()
	return err
}

// confirm implements Confirm. It returns false without an error if the caller should retry later.
func (c *Committer) confirm() (bool, error) {
	if c.o.Journal == nil {
		return true, nil
	}
	c.commit.Lock()
	defer c.commit.Unlock()
	if err := c.failure(); err != nil {
		return false, err
	}
	if len(c.unwritten) > 0 {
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
			_ = l.fail(err) // further appends could never be committed
		}
		return false, c.failure()
	}
	return true, nil
}
