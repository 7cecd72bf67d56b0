package log

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file lets the committer survive a shortage. A shortage is a transient lack of disk space,
// file descriptors or kernel memory. It can interrupt a commit, or a write-back of buffered data to
// the segments. In Manual mode, which tests use, the committer has no goroutines.

// shortageRetry is the retry interval during a shortage of disk space or file descriptors.
const shortageRetry = 100 * time.Millisecond

// handleShortage is called when a commit or a write-back hits a transient error. It rejects new
// appends, which could not be written either.
func (c *Committer) handleShortage(err error) {
	c.shortages.Add(1)
	if c.o.Manual && c.o.Buffers.o.Reserve.CanPreallocate() {
		// Manual mode has no write-back goroutine that would resume appends. The next commit retries.
		return
	}
	if c.o.Buffers.shortageErr() != nil {
		return // The write-back goroutine is already retrying.
	}
	c.o.Buffers.rejectAppends(fmt.Errorf("%w: %w", ErrNoSpace, err))
	c.shortageCh.Notify()
}

// resumeAfterShortage ends a shortage, if there is one and all dirty data can be written back.
func (c *Committer) resumeAfterShortage() {
	if c.o.Buffers.shortageErr() == nil {
		return
	}
	dirty := slices.DeleteFunc(c.logs(), func(l *Log) bool { return l.dirtyBytes.Load() == 0 })
	if c.writeBackLogs(dirty, writeBackGoal{}) && c.failure() == nil {
		c.o.Buffers.resumeAppends()
	}
}

// retryDirectWrites repeats the failed direct writes that journal records refer to. No further
// journal record may be written until they succeed, because recovery treats a later one as proof
// that the referenced bytes were durable.
func (c *Committer) retryDirectWrites() error {
	for len(c.unwritten) > 0 {
		l := c.unwritten[0]
		_, err := l.flush(flushOptions{})
		if errors.Is(err, ErrClosed) && !l.isDetached() {
			err = fmt.Errorf("log %s was closed: %w", l.dir, ErrNoSpace)
		}
		if err != nil && !errors.Is(err, ErrClosed) {
			return err
		}
		c.unwritten = c.unwritten[1:]
	}
	return nil
}

// requeue returns events to the front of the queue after a transient error.
func (c *Committer) requeue(events []event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.requeued = true
	queue := make([]event, 0, len(events)+len(c.mu.queue))
	for _, e := range events {
		if e.participant.queued && c.o.Mode != EveryEvent {
			continue // a newer event covers it
		}
		e.participant.queued = true
		queue = append(queue, e)
	}
	c.mu.queue = append(queue, c.mu.queue...)
}

// hasRequeued reports whether the last commit requeued any events.
func (c *Committer) hasRequeued() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.requeued
}

// backOff waits and then schedules a retry of the requeued events. It returns false if the
// committer is closed first.
func (c *Committer) backOff() bool {
	if !c.sleepFor(shortageRetry) {
		return false
	}
	c.Wake()
	return true
}
