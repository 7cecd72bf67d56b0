package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/timer/index"
)

// These errors may be wrapped with details. Test for them with errors.Is.
var (
	// ErrFenced means that a delivery was not appended, because one of its records was cancelled or
	// replaced while the batch was being built. It is unrelated to Kafka's fencing by epoch.
	ErrFenced = errors.New("a record of the delivery was cancelled or replaced")
	// ErrSettled means that the record is no longer pending and has been removed from the staging log.
	ErrSettled = errors.New("record is no longer pending and was removed from the staging log")
	// ErrNotLeader means that this replica is not the partition's leader.
	ErrNotLeader = errors.New("this node does not lead the partition")
	// ErrClosed means that the schedule or its index was closed.
	ErrClosed = index.ErrClosed
)
