package coordinator

import (
	"errors"
	"fmt"
)

// The refusals that all coordinators share. Answers wrap them, so compare with errors.Is.
var (
	// ErrLoading is COORDINATOR_LOAD_IN_PROGRESS: the shard still replays its log; the client
	// retries.
	ErrLoading = errors.New("coordinator is loading")
	// ErrNotAvailable is COORDINATOR_NOT_AVAILABLE: the coordinator is closed, its log refused a
	// write, or its queue of writes is full.
	ErrNotAvailable = errors.New("coordinator not available")
	// ErrNotCoordinator is NOT_COORDINATOR: another broker has the shard, or none has.
	ErrNotCoordinator = fmt.Errorf("%w here: another broker has it; ask for the coordinator",
		ErrNotAvailable)
	// ErrLimit is POLICY_VIOLATION: a bound of the coordinator's options would be exceeded.
	ErrLimit = errors.New("coordinator limit reached")
	// ErrStaleProducer is what a log wraps when it refuses offsets or a marker, because the producer
	// or its coordinator was replaced, or the transaction has ended. The server works as it should.
	ErrStaleProducer = errors.New("from a producer that was replaced")
)

// errClosed ends whatever waits when the coordinator closes.
var errClosed = fmt.Errorf("coordinator is closed: %w", ErrNotAvailable)
