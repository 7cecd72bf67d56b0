package pending

import "errors"

// The operations of this package fail with these errors.
var (
	// ErrNotPending means that there is no pending record at the given position.
	ErrNotPending = errors.New("not pending")
	// ErrBadCursor means that a cursor did not come from List.
	ErrBadCursor = errors.New("invalid cursor")
	// ErrBadFilter means that a filter is contradictory or out of range.
	ErrBadFilter = errors.New("invalid filter of pending records")
	// ErrInvalidDue means that a record cannot be moved to a time that far ahead.
	ErrInvalidDue = errors.New("due time is out of the topic's range")
	// ErrStale means that a preview no longer describes what a command would change.
	ErrStale = errors.New("nothing was changed")
	// ErrUnavailable means that a partition cannot serve the request at the moment. Its message
	// contains no file paths, so clients may see it.
	ErrUnavailable = errors.New("temporarily unavailable")
)
