package replication

import (
	"errors"
	"fmt"
)

// Errors of this package. Errors of the subpackages are wrapped and passed through.
var (
	// ErrTooManyPartitions means that a request would exceed Options.PartitionsMax, or a user's limit.
	ErrTooManyPartitions = errors.New("too many partitions")
	// ErrIncomplete means that a start has refused to replay the commit journal.
	ErrIncomplete = errors.New("the server was not stopped cleanly, and files are missing or outdated")
	// ErrOtherNode means that the data directory belongs to another node ID, or that a single node was
	// started on a broker's directory. Under a new ID, the partitions would have no leader.
	ErrOtherNode = errors.New("data directory of another node")
)

// kafkaError wraps a sentinel error with Kafka's exact message, which tools display and tests
// match.
type kafkaError struct {
	kind error
	text string
}

// Error returns Kafka's message.
func (e *kafkaError) Error() string { return e.text }

// Unwrap returns the sentinel error.
func (e *kafkaError) Unwrap() error { return e.kind }

func kafkaErrorf(kind error, format string, args ...any) error {
	return &kafkaError{kind, fmt.Sprintf(format, args...)}
}
