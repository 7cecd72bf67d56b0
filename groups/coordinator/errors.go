package coordinator

import (
	"errors"
	"fmt"
)

// All coordinators share these errors. Responses wrap them, so compare them with errors.Is.
var (
	// ErrLoading is COORDINATOR_LOAD_IN_PROGRESS: the shard is still replaying its log. The client
	// retries.
	ErrLoading = errors.New("coordinator is loading")
	// ErrNotAvailable is COORDINATOR_NOT_AVAILABLE: the coordinator is closed, a write failed, or the
	// write queue is full.
	ErrNotAvailable = errors.New("coordinator not available")
	// ErrNotCoordinator is NOT_COORDINATOR: this broker does not lead the shard's partition.
	ErrNotCoordinator = fmt.Errorf("%w on this broker; look up the coordinator again",
		ErrNotAvailable)
	// ErrLimit is POLICY_VIOLATION: a bound of the coordinator's options would be exceeded.
	ErrLimit = errors.New("coordinator limit reached")
	// ErrStaleProducer is wrapped by a log that rejects offsets or a marker because the producer or
	// its coordinator was fenced, or the transaction has ended. It does not indicate a server fault.
	ErrStaleProducer = errors.New("write from a fenced producer")
)

// errClosed fails the waiting requests and writes when the coordinator closes.
var errClosed = fmt.Errorf("coordinator is closed: %w", ErrNotAvailable)
