package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// syncError is what a sync that was tried has returned. It is final even if it speaks of a full
// disk: the kernel may have dropped the pages and marked them clean, so that the next sync
// succeeds and proves nothing.
type syncError struct{ err error }

func (e *syncError) Error() string { return e.err.Error() }

// Unwrap returns the disk's error.
func (e *syncError) Unwrap() error { return e.err }

// ofSync marks the error of a sync. One for which there was no file handle has done nothing.
func ofSync(err error) error {
	if err == nil || vfs.IsNoHandle(err) {
		return err
	}
	return &syncError{err}
}

// isPassing reports whether an error says that something has run out, that nobody knows less
// because of it, and that it may be tried again.
func isPassing(err error) bool {
	final := (*syncError)(nil)
	return vfs.IsShortage(err) && !errors.As(err, &final)
}

// judge makes an error final, unless it passes.
func (l *Log) judge(err error) error {
	if isPassing(err) {
		return fmt.Errorf("log %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	return l.fail(err)
}

// judgeLocked is judge for one who holds mu.
func (l *Log) judgeLocked(err error) error {
	if isPassing(err) {
		return fmt.Errorf("log %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	return l.failLocked(err)
}

// putBack has a later drain do what this one could not: nothing of it was lost, since no chunk is
// let go of before its segment is durable. The caller owns flushing.
func (l *Log) putBack(w *flushWork) {
	l.mu.Lock()
	defer l.mu.Unlock()
	newer := l.mu.dirty
	l.mu.dirty = nil
	for _, s := range newer {
		s.tail.dirty = false
	}
	for _, s := range w.segments { // They are older.
		l.markDirtyLocked(s.segment)
	}
	for _, s := range newer {
		l.markDirtyLocked(s)
	}
	l.mu.dirDirty = l.mu.dirDirty || w.dirDirty
}

// adopt makes a state the note's that could not be written: those to come are made from it.
func (n *note) adopt(s noteState) {
	s.seq = n.state.seq
	n.state = s
}
