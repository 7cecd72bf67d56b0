package replication

import (
	"errors"
	"fmt"
)

// Refusals of this package. Those of the packages below pass through wrapped.
var (
	// ErrTooManyPartitions means that the server has as many partitions as it takes.
	ErrTooManyPartitions = errors.New("too many partitions")
	// ErrOtherNode means that the data directory was made for another node id: its partitions are
	// led by that node, and would be nobody's under a new name.
	ErrOtherNode = errors.New("data directory of another node")
)

// wordedError is an error of a kind in Kafka's own words, which tools show and tests look for.
type wordedError struct {
	kind error
	text string
}

// Error returns the sentence.
func (e *wordedError) Error() string { return e.text }

// Unwrap returns the kind.
func (e *wordedError) Unwrap() error { return e.kind }

func worded(kind error, format string, args ...any) error {
	return &wordedError{kind, fmt.Sprintf(format, args...)}
}
