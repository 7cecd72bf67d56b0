package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/timer/index"
)

// The errors of this package. Each comes wrapped in a sentence that says what, which and what to
// do.
var (
	// ErrFenced: a delivery was not made, because one of its records was cancelled or replaced
	// while it was built.
	ErrFenced = errors.New("a record of the delivery was cancelled or replaced")
	// ErrSettled: the record does not wait any more, and the staging log has let go of it.
	ErrSettled = errors.New("record is settled and gone from the staging log")
	// ErrNotLeader: another member leads the partition, or none does.
	ErrNotLeader = errors.New("this node does not lead the partition")
	// ErrClosed: the schedule or its index was closed.
	ErrClosed = index.ErrClosed
)
