package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file separates shortages from fatal write errors. A shortage is a transient lack of disk
// space, file descriptors or kernel memory.

// syncError is an error from a sync. It is fatal even if it reports a full disk, because the kernel
// may have marked the unwritten pages clean. A later sync would then succeed without making them
// durable.
type syncError struct{ err error }

func (e *syncError) Error() string { return e.err.Error() }

// Unwrap returns the disk's error.
func (e *syncError) Unwrap() error { return e.err }

// wrapSyncError marks err as a syncError. A lack of file descriptors is not marked, because the
// sync never started.
func wrapSyncError(err error) error {
	if err == nil || vfs.IsOutOfFDs(err) {
		return err
	}
	return &syncError{err}
}

// isRetryable reports whether err is a shortage, such as a full disk, that leaves the state of the
// files known. A failed sync is never retryable.
func isRetryable(err error) bool {
	syncErr := (*syncError)(nil)
	return vfs.IsShortage(err) && !errors.As(err, &syncErr)
}

// handleError wraps a retryable error in ErrNoSpace. Any other error fails the log permanently.
func (l *Log) handleError(err error) error {
	if isRetryable(err) {
		return fmt.Errorf("log %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	return l.fail(err)
}

// handleErrorLocked is like handleError. The caller holds l.mu.
func (l *Log) handleErrorLocked(err error) error {
	if isRetryable(err) {
		return fmt.Errorf("log %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	return l.failLocked(err)
}

// requeue marks the segments of a failed flush dirty again, so that a later flush retries them. No
// data is lost, because its chunks stay in memory until their segment is synced. The caller holds
// l.flushing.
func (l *Log) requeue(w *flushWork) {
	l.mu.Lock()
	defer l.mu.Unlock()
	newer := l.mu.dirty
	l.mu.dirty = nil
	for _, s := range newer {
		s.tail.dirty = false
	}
	for _, s := range w.segments { // The list is ordered oldest first.
		l.markDirtyLocked(s.segment)
	}
	for _, s := range newer {
		l.markDirtyLocked(s)
	}
	l.mu.dirDirty = l.mu.dirDirty || w.dirDirty
}

// adopt makes s the current state although it could not be written, so that later states are
// derived from it.
func (rf *recoveryFile) adopt(s recoveryState) {
	s.seq = rf.state.seq
	rf.state = s
}
