package pending

import "errors"

// Refusals of this package.
var (
	// ErrNotPending means that no record of that position waits for its time.
	ErrNotPending = errors.New("not pending")
	// ErrBadCursor means that a cursor is none that ListPending has returned.
	ErrBadCursor = errors.New("not a cursor of this server")
	// ErrBadFilter means that a list of pending records is asked for that nobody can make.
	ErrBadFilter = errors.New("invalid filter of pending records")
	// ErrInvalidDue means that a record cannot be moved to a time that far ahead.
	ErrInvalidDue = errors.New("due time is out of the topic's range")
	// ErrUnavailable means that a cluster cannot answer for a partition now. Its sentence names no
	// file.
	ErrUnavailable = errors.New("not served now")
)
