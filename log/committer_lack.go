package log

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// lackRetry is how often it is tried whether there is again what has run out.
const lackRetry = 100 * time.Millisecond

// errNoBallast: the disk is nearly full, and the file system reserves nothing.
var errNoBallast = errors.New("the disk has little room, and its file system cannot reserve any")

// lacks is called when something has run out that a commit or a drain needs. Until there is
// enough again, nothing more is taken: it could not be written either. What was taken gets the
// space that was kept for it.
func (c *Committer) lacks(err error) {
	c.lacking.Add(1)
	known := c.o.Buffers.refusal() != nil
	if c.o.Manual && !c.o.Journal.WantsBallast() {
		return // The next commit finds out. Without a drainer nobody would let appends in again.
	}
	if !known {
		c.o.Buffers.refuse(fmt.Errorf("%w: %w", ErrNoSpace, err))
	}
	if !c.o.Journal.DropBallast() && known {
		return // The drainer tries again by itself.
	}
	select {
	case c.lacked <- struct{}{}:
	default:
	}
}

// tend brings into the segments what is only in memory and in the journal while something has run
// out, and lets appends in again when there is enough.
func (c *Committer) tend() {
	lack := c.o.Buffers.refusal()
	if lack != nil && !c.drainLogs(c.largest(math.MaxInt64), 0) || c.failure() != nil {
		return
	}
	kept := c.o.Journal.KeepBallast(c.o.Buffers.ballastBytes())
	switch {
	case !kept && lack == nil:
		c.o.Buffers.refuse(fmt.Errorf("%w: %w", ErrNoSpace, errNoBallast))
	case kept && lack != nil:
		c.o.Buffers.admit()
	}
}

// ballastBytes is what the disk must have room for, whoever fills it: all that may be undrained,
// and as much for the schedule index and the rest of what a start writes.
func (b *Buffers) ballastBytes() int64 { return 2 * b.o.UndrainedBytesMax }

// payOwed writes what records refer to that could not be written with them. Until it is there the
// journal must not have another record: that would prove that it was.
func (c *Committer) payOwed() error {
	for len(c.owed) > 0 {
		l := c.owed[0]
		_, err := l.flush(flushOptions{})
		if errors.Is(err, ErrClosed) && !l.isSettled() {
			err = fmt.Errorf("log %s was closed: %w", l.dir, ErrNoSpace)
		}
		if err != nil && !errors.Is(err, ErrClosed) {
			return err
		}
		c.owed = c.owed[1:]
	}
	return nil
}

// putBack returns events to the queue that could not be committed for want of something.
func (c *Committer) putBack(events []event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.late = true
	queue := make([]event, 0, len(events)+len(c.mu.queue))
	for _, e := range events {
		if e.member.queued && c.o.Mode != EveryEvent {
			continue // a newer event covers it
		}
		e.member.queued = true
		queue = append(queue, e)
	}
	c.mu.queue = append(queue, c.mu.queue...)
}

// isLate says whether a part of the queue was put back.
func (c *Committer) isLate() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.late
}

// pause waits before what was put back is tried again. It is false when the committer is closed.
func (c *Committer) pause() bool {
	if !c.sleepFor(lackRetry) {
		return false
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return true
}
