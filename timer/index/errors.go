package index

import "errors"

// These errors may be wrapped with details. Test for them with errors.Is.
var (
	// ErrFailed means that the schedule index has failed. A restart reopens it or rebuilds it from the
	// logs.
	ErrFailed = errors.New("schedule index failed")
	// ErrClosed means that the schedule or the index was closed.
	ErrClosed = errors.New("schedule is closed")
)
