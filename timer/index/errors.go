package index

import "errors"

// These errors may be wrapped with details. Test for them with errors.Is.
var (
	// ErrFailed means that the schedule index has failed. A restart reopens it or rebuilds it from the
	// logs.
	ErrFailed = errors.New("schedule index failed")
	// ErrInUse means that an open snapshot may keep deleted keys, so Erase must be called again.
	ErrInUse = errors.New("a snapshot of the schedule index is open")
	// ErrClosed means that the schedule or the index was closed.
	ErrClosed = errors.New("schedule is closed")
)
