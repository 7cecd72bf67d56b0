package index

import "errors"

// The errors of the index. Each comes wrapped in a sentence that says what, which and what to do.
var (
	// ErrFailed: the schedule index failed. It is derived data: a restart opens or rebuilds it.
	ErrFailed = errors.New("schedule index failed")
	// ErrClosed: the schedule or the index was closed.
	ErrClosed = errors.New("schedule is closed")
)
